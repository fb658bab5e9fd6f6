//go:build unix

package consumertest

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/wire"
)

var receiveCases = []testCase{
	{"Receive returns at least one message and at most limit of them", func(t *testing.T, h Harness) {
		s := h.New(t)
		for i := range 20 {
			s.send(t, event("", fmt.Sprint(i)))
		}
		c, seen := s.open(t), 0
		for seen < 20 {
			deliveries := next(t, c, 3)
			if len(deliveries) == 0 || len(deliveries) > 3 {
				t.Fatalf("%d messages", len(deliveries))
			}
			seen += len(deliveries)
			ack(t, deliveries...)
		}
	}},
	{"Receive returns soon after its context has ended, and what came is not lost", func(t *testing.T, h Harness) {
		s := h.New(t)
		c := s.open(t)
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			began := time.Now()
			if d, err := c.Receive(ctx, 10); len(d) > 0 || err == nil {
				t.Errorf("%d messages, %v", len(d), err)
			}
			cancel()
			if took := time.Since(began); took > time.Minute {
				t.Errorf("returned after %v", took)
			}
		}
		s.send(t, h.together("k", "1"), h.together("k", "2"))
		ack(t, receive(t, c, 2)...)
	}},
	{"a message arrives as it was written", func(t *testing.T, h Harness) {
		s := h.New(t)
		sent := wire.Event{
			Identity: "0198-ü/1", Database: "suite", Topic: "t", Key: "a key/ü", Type: "order.placed", ContentType: "application/json",
			Payload: []byte(" {\"n\": 1.0 }\n"), SchemaVersion: 3, Generation: 2, Created: time.UnixMicro(1_700_000_000_123_456).UTC(),
			Headers: map[string]string{"tenant": "a ü b", "traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"},
		}
		s.send(t, sent)
		d := receive(t, s.open(t), 1)[0]
		got, err := wire.Decode(d.Message)
		if err != nil {
			t.Fatal(err)
		}
		sent.Topic = ""
		if !reflect.DeepEqual(got.Event, sent) {
			t.Errorf("got  %+v\nwant %+v", got.Event, sent)
		}
		if d.Topic == "" {
			t.Error("no topic")
		}
	}},
	{"a payload that is itself a CloudEvent arrives as the payload", func(t *testing.T, h Harness) {
		s := h.New(t)
		sent := event("k", "outer")
		sent.ContentType = "application/cloudevents+json"
		sent.Payload = []byte(`{"specversion":"1.0","id":"inner","source":"/other","type":"wrapped","data":{"n":1}}`)
		s.send(t, sent)
		got, err := wire.Decode(receive(t, s.open(t), 1)[0].Message)
		if err != nil {
			t.Fatal(err)
		}
		if got.Identity != sent.Identity || got.ContentType != sent.ContentType || !bytes.Equal(got.Payload, sent.Payload) || len(got.Headers) > 0 {
			t.Errorf("got  %+v\nwant %+v", got.Event, sent)
		}
	}},
	{"a tombstone stays apart from a payload of 0 bytes", func(t *testing.T, h Harness) {
		if !h.Caps.Tombstones {
			t.Skip("the broker knows one kind of empty message")
		}
		s := h.New(t)
		tombstone, empty := h.together("k", "1"), h.together("k", "2")
		tombstone.Payload, empty.Payload = nil, []byte{}
		s.send(t, tombstone, empty)
		for i, d := range receive(t, s.open(t), 2) {
			got, err := wire.Decode(d.Message)
			if err != nil {
				t.Fatal(err)
			}
			if tomb := got.Identity == "1"; (got.Payload == nil) != tomb {
				t.Errorf("message %d: payload %v", i, got.Payload)
			}
		}
	}},
	{"a payload is not changed after Receive has returned it", func(t *testing.T, h Harness) {
		s := h.New(t)
		for i := range 50 {
			s.send(t, event("", fmt.Sprint(i)))
		}
		c := s.open(t)
		kept := receive(t, c, 1)
		copied := bytes.Clone(kept[0].Payload)
		ack(t, receive(t, c, 49)...)
		if !bytes.Equal(kept[0].Payload, copied) {
			t.Errorf("%q became %q", copied, kept[0].Payload)
		}
	}},
	{"an acknowledged message does not come again, in whatever order that is done", func(t *testing.T, h Harness) {
		s := h.New(t)
		for i := range 10 {
			s.send(t, h.together(fmt.Sprint("k", i%3), fmt.Sprint(i)))
		}
		c := s.Open(t)
		deliveries := receive(t, c, 10)
		for i := range deliveries {
			ack(t, deliveries[(i*7+3)%10])
		}
		if err := c.Close(t.Context()); err != nil {
			t.Error(err)
		}
		s.send(t, event("k0", "last"))
		if id := identity(t, receive(t, s.open(t), 1)[0]); id != "last" {
			t.Errorf("%s came again", id)
		}
	}},
}

func identity(t testing.TB, d consumer.Delivery) string {
	t.Helper()
	got, err := wire.Decode(d.Message)
	if err != nil {
		t.Fatal(err)
	}
	return got.Identity
}
