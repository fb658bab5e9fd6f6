//go:build unix

package cloudeventstest

import (
	"maps"
	"time"

	"github.com/postrider/postrider/wire"
)

// sample is an event with the attributes that the SDK must find.
type sample struct {
	event      wire.Event
	attributes map[string]string
}

// samples returns events whose ids begin with a prefix.
func samples(prefix string) []sample {
	const trace = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	all := []sample{
		{
			wire.Event{
				Identity: "json", ContentType: "application/json; charset=utf-8", Payload: []byte(`{"n":1}`),
				Key: `order 7/ü 100%25 "x"`, Generation: 2, SchemaVersion: 3, SubjectVersion: 1 << 40,
				Headers: map[string]string{"tenant": "a b", "traceparent": trace},
			},
			map[string]string{
				"datacontenttype": "application/json; charset=utf-8", "subject": `order 7/ü 100%25 "x"`,
				"generation": "2", "dataschemaversion": "3", "subjectversion": "1099511627776", "traceparent": trace,
			},
		},
		{
			wire.Event{Identity: "bytes", ContentType: "application/octet-stream", Payload: []byte{0, 0xff, '"'}},
			map[string]string{"datacontenttype": "application/octet-stream"},
		},
		{wire.Event{Identity: "tombstone", Key: "k"}, map[string]string{"subject": "k"}},
	}
	for i := range all {
		e := &all[i].event
		e.Identity = prefix + "-" + e.Identity
		e.Database, e.Topic, e.Type = "shop", "orders", "order.placed"
		e.Created = time.Date(2026, 3, 1, 12, 30, 0, 123456000, time.UTC)
		maps.Copy(all[i].attributes, map[string]string{
			"specversion": "1.0", "id": e.Identity, "source": "postrider/shop", "type": "order.placed",
			"time": "2026-03-01T12:30:00.123456+00:00",
		})
	}
	return all
}
