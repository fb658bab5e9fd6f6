package scenariotest

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// unexplaining is a broker that sends nothing for a time, with results that break its contract.
type unexplaining struct {
	relay.Broker

	until   time.Time
	results func(events int) []error
	calls   atomic.Int64
}

func (b *unexplaining) Publish(ctx context.Context, events []relay.Event) []error {
	if !time.Now().Before(b.until) {
		return b.Broker.Publish(ctx, events)
	}
	b.calls.Add(1)
	time.Sleep(10 * time.Millisecond) // so that time passes if the relay spins
	return b.results(len(events))
}

func TestUnexplainedResult_IsAFailureWithBackoff(t *testing.T) {
	t.Parallel()
	for name, results := range map[string]func(int) []error{
		"held behind nothing": func(n int) []error { return slices.Repeat([]error{relay.ErrHeld}, n) },
		"too few":             func(n int) []error { return make([]error, n-1) },
		"too many":            func(n int) []error { return make([]error, n+1) },
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				broker := &unexplaining{Broker: w.broker.Connect(), until: time.Now().Add(time.Minute), results: results}
				w.write("orders", keys(3), 5)
				w.node(nil, func(c *relay.Config) { c.Brokers["default"] = broker })
				time.Sleep(59 * time.Second)
				if pending, calls := len(w.db.Pending()), broker.calls.Load(); pending != 15 || calls > 200 {
					t.Errorf("%d of 15 events are pending after %d calls", pending, calls)
				}
				w.drained(2 * time.Minute)
				w.wantNoAttempt()
				if repeated := w.firsts(keys(3), 5); repeated > 0 {
					t.Errorf("%d duplicates", repeated)
				}
			})
		})
	}
}
