package brokertest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/relay"
)

var dropCases = []testCase{
	{"a destination that would drop events is down until it keeps them", func(t *testing.T, h Harness) {
		d, fix := h.openDropping(t, false)
		events := d.events(2, 2)
		for i, err := range publish(t, d, time.Minute, events) {
			held := errors.Is(err, relay.ErrHeld)
			if !held && (!relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "accept_drops")) {
				t.Errorf("event %d: %v, want an outage whose hint names accept_drops", i, err)
			}
		}
		fix()
		drive(t, d, events)
		checkDelivered(t, h, d, events)
	}},
	{"a destination that would drop events gets them if the user accepts that", func(t *testing.T, h Harness) {
		d, _ := h.openDropping(t, true)
		wantAll(t, publish(t, d, time.Minute, d.events(2, 2)))
	}},
}

func (h Harness) openDropping(t testing.TB, accept bool) (d *Target, fix func()) {
	if h.Dropping == nil {
		t.Skip("the destination keeps every event that it accepts")
	}
	d, fix = h.Dropping(t, accept)
	t.Cleanup(func() { _ = d.Broker.Close(t.Context()) })
	return d, fix
}
