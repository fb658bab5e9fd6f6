package consumer_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
)

func TestMux_ChoosesTheMostSpecificHandler(t *testing.T) {
	t.Parallel()
	var mux consumer.Mux[*string]
	if err := mux.Apply(t.Context(), nil, consumer.Event{Type: "order.placed"}); !errclass.IsPermanent(err) {
		t.Errorf("unknown type: got %v, want a permanent error", err)
	}
	for _, pattern := range []string{"*", "order.*", "order.placed"} {
		mux.Handle(pattern, func(_ context.Context, chosen *string, _ consumer.Event) error { *chosen = pattern; return nil })
	}
	mux.Ignore("order.viewed")
	for eventType, want := range map[string]string{"order.placed": "order.placed", "order.paid": "order.*", "cart": "*", "": "*", "order.viewed": ""} {
		var chosen string
		if err := mux.Apply(t.Context(), &chosen, consumer.Event{Type: eventType}); err != nil || chosen != want {
			t.Errorf("type %q went to %q (%v), want %q", eventType, chosen, err, want)
		}
	}
	defer func() {
		if recover() == nil {
			t.Error("a type was registered twice")
		}
	}()
	mux.Ignore("order.placed")
}

type muxPayload struct {
	Cents int8
	At    time.Time
}

func TestOn_NeverPassesWhatDidNotDecode(t *testing.T) {
	t.Parallel()
	var mux consumer.Mux[*string]
	consumer.On(&mux, "value", func(_ context.Context, got *string, p muxPayload, _ consumer.Event) error {
		*got = fmt.Sprint(p.Cents)
		return nil
	})
	consumer.On(&mux, "pointer", func(_ context.Context, got *string, p *muxPayload, _ consumer.Event) error {
		*got = fmt.Sprint(p == nil)
		return nil
	})
	for _, c := range []struct {
		eventType string
		payload   []byte
		want      string // "" is a dead letter
	}{
		{"value", []byte(`{"Cents": 7, "other": 1}`), "7"},
		{"value", nil, ""},
		{"value", []byte(" null\n"), ""},
		{"value", []byte{}, ""},
		{"value", []byte(`{"Cents": 7} 4242`), ""},
		{"value", []byte(`{"Cents": 4242}`), ""},
		{"value", []byte(`{"At": "4242"}`), ""},
		{"pointer", nil, "true"},
		{"pointer", []byte(`null`), "true"},
		{"pointer", []byte(`{}`), "false"},
		{"pointer", []byte{}, ""},
	} {
		var got string
		err := mux.Apply(t.Context(), &got, consumer.Event{Type: c.eventType, Payload: c.payload})
		if strings.Contains(fmt.Sprint(err), "null") {
			t.Errorf("%s %q: the consumer would mask a word of the error %q", c.eventType, c.payload, err)
		}
		if got != c.want || errclass.IsPermanent(err) != (c.want == "") || strings.Contains(fmt.Sprint(err), "4242") {
			t.Errorf("%s %q: the handler saw %q, error %v; want %q and no payload in the error", c.eventType, c.payload, got, err, c.want)
		}
	}
}
