//go:build unix

package consumertest

import (
	"bytes"
	"context"
	"fmt"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/test/testutil"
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
		testutil.Must(t, err)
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
		testutil.Must(t, err)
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
			testutil.Must(t, err)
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
	testutil.Must(t, err)
	return got.Identity
}

var returnCases = []testCase{
	{"a message that was handed back comes again", func(t *testing.T, h Harness) {
		s := h.New(t)
		s.send(t, h.together("k", "1"), h.together("k", "2"))
		first := s.Open(t)
		for _, d := range receive(t, first, 2) {
			if err := d.Receipt.Return(t.Context()); err != nil {
				t.Error(err)
			}
		}
		if err := first.Close(t.Context()); err != nil {
			t.Error(err)
		}
		expect(t, h, s.open(t), "1", "2")
	}},
	{"messages of a killed client come again, in the order of their keys and before later ones", func(t *testing.T, h Harness) {
		s := h.New(t)
		var sent, want []string
		for i := range 12 {
			id := fmt.Sprint(i)
			sent = append(sent, id)
			s.send(t, h.together(fmt.Sprint("k", i%2), id))
		}
		first := s.Open(t)
		for _, d := range receive(t, first, 9) {
			// Of each key a first part is done, as consumers do it.
			if id := identity(t, d); id == "0" || id == "1" || id == "2" {
				ack(t, d)
			}
		}
		want = sent[3:]
		s.Kill(first)
		s.send(t, event("k0", "12"), event("k1", "13"))
		expect(t, h, s.open(t), append(want, "12", "13")...)
	}},
	{"a crash loop does not let the server remove messages", func(t *testing.T, h Harness) {
		if h.Caps.DeliveryLimit == 0 {
			t.Skip("the server has no delivery limit")
		}
		s := h.New(t)
		s.send(t, event("k", "1"), event("k", "2"), event("k", "3"))
		for crashes := range h.Caps.DeliveryLimit + 2 {
			s.send(t, event("k", fmt.Sprint("later ", crashes))) // which comes if the others are gone
			c := s.Open(t)
			id := identity(t, receive(t, c, 1)[0])
			s.Kill(c)
			_ = c.Close(t.Context()) // it has no connection
			if id != "1" {
				t.Fatalf("after %d crashes, %s comes first", crashes, id)
			}
		}
		expect(t, h, s.open(t), "1", "2", "3")
	}},
	{"what Receive has not returned is handed back by Close, which may be called twice", func(t *testing.T, h Harness) {
		s := h.New(t)
		for i := range 10 {
			s.send(t, event("k", fmt.Sprint(i)))
		}
		first := s.Open(t)
		ack(t, receive(t, first, 1)...)
		for range 2 {
			if err := first.Close(t.Context()); err != nil {
				t.Error(err)
			}
		}
		if _, err := first.Receive(t.Context(), 1); err == nil {
			t.Error("a closed client received")
		}
		expect(t, h, s.open(t), "1", "2", "3", "4", "5", "6", "7", "8", "9")
	}},
	{"a client that lost its connection goes on, in order", func(t *testing.T, h Harness) {
		s := h.New(t)
		if s.Cut == nil {
			t.Skip("the harness cannot break connections")
		}
		c := s.open(t)
		var want []string
		for i := range 30 {
			want = append(want, fmt.Sprint(i))
			s.send(t, event("k", fmt.Sprint(i)))
			if i%10 == 5 {
				s.Cut()
			}
		}
		expect(t, h, c, want...)
	}},
	{"a message that is extended stays with its client", func(t *testing.T, h Harness) {
		s := h.New(t)
		first := s.open(t)
		extender, ok := first.(consumer.Extender)
		if !ok {
			t.Skip("the broker waits for an acknowledgement for as long as the client is there")
		}
		other := s.open(t)
		holds(t, "no copy comes while it is extended", func(round string) bool {
			s.send(t, event("k", round))
			held := receive(t, first, 1)
			ctx, cancel := context.WithTimeout(t.Context(), 3*extender.Patience())
			defer cancel()
			var extending sync.WaitGroup
			extending.Go(func() {
				for ctx.Err() == nil {
					_ = extender.Extend(ctx, []consumer.Receipt{held[0].Receipt})
					xtime.Sleep(ctx, extender.Patience()/5)
				}
			})
			copies, _ := other.Receive(ctx, 1)
			cancel()
			extending.Wait()
			ack(t, append(copies, held...)...)
			return len(copies) == 0
		})
	}},
}

// expect receives what is left until each of the events has come, and checks that those
// of one key came in their order. Copies of any are allowed: delivery is at least once.
func expect(t testing.TB, h Harness, c consumer.Client, ids ...string) {
	t.Helper()
	missing, place := map[string]bool{}, map[string]int{}
	for i, id := range ids {
		missing[id], place[id] = true, i
	}
	last := map[string]int{}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for len(missing) > 0 {
		deliveries, err := c.Receive(ctx, 5)
		if ctx.Err() != nil {
			t.Fatalf("never came: %v (%v)", missing, err)
		}
		if err != nil {
			xtime.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		for _, d := range deliveries {
			got, err := wire.Decode(d.Message)
			testutil.Must(t, err)
			at := place[got.Identity]
			if missing[got.Identity] && h.Caps.Ordered {
				if before, ok := last[got.Key]; ok && at < before {
					t.Errorf("key %s: %s came after %s", got.Key, got.Identity, ids[before])
				}
				last[got.Key] = at
			}
			delete(missing, got.Identity)
			ack(t, d)
		}
	}
}
