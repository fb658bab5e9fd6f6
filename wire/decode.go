package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Received is a decoded message.
type Received struct {
	// Event is the event as its writer made it, but for what the format does not
	// carry: Topic is empty without [OutboxTopic], and Type is the topic where the writer gave none.
	// Database is "" where the route has a source of its own. Headers are the
	// writer's, with the attributes of extensions that are not Postrider's.
	Event
	// Source is the CloudEvents attribute.
	Source string
}

// ErrForeign is returned by Decode for a message that is no CloudEvent of
// version 1.0 with an id: something else sent it, or the route has another
// format. It will be the same at the next try.
var ErrForeign = errors.New("not a CloudEvent of version 1.0 with an id")

// Decode is the twin of [Encoder.Encode] for the formats cloudevents and
// structured. The client has undone what its protocol does to headers: attributes
// stand under "ce-", values are plain.
//
// A message with the content type application/cloudevents+json is structured, unless
// its headers describe another event than its body does. In that case the body is the
// writer's payload.
//
// The event's payload is a part of m's, and byte for byte what was written. An
// empty body without a content type is a tombstone, also where the protocol has
// only one kind of empty body.
func Decode(m Message) (Received, error) {
	r := Received{Event: Event{ContentType: m.ContentType, Payload: m.Payload}}
	switch {
	case len(m.Payload) > 0:
	case m.ContentType == "":
		r.Payload = nil
	default:
		r.Payload = []byte{}
	}
	known := new(attributes)
	for name, value := range m.Headers {
		if !known.set(name, value) {
			r.header(name, value)
		}
	}
	if IsEnvelope(m.ContentType) {
		envelope, err := decodeStructured(m)
		if !claimsBinary(m.Headers, known) || err == nil && repeats(known, &envelope) {
			return envelope, err
		}
	}
	return r, r.fill(known)
}

// attributeNames are those that the encoder sets.
var attributeNames = [...]string{
	attrSpecVersion, attrID, attrSource, attrType, attrSubject, attrTime,
	attrTraceparent, attrTracestate, attrGeneration, attrSchemaVersion, attrVersion, OutboxTopic,
}

// attributes has their values in one message. A map would be most of the cost of decoding.
type attributes struct {
	values  [len(attributeNames)]string
	present uint // a bit for each
}

// attributeOf returns the attribute's name as the encoder writes it: in HTTP, names
// come in any case.
func attributeOf(name string) (string, bool) {
	if len(name) < len(prefix) || !strings.EqualFold(name[:len(prefix)], prefix) {
		return "", false
	}
	return strings.ToLower(name), true
}

// attributeIndex returns a header's index in attributeNames, or -1.
func attributeIndex(header string) int {
	name, _ := attributeOf(header)
	return slices.Index(attributeNames[:], name)
}

// set reports false for a header that is no such attribute.
func (a *attributes) set(header, value string) bool {
	at := attributeIndex(header)
	if at < 0 {
		return false
	}
	a.values[at] = value
	a.present |= 1 << at
	return true
}

func (a *attributes) lookup(name string) (value string, ok bool) {
	at := slices.Index(attributeNames[:], name)
	return a.values[at], a.present&(1<<at) != 0
}

func (a *attributes) get(name string) string {
	value, _ := a.lookup(name)
	return value
}

func (r *Received) header(name, value string) {
	if r.Headers == nil {
		r.Headers = map[string]string{}
	}
	r.Headers[name] = value
}

// fill sets the fields that attributes carry. What is no number or time there is
// left out, but for the two attributes without which nothing can be applied once.
func (r *Received) fill(known *attributes) error {
	if known.get(attrSpecVersion) != "1.0" || known.get(attrID) == "" {
		return fmt.Errorf("message with %d headers and %d bytes: %w", len(r.Headers)+bits.OnesCount(known.present), len(r.Payload), ErrForeign)
	}
	r.Identity, r.Source = known.get(attrID), known.get(attrSource)
	r.Topic, r.Type, r.Key = known.get(OutboxTopic), known.get(attrType), known.get(attrSubject)
	if name, ok := strings.CutPrefix(r.Source, sourcePrefix); ok {
		if name, err := url.PathUnescape(name); err == nil {
			r.Database = name
		}
	}
	if at, err := time.Parse(time.RFC3339Nano, known.get(attrTime)); err == nil {
		r.Created = at.UTC()
	}
	r.Generation = int(number(known.get(attrGeneration), 32))
	r.SchemaVersion = int(number(known.get(attrSchemaVersion), 32))
	r.SubjectVersion = number(known.get(attrVersion), 64)
	for _, attribute := range [...]string{attrTraceparent, attrTracestate} {
		name := attribute[len(prefix):]
		if value, ok := known.lookup(attribute); ok && r.Headers[name] == "" {
			r.header(name, value)
		}
	}
	return nil
}

func number(s string, size int) int64 {
	if s == "" { // the usual case, for which an error would be costly
		return 0
	}
	n, err := strconv.ParseInt(s, 10, size)
	if err != nil {
		return 0
	}
	return n
}

// decodeStructured reads an envelope member by member. The payload is what stands
// between the colon after "data" and the end of that member: a decoder would trim
// the blanks around it.
func decodeStructured(m Message) (Received, error) {
	r := Received{}
	for name, value := range m.Headers {
		if attributeIndex(name) >= 0 {
			continue // the envelope's own count
		}
		if name != headerMode || value != Structured {
			r.header(name, value)
		}
	}
	known := new(attributes)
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
			if ok && !known.set(prefix+name, text) {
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

// The content type alone does not tell the content mode of a message: a writer's payload
// may be a CloudEvents envelope, and binary mode sends it with the envelope's content
// type. Such a message has its own attributes in the headers. The sender of a structured
// message may also put attributes there, but then they repeat those of the envelope.

// headerMode marks a structured message whose writer gave it headers that look like
// the attributes of binary mode. Its value is the name of the format.
const headerMode = "postrider-content-mode"

// IsEnvelope reports whether a content type is that of CloudEvents' JSON envelope.
func IsEnvelope(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	return strings.EqualFold(strings.TrimSpace(media), structuredType)
}

// markStructured returns the headers of a structured message. It copies the writer's
// headers only if it has to add headerMode.
func markStructured(headers map[string]string) map[string]string {
	for name := range headers {
		if strings.EqualFold(name, attrSpecVersion) {
			marked := maps.Clone(headers)
			marked[headerMode] = Structured
			return marked
		}
	}
	return headers
}

// claimsBinary reports whether the headers hold all attributes that CloudEvents requires,
// as those of every message in binary mode do. known are the attributes among them.
func claimsBinary(headers map[string]string, known *attributes) bool {
	for _, required := range [...]string{attrSpecVersion, attrID, attrSource, attrType} {
		if _, ok := known.lookup(required); !ok {
			return false
		}
	}
	return headers[headerMode] != Structured
}

// repeats reports whether the attributes in the headers describe the envelope's event.
func repeats(known *attributes, envelope *Received) bool {
	if subject, ok := known.lookup(attrSubject); ok && subject != envelope.Key {
		return false
	}
	if at, err := time.Parse(time.RFC3339Nano, known.get(attrTime)); err == nil && !at.Equal(envelope.Created) {
		return false
	}
	return known.get(attrID) == envelope.Identity && known.get(attrSource) == envelope.Source && known.get(attrType) == envelope.Type
}
