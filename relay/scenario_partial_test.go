package relay_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/selfreport"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// queuer is a broker that answers event by event, and takes four seconds for the payload "slow".
type queuer struct{ *memory.Broker }

func (queuer) Concurrency() int { return 32 }

func (q queuer) Publish(ctx context.Context, events []relay.Event) []error {
	if string(events[0].Payload) == "slow" {
		time.Sleep(4 * time.Second)
	}
	return q.Broker.Publish(ctx, events)
}

func (w *world) queuer(c *relay.Config) { c.Brokers["default"] = queuer{w.broker.Connect()} }

func batchOf(rows int) func(*relay.Config) {
	return func(c *relay.Config) { c.Databases[0].Batch = rows }
}

func TestPartial_MoreFailingKeysThanOneReadHideNoHealthyEvent(t *testing.T) {
	t.Parallel()
	for failing, err := range map[int]error{400: errInternal, 80: relay.Unavailable(errDown)} {
		for _, takes := range []time.Duration{10 * time.Millisecond, 400 * time.Millisecond} {
			inEachClaimMode(t, fmt.Sprint(err, " after ", takes), 0, func(_ *testing.T, w *world, mode func(*relay.Config)) {
				w.broker.Configure(func(c *memory.ServerConfig) { c.PerCall = takes })
				w.failWith(err, isPoison)
				for _, key := range keys(failing) {
					w.put("orders", key, "!poison")
				}
				w.put("orders", "good", "good")
				defer w.start(w.relay(mode, w.queuer, batchOf(20)))()
				bound := time.Duration(failing/20) * 2 * 17 * time.Second // two rounds of probes for each batch
				w.until(bound, "the healthy event", func() bool { time.Sleep(time.Second); return w.has("good") })
				w.noAttempts()
			})
		}
	}
}

func TestPartial_SlowRequestsDelayNoOtherKey(t *testing.T) {
	t.Parallel()
	for name, depth := range map[string]int{"as the first requests": 1, "with backlogs that fill the buffer": 45} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				defer w.start(w.relay(w.queuer, batchOf(50)))()
				if depth > 1 {
					w.healthyTraffic(5 * time.Second)
				}
				for i := range 2 * depth {
					w.put("orders", fmt.Sprint("slow", i%2), "slow")
				}
				time.Sleep(1500 * time.Millisecond)
				for _, key := range keys(20) {
					w.put("orders", key, key)
					w.until(time.Second, key, func() bool { return w.has(key) })
					time.Sleep(time.Second / 2)
				}
			})
		})
	}
}

func TestPartial_ADrainRetriesWhatFailsByChance(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var tried sync.Map
		w.failWith(relay.Unavailable(errDown), func(e relay.Event) bool {
			_, again := tried.LoadOrStore(e.Identity, true)
			return isPoison(e) || !again && e.Key[3] == '7'
		})
		w.write("orders", keys(100), 3)
		w.put("orders", "bad", "!poison")
		began := time.Now()
		report, err := w.relay().Drain(t.Context())
		if err != nil || report.Delivered != 300 || len(report.Left) == 0 || time.Since(began) > 10*time.Second {
			t.Errorf("after %v: %+v, %v", time.Since(began), report, err)
		}
		w.check(keys(100), 3)
	})
}

func TestPartial_ResolvedPayloadsLeaveAQueuerItsConcurrency(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newResolving(t, memory.ServerConfig{PerCall: time.Second})
		w.write("maps", keys(320), 1)
		r := w.relay(routes, w.queuer)
		defer w.start(r)()
		w.drained(16 * time.Second)
		if n := r.Status(t.Context()).Databases[0].MemoryBytes; n != 0 {
			t.Errorf("%d bytes stay reserved", n)
		}
	})
}

func TestPartial_StatusAndLeaseGiveTheShareAndTheVerdict(t *testing.T) {
	t.Parallel()
	inEachClaimMode(t, "500", 0, func(t *testing.T, w *world, mode func(*relay.Config)) {
		w.failWith(errInternal, isPoison)
		w.put("orders", "bad", "!poison")
		r := w.relay(mode)
		defer w.start(r)()
		w.healthyTraffic(90 * time.Second)
		time.Sleep(5 * time.Second)
		want := relay.FailingDestination{Broker: "default", Events: 181, Failed: 1, AtFault: 1, Cause: "answered 500"}
		if s := r.Status(t.Context()).Databases[0]; len(s.Destinations) > 0 || len(s.Failing) != 1 || s.Failing[0] != want {
			t.Errorf("down: %+v; failing: %+v", s.Destinations, s.Failing)
		}
		_, encoded := selfreport.Detach(w.db.Members()[0].Unreachable)
		if got := selfreport.Decode(encoded).Failing; len(got) != 1 || got[0] != selfreport.Failing(want) {
			t.Errorf("the lease has %+v", got)
		}
		w.failWith(nil, isPoison)
		w.drained(2 * time.Minute)
		time.Sleep(5 * time.Second)
		if got := r.Status(t.Context()).Databases[0].Failing; len(got) > 0 {
			t.Errorf("after the repair: %+v", got)
		}
	})
}
