package redis

import (
	"errors"
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/replaymark"
	"github.com/postrider/postrider/relay"
)

// Fields of an entry beside the event's headers. A header cannot have these
// names: readers make a map of the fields, where one would hide the other.
const (
	fieldContentType = "content-type"
	fieldData        = "data"
)

// writer spells events as commands. Its scratch space is shared by the commands
// of a pipeline, which are written before it goes away.
type writer struct {
	args   []any
	values []string
	// names are the sorted header names of the event before, as arguments:
	// events of one topic nearly always have the same. Redis stores names again
	// for each entry whose fields are not those of its neighbour, in that order.
	names  []string
	fields []any
	stream string
	key    any
}

// fixed is the number of arguments that are no header: the command, the stream,
// its limit (three), the id, and the content type and payload with their names.
const fixed = 10

// grow makes room, so that what was handed out stays where it is.
func (w *writer) grow(c *call, events []int32) {
	headers := 0
	for _, i := range events {
		headers += len(c.events[i].Headers)
	}
	w.args = make([]any, 0, 2*headers+fixed*len(events))
	w.values = make([]string, 0, headers+len(events))
}

// xadd returns the command that adds an event to its stream.
func (w *writer) xadd(cfg *Config, e *relay.Event) ([]any, error) {
	if size := sizeOf(e); size > cfg.MaxEventBytes {
		return nil, errclass.TooLarge(relay.Hint(fmt.Errorf("%d bytes, more than max_event_bytes (%d)", size, cfg.MaxEventBytes),
			"make the event smaller, or raise max_event_bytes up to proto-max-bulk-len of the server"))
	}
	headers := replaymark.Headers(e)
	if err := w.learn(headers); err != nil {
		return nil, err
	}
	if w.key == nil || w.stream != e.Destination {
		w.stream, w.key = e.Destination, e.Destination
	}
	from := len(w.args)
	w.args = append(w.args, "XADD", w.key)
	if cfg.MaxLen > 0 {
		w.args = append(w.args, "MAXLEN", "~", cfg.MaxLen)
	}
	w.args = append(w.args, "*")
	fields := len(w.args)
	for n, name := range w.names {
		w.args = append(w.args, w.fields[n], w.value(headers[name]))
	}
	if e.ContentType != "" {
		w.args = append(w.args, fieldContentType, w.value(e.ContentType))
	}
	if e.Payload != nil {
		w.args = append(w.args, fieldData, e.Payload)
	}
	if len(w.args) == fields { // a bare tombstone: an entry has at least one field
		w.args = append(w.args, fieldContentType, "")
	}
	return w.args[from:len(w.args):len(w.args)], nil
}

// value keeps a text for the client, which takes a pointer without copying.
func (w *writer) value(s string) *string {
	w.values = append(w.values, s)
	return &w.values[len(w.values)-1]
}

// learn notes the names of an event's headers, if they are not those known.
func (w *writer) learn(headers map[string]string) error {
	same := w.names != nil && len(headers) == len(w.names)
	for _, name := range w.names {
		if !same {
			break
		}
		_, same = headers[name]
	}
	if same {
		return nil
	}
	w.names, w.fields = make([]string, 0, len(headers)), make([]any, 0, len(headers))
	for name := range headers {
		if name == fieldContentType || name == fieldData {
			w.names = nil
			return fmt.Errorf("header %q: %w", name, errReserved)
		}
		w.names = append(w.names, name)
	}
	slices.Sort(w.names)
	for _, name := range w.names {
		w.fields = append(w.fields, name)
	}
	return nil
}

var errReserved = errors.New("the field of that name holds a part of the event")

func sizeOf(e *relay.Event) int {
	size := len(e.Payload)
	for name, value := range e.Headers {
		size += len(name) + len(value)
	}
	return size
}
