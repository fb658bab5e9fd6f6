package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
)

// decodeStructured reads an envelope member by member. The payload is what stands
// between the colon after "data" and the end of that member: a decoder would trim
// the blanks around it.
func decodeStructured(m Message) (Received, error) {
	r := Received{}
	for name, value := range m.Headers {
		if attribute, ok := attributeOf(name); ok && attributes[attribute] {
			continue // the envelope's own count
		}
		if name != headerMode || value != Structured {
			r.header(name, value)
		}
	}
	known := make(map[string]string, 10)
	err := eachMember(m.Payload, func(name string, raw, value []byte) error {
		switch name {
		case "data":
			r.Payload = raw
		case "data_base64":
			var text string
			if err := json.Unmarshal(value, &text); err != nil {
				return errors.New("data_base64 is no text")
			}
			data, err := base64.StdEncoding.DecodeString(text)
			if err != nil {
				return errors.New("data_base64 is not in base64")
			}
			r.Payload = data
		case "datacontenttype":
			return json.Unmarshal(value, &r.ContentType)
		default:
			text, ok := attributeText(value)
			if attribute := prefix + strings.ToLower(name); ok && attributes[attribute] {
				known[attribute] = text
			} else if ok {
				r.header(prefix+name, text)
			}
		}
		return nil
	})
	if err != nil {
		return r, fmt.Errorf("envelope of %d bytes: %w", len(m.Payload), ErrForeign)
	}
	return r, r.fill(known)
}

// attributeText is an attribute's value as its header would have it: CloudEvents
// has texts, numbers and truth values, null is the same as absent.
func attributeText(value []byte) (string, bool) {
	switch value[0] {
	case '"':
		var text string
		err := json.Unmarshal(value, &text)
		return text, err == nil
	case '{', '[', 'n':
		return "", false
	}
	return string(value), true
}

var errNoObject = errors.New("not one JSON object")

// eachMember calls do for each member of a JSON object. raw is all that stands
// between the colon and the end of the member, value the value alone.
func eachMember(object []byte, do func(name string, raw, value []byte) error) error {
	d := json.NewDecoder(bytes.NewReader(object))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return errNoObject
	}
	for d.More() {
		t, err := d.Token()
		name, ok := t.(string)
		if err != nil || !ok {
			return errNoObject
		}
		begin := int(d.InputOffset())
		begin += bytes.IndexByte(object[begin:], ':') + 1
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return errNoObject
		}
		end := int(d.InputOffset())
		end += bytes.IndexAny(object[end:], ",}")
		if err := do(name, object[begin:end:end], value); err != nil {
			return err
		}
	}
	if _, err := d.Token(); err != nil { // the closing brace
		return errNoObject
	}
	if len(bytes.TrimSpace(object[d.InputOffset():])) > 0 {
		return errNoObject
	}
	return nil
}
