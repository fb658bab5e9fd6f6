package scenariotest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

// ponderer takes four default leases for each call.
type ponderer struct {
	relay.Broker
	calls, inFlight atomic.Int32
}

func (p *ponderer) Publish(ctx context.Context, events []relay.Event) []error {
	p.calls.Add(1)
	p.inFlight.Add(1)
	defer p.inFlight.Add(-1)
	select {
	case <-time.After(40 * time.Second):
	case <-ctx.Done():
	}
	return p.Broker.Publish(ctx, events)
}

func (p *ponderer) serve(c *relay.Config) { c.Brokers["default"], c.PublishTimeout = p, time.Minute }

// unrenewable fails the renewals of its lease while cut is set.
type unrenewable struct {
	*memory.Store
	cut atomic.Bool
}

func (u *unrenewable) Renew(ctx context.Context, f driver.Fence, report string) ([]relay.Member, error) {
	if u.cut.Load() {
		return nil, errors.New("no route to the database")
	}
	return u.Store.Renew(ctx, f, report)
}

func TestLease_APublishMayOutlastIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		slow := &ponderer{Broker: w.broker.Connect()}
		w.node(nil, slow.serve)
		w.node(nil, slow.serve)
		time.Sleep(20 * time.Second)
		w.put("orders", "k", "slow")
		w.drained(42 * time.Second)
		if calls := slow.calls.Load(); calls != 1 {
			t.Errorf("%d calls, want 1", calls)
		}
	})
}

func TestLease_ADrainWaitsForALongerPublish(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.put("orders", "k", "slow")
		slow := &ponderer{Broker: w.broker.Connect()}
		report, err := w.relay(slow.serve, func(c *relay.Config) { c.DrainTimeout = time.Second }).Drain(t.Context())
		if err != nil || report.Delivered != 1 {
			t.Errorf("drain: %+v, %v", report, err)
		}
	})
}

func TestLease_ItsExpiryEndsAPublishBeforeTheTakeover(t *testing.T) {
	t.Parallel()
	for _, peer := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			slow, store := &ponderer{Broker: w.broker.Connect()}, &unrenewable{Store: w.db.Connect()}
			w.node(nil, slow.serve, func(c *relay.Config) { c.Databases[0].Store = store })
			w.put("orders", "k", "slow")
			time.Sleep(5 * time.Second)
			store.cut.Store(true)
			if peer {
				w.node(nil, func(c *relay.Config) { c.PublishTimeout = time.Minute })
				w.until(12*time.Second, "the takeover", func() bool { return w.has("slow") })
			} else {
				time.Sleep(12 * time.Second)
				if row := w.db.Pending()[0]; row.Attempts != 0 || row.LastError != "" {
					t.Errorf("the event was blamed: %+v", row)
				}
			}
			if calls, open := slow.calls.Load(), slow.inFlight.Load(); calls != 1 || open != 0 {
				t.Errorf("%d calls, of which %d are open; want 1 and 0", calls, open)
			}
			store.cut.Store(false)
			w.drained(43 * time.Second)
		})
	}
}

// A relay with a long lease renews it rarely while it is alone.
func TestLease_APeerWithTwiceTheTimeoutIsNotEvicted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		slow := &ponderer{Broker: w.broker.Connect()}
		w.node(nil, slow.serve, func(c *relay.Config) { c.Lease = 2 * c.PublishTimeout })
		w.put("orders", "k", "slow")
		time.Sleep(time.Second)
		w.node(nil, slow.serve)
		w.drained(42 * time.Second)
		if calls := slow.calls.Load(); calls != 1 {
			t.Errorf("%d calls, want 1", calls)
		}
	})
}
