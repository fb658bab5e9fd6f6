package scenariotest

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/relay"
)

// stickyBroker fails until a probe replaces its connection.
type stickyBroker struct {
	queuer
	probes *atomic.Int64
}

func (b stickyBroker) Publish(ctx context.Context, events []relay.Event) []error {
	if relay.IsProbe(ctx) {
		b.probes.Add(1)
	}
	if b.probes.Load() == 0 {
		return []error{relay.Unavailable(errDown)}
	}
	return b.queuer.Publish(ctx, events)
}

func TestProbe_IsToldToTheBroker(t *testing.T) {
	t.Parallel()
	inEachClaimMode(t, "", 1, func(t *testing.T, w *world, mode func(*relay.Config)) {
		var probes atomic.Int64
		w.write("orders", keys(20), 1)
		defer w.start(w.relay(mode, func(c *relay.Config) { c.Brokers["default"] = stickyBroker{queuer{w.broker.Connect()}, &probes} }))()
		w.drained(5 * time.Second)
		if n := probes.Load(); n != 1 {
			t.Errorf("%d calls were probes, want 1", n)
		}
	})
}
