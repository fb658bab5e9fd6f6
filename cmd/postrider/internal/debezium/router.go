package debezium

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
)

// Router is a [config.Debezium] that has been checked and compiled.
type Router struct {
	settings config.Debezium
	topics   *topics

	id, payload, routeBy               *column
	key, partition, timestamp, version *column // nil if not set
	headers, envelope                  []*column
	constants                          []string // the names, sorted
	used                               []*column
	captures                           map[string]config.Capture // by table

	keyConverter, valueConverter, headerConverter connect.Converter
}

// column is a column with its name in the record.
type column struct {
	*connect.Column
	name, alias string
}

// NewRouter refuses the settings with which Debezium would fail on every row.
func NewRouter(s config.Debezium) (_ *Router, err error) {
	if s.ID == "" || s.Payload == "" || s.RouteBy == "" || slices.Contains(s.Headers, "") || slices.Contains(s.Envelope, "") {
		return nil, errors.New("id, payload, route_by and each item of headers and envelope must name a column")
	}
	var used []*column
	find := func(placement string) *column {
		if placement == "" {
			return nil
		}
		name, alias, _ := strings.Cut(placement, ":")
		c, problem := connect.ParseColumn(s.Columns[name])
		if problem != nil {
			err = fmt.Errorf("columns.%s: %w", name, problem)
		}
		used = append(used, &column{c, name, cmp.Or(alias, name)})
		return used[len(used)-1]
	}
	r := &Router{
		settings: s, id: find(s.ID + ":id"), payload: find(s.Payload), routeBy: find(s.RouteBy),
		key: find(s.Key), partition: find(s.Partition), timestamp: find(s.Timestamp), version: find(s.EnvelopeVersion),
		constants:    slices.Sorted(maps.Keys(s.Constants)),
		keyConverter: connect.Converter(s.KeyConverter), valueConverter: connect.Converter(s.ValueConverter),
		headerConverter: connect.Converter(s.HeaderConverter),
	}
	r.headers = []*column{r.id}
	for _, placement := range s.Headers {
		r.headers = append(r.headers, find(placement))
	}
	for _, placement := range s.Envelope {
		r.envelope = append(r.envelope, find(placement))
	}
	if err != nil {
		return nil, err
	}
	r.used, r.captures = used, map[string]config.Capture{}
	for _, c := range s.Inputs().Capture {
		r.captures[c.Table] = c
	}
	for former, present := range s.Renamed {
		if s.Columns[present] == "" || s.Columns[former] != "" {
			return nil, fmt.Errorf("renamed.%s: columns must have the present name, and not the former one", former)
		}
	}
	if r.topics, err = newTopics(s.Topics); err != nil {
		return nil, err
	}
	return r, r.checkTypes()
}

func (r *Router) checkTypes() error {
	unfit := func(c *column, use string) error {
		return fmt.Errorf("column %q (%s) cannot be %s", c.name, r.settings.Columns[c.name], use)
	}
	value := r.payload.Schema
	if r.envelope != nil {
		value = r.envelopeSchema(value)
	}
	switch {
	case r.routeBy.Schema.Type != connect.String:
		return unfit(r.routeBy, "the source of the topic, which must be a text")
	case r.timestamp != nil && r.timestamp.PerMillisecond() == 0:
		return unfit(r.timestamp, "the record's timestamp, which must be timestamp_millis or timestamp_micros")
	case r.partition != nil && r.partition.Schema.Type != connect.Int32:
		return unfit(r.partition, "the partition, which must be int32")
	case r.version != nil && r.version.Schema.Type != connect.Int32:
		return unfit(r.version, "the version of the schema, which must be int32")
	case r.key != nil && !r.keyConverter.Accepts(r.key.Schema):
		return unfit(r.key, "encoded by the key converter "+string(r.keyConverter))
	case !r.valueConverter.Accepts(value):
		return unfit(r.payload, "encoded, with its envelope if any, by the value converter "+string(r.valueConverter))
	}
	for _, c := range r.headers {
		if !r.headerConverter.Accepts(c.Schema) {
			return unfit(c, "encoded by the header converter "+string(r.headerConverter))
		}
	}
	return nil
}

func (r *Router) envelopeSchema(payload *connect.Schema) *connect.Schema {
	fields := append(make([]connect.Field, 0, 1+len(r.envelope)), connect.Field{Name: "payload", Schema: payload})
	for _, c := range r.envelope {
		fields = append(fields, connect.Field{Name: c.alias, Schema: c.Schema})
	}
	return &connect.Schema{Type: connect.Struct, Fields: fields}
}
