package eventinput

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/internal/text/suggest"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// The limits of one input, which is written in one transaction.
const (
	maxLine   = 8 << 20 // room for MaxPayload bytes that are all escaped as \uXXXX
	maxBytes  = 256 << 20
	maxEvents = 1_000_000
)

// Lines reads events from JSON Lines: one JSON object per line.
type Lines struct {
	// Defaults has the values of the fields that a line leaves out. Its ID and Payload are
	// not used.
	Defaults outbox.Event
	// ParseTime reads the field "at". It must give the same time whenever it is called for a text.
	ParseTime func(text string) (time.Time, error)
	// Check, if set, can refuse the event of a line. Its id is zero unless the line has one.
	Check func(line int, e outbox.Event) error
}

// fields are the names that a line may have.
var fields = []string{
	"topic", "key", "type", "payload", "payload_base64", "tombstone", "content_type", "headers", "id", "at",
	"schema_version", "subject_version",
}

const lineHint = `each line is one event, such as {"topic": "orders", "key": "17", "payload": {"total": 10}}`

const formatHint = lineHint + `, and ends in LF or CRLF; "jq -c ." puts each object on one line, and "jq -c '.[]'" splits an array`

// parse makes an event of one line.
func (l Lines) parse(line []byte) (outbox.Event, error) {
	e := l.Defaults
	e.ID, e.Payload = outbox.ID{}, nil
	values, err := split(line)
	if err != nil {
		return e, err
	}
	var id, at string
	var tombstone bool
	var headers map[string]string
	if key := values["key"]; len(key) > 0 && len(bytes.Trim(key, "-0123456789")) == 0 {
		values["key"] = fmt.Appendf(nil, `"%s"`, key) // keys are often the integer ids of rows
	}
	if at := values["at"]; len(at) > 0 && len(bytes.Trim(at, ".0123456789")) == 0 {
		values["at"] = fmt.Appendf(nil, `"%s"`, at) // a Unix timestamp
	}
	for _, f := range []struct {
		name, kind string
		into       any
	}{
		{"topic", "a string", &e.Topic},
		{"key", "a string or an integer", &e.Key},
		{"type", "a string", &e.Type},
		{"content_type", "a string", &e.ContentType},
		{"payload_base64", "a string in base64", &e.Payload},
		{"tombstone", "true or false", &tombstone},
		{"headers", "an object whose values are strings", &headers},
		{"id", "a string", &id},
		{"at", "a string or a Unix timestamp", &at},
		{"schema_version", "an integer", &e.SchemaVersion},
		{"subject_version", "an integer", &e.SubjectVersion},
	} {
		if value, ok := values[f.name]; ok && json.Unmarshal(value, f.into) != nil {
			return e, fmt.Errorf("%s: must be %s", f.name, f.kind)
		}
	}
	if e.Topic == "" {
		return e, relay.Hint(errors.New("topic: missing"), `add "topic" to the line, or pass --topic for all lines`)
	}
	if len(headers) > 0 {
		e.Headers = map[string]string{}
		maps.Copy(e.Headers, l.Defaults.Headers)
		maps.Copy(e.Headers, headers)
	}
	if id != "" {
		if e.ID, err = input.UUID(id); err != nil {
			return e, fmt.Errorf("id: %w", err)
		}
	}
	if at != "" {
		if e.AvailableAt, err = l.ParseTime(at); err != nil {
			return e, fmt.Errorf("at: %w", err)
		}
	}
	err = setPayload(&e, values["payload"], tombstone)
	return e, err
}

// setPayload applies the field "payload". e.Payload is already set if the line has
// "payload_base64".
func setPayload(e *outbox.Event, payload json.RawMessage, tombstone bool) error {
	switch {
	case payload != nil && e.Payload != nil, tombstone && (payload != nil || e.Payload != nil):
		return errors.New(`only one of "payload", "payload_base64" and "tombstone" is allowed`)
	case tombstone || e.Payload != nil:
	case payload == nil:
		return relay.Hint(errors.New(`"payload", "payload_base64" or "tombstone" is required`), lineHint)
	case isJSONType(e.ContentType):
		e.Payload = payload
	default:
		var text *string
		if json.Unmarshal(payload, &text) != nil || text == nil {
			return errors.New("payload: must be a string, because the content type is not JSON")
		}
		e.Payload = append([]byte{}, *text...)
	}
	return nil
}

// split returns the fields of a line. Unlike json.Unmarshal, it refuses a field that occurs
// twice and does not replace invalid UTF-8.
func split(line []byte) (map[string]json.RawMessage, error) {
	if !utf8.Valid(line) {
		return nil, relay.Hint(errors.New("not UTF-8"), "save the file as UTF-8; Windows PowerShell writes UTF-16 by default")
	}
	if problem := syntaxProblem(line); problem != "" {
		return nil, relay.Hint(errors.New("not valid JSON: "+problem), formatHint)
	}
	decoder := json.NewDecoder(bytes.NewReader(line))
	if first, err := decoder.Token(); err != nil || first != json.Delim('{') {
		return nil, relay.Hint(errors.New("not a JSON object"), formatHint)
	}
	values := map[string]json.RawMessage{}
	for decoder.More() {
		token, err := decoder.Token()
		if err != nil {
			return nil, err
		}
		name, _ := token.(string)
		if !slices.Contains(fields, name) {
			return nil, unknownField(name, len(values)+1)
		}
		if values[name] != nil {
			return nil, fmt.Errorf("%s: the field occurs twice", name)
		}
		var value json.RawMessage
		if err := decoder.Decode(&value); err != nil {
			return nil, err
		}
		values[name] = value
	}
	return values, nil
}

// unknownField quotes only a mistyped name. Any other name may belong to a bare payload.
func unknownField(name string, position int) error {
	if meant := suggest.Nearest(name, fields); meant != "" {
		return fmt.Errorf("unknown field %q (did you mean %q?)", name, meant)
	}
	return relay.Hint(fmt.Errorf("field number %d is unknown", position),
		"the fields are "+strings.Join(fields, ", ")+`; if each line is only a payload, wrap it with "jq -c '{payload: .}'"`)
}
