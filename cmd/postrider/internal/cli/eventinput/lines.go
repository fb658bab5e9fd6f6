package eventinput

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/postrider/postrider/cmd/postrider/internal/cli/suggest"
	"github.com/postrider/postrider/internal/input"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// The limits of one input, which is held in memory and written in one transaction.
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
	// ParseTime reads the field "at".
	ParseTime func(text string) (time.Time, error)
}

// Batch is the events of one input.
type Batch struct {
	Events []outbox.Event
	// Numbers has the line number of each event, counted from 1.
	Numbers []int
}

// Read reads in to its end, and gives each event without an id a new one. It accepts a
// byte order mark, CRLF, blank lines and a last line without a line break. It stops at the
// first bad line, which the error names.
func (l Lines) Read(in io.Reader) (Batch, error) {
	var batch Batch
	lineOf := map[outbox.ID]int{}
	scanner := bufio.NewScanner(in)
	scanner.Buffer(nil, maxLine)
	number, size := 1, 0
	for ; scanner.Scan(); number++ {
		size += len(scanner.Bytes()) + 1
		// Concatenated files have a byte order mark on later lines too.
		line := bytes.TrimPrefix(scanner.Bytes(), []byte(byteOrderMark))
		blank := len(bytes.TrimSpace(line)) == 0
		if size > maxBytes || !blank && len(batch.Events) == maxEvents {
			return Batch{}, relay.Hint(fmt.Errorf("line %d: the input has more than %d events or %d MiB", number, maxEvents, maxBytes>>20),
				"split the input, and write each part with its own command")
		}
		if blank {
			continue
		}
		event, err := l.parse(line)
		if err != nil {
			return Batch{}, fmt.Errorf("line %d: %w", number, err)
		}
		if event.ID.IsZero() {
			event.ID = outbox.NewID()
		} else if first, taken := lineOf[event.ID]; taken { // brokers and inboxes would drop the second event
			return Batch{}, fmt.Errorf("line %d: id: line %d has the same id", number, first)
		} else {
			lineOf[event.ID] = number
		}
		batch.Events, batch.Numbers = append(batch.Events, event), append(batch.Numbers, number)
	}
	switch err := scanner.Err(); {
	case errors.Is(err, bufio.ErrTooLong):
		return Batch{}, fmt.Errorf("line %d: longer than %d MiB", number, maxLine>>20)
	case err != nil:
		return Batch{}, fmt.Errorf("line %d: %w", number, err)
	}
	return batch, nil
}

// fields are the names that a line may have.
var fields = []string{
	"topic", "key", "type", "payload", "payload_base64", "tombstone", "content_type", "headers", "id", "at",
	"schema_version", "subject_version",
}

const lineHint = `each line is one event, such as {"topic": "orders", "key": "17", "payload": {"total": 10}}`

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
		return nil, relay.Hint(errors.New("not valid JSON: "+problem), lineHint+`; "jq -c" puts each object on one line`)
	}
	decoder := json.NewDecoder(bytes.NewReader(line))
	if first, err := decoder.Token(); err != nil || first != json.Delim('{') {
		return nil, relay.Hint(errors.New("not a JSON object"), lineHint+`; "jq -c '.[]'" splits an array into lines`)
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
