package debezium

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
	"github.com/postrider/postrider/relay"
)

// shortValue is the room for a key or a header. It fits a quoted UUID.
const shortValue = 40

var textSchema = &connect.Schema{Type: connect.String}

// row reads the columns of one event, and remembers the first error.
type row struct {
	*Router
	event *relay.Event
	err   error
}

func (r *Router) encode(e *relay.Event) (kafka.Record, error) {
	row := row{Router: r, event: e}
	routed, ok := row.get(r.routeBy).Value.(string)
	if row.err != nil {
		return kafka.Record{}, row.err
	} else if !ok {
		return kafka.Record{}, fmt.Errorf("column %q is NULL, so the event has no topic", r.routeBy.name)
	}
	record := kafka.Record{
		Topic:   r.topics.apply(routed),
		Key:     r.keyConverter.Convert(row.get(r.key), shortValue),
		Value:   r.valueConverter.Convert(row.value(routed), len(e.Payload)+shortValue),
		Headers: row.allHeaders(),
	}
	if n, ok := row.count(r.partition); ok {
		record.Partition = new(int(n))
	}
	if n, ok := row.count(r.timestamp); ok {
		record.Time = time.UnixMilli(n / r.timestamp.PerMillisecond())
	}
	return record, row.err
}

// get returns a column's value, or the zero Data if c is nil.
func (r *row) get(c *column) (d connect.Data) {
	if c == nil {
		return d
	}
	var err error
	switch text, present := r.event.Headers[c.name]; {
	case c.name == r.payload.name:
		d, err = c.ReadPayload(r.event.Payload)
	case present:
		d, err = c.Read(text)
	case c.name == r.id.name:
		d, err = c.Read(r.event.Identity)
	case c.name == r.settings.Key && r.event.Key != "":
		d, err = c.Read(r.event.Key)
	case c.name == r.routeBy.name && !isStandIn(r.event.Topic):
		d, err = c.Read(r.event.Topic)
	default:
		d = c.Null()
	}
	if n, isInteger := d.Value.(int64); isInteger && !holds(c.Schema.Type, n) {
		err = errors.New("too large for its type")
	}
	if err != nil {
		if err = fmt.Errorf("column %q: %w", c.name, err); isCaptured(r.event) {
			err = misfit("%w: correct its type under columns", err)
		}
		r.err = cmp.Or(r.err, err)
		return c.Null()
	}
	return d
}

// count returns an integer that Kafka takes only if it is not negative.
func (r *row) count(c *column) (int64, bool) {
	n, ok := r.get(c).Value.(int64)
	if n < 0 {
		r.err = cmp.Or(r.err, fmt.Errorf("column %q is negative, or before 1970", c.name))
	}
	return n, ok
}

func (r *row) value(routed string) connect.Data {
	s, payload := &r.settings, r.get(r.payload)
	text, isText := payload.Value.(string)
	if s.Tombstones && (payload.Value == nil || isText && !strings.ContainsFunc(text, func(c rune) bool { return c > ' ' })) {
		return connect.Data{}
	}
	if s.ExpandJSON {
		if expanded, ok := (connect.Expansion{KeepNulls: s.KeepNulls, KeepEmptyArrays: s.KeepEmptyArrays}).Expand(r.payload.name, text); ok {
			payload = expanded
		}
	}
	if r.envelope == nil {
		return payload
	}
	schema, values := r.envelopeSchema(payload.Schema), []any{payload.Value}
	schema.Name, schema.Version = s.EnvelopeName+"."+routed+".Value", r.get(r.version).Value
	for _, c := range r.envelope {
		values = append(values, r.get(c).Value)
	}
	return connect.Data{Schema: schema, Value: values}
}

// allHeaders ends with the event's headers that are no columns, such as those of its route.
func (r *row) allHeaders() []kafka.Header {
	headers := make([]kafka.Header, 0, len(r.headers)+len(r.constants))
	for _, c := range r.headers {
		headers = append(headers, kafka.Header{Name: c.alias, Value: r.headerConverter.Convert(r.get(c), shortValue)})
	}
	for _, name := range r.constants {
		constant := connect.Data{Schema: textSchema, Value: r.settings.Constants[name]}
		headers = append(headers, kafka.Header{Name: name, Value: r.headerConverter.Convert(constant, shortValue)})
	}
	for name, value := range r.event.Headers {
		if _, isColumn := r.settings.Columns[name]; !isColumn && name != capture.SourceHeader {
			headers = append(headers, kafka.Header{Name: name, Value: []byte(value)})
		}
	}
	return headers
}
