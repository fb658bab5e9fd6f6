package scenariotest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// watchedBell counts the listeners and the armings of a store.
type watchedBell struct {
	*memory.Store
	listeners, armings atomic.Int64
	deaf               atomic.Bool // Listen fails after a while, as behind a pooler
	declines           atomic.Bool // no fetch arms it, as on an idle MySQL
}

func (b *watchedBell) Listen(ctx context.Context, ring func()) error {
	b.listeners.Add(1)
	defer b.listeners.Add(-1)
	if !b.deaf.Load() {
		return b.Store.Listen(ctx, ring)
	}
	select {
	case <-time.After(2 * time.Second):
	case <-ctx.Done():
	}
	return errors.New("no echo")
}

func (b *watchedBell) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	if q.Arm > 0 {
		b.armings.Add(1)
	}
	if b.declines.Load() {
		q.Arm = 0
	}
	return b.Store.Fetch(ctx, q)
}

func (w *world) watchedNode(deaf bool, active int) (*node, *watchedBell) {
	b := &watchedBell{Store: w.db.Connect()}
	b.deaf.Store(deaf)
	return w.node(nil, func(c *relay.Config) { c.Databases[0].Store, c.Active = b, active }), b
}

func TestDoorbell_ARelayListensOnlyWhileItOwnsLanes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		bells := map[*node]*watchedBell{}
		check := func() (active *node) {
			t.Helper()
			time.Sleep(time.Minute)
			for n, b := range bells {
				s := n.status()
				if b.listeners.Load() != int64(min(s.Lanes, 1)) || (s.Wakeup == "bell") != (s.Lanes > 0) {
					t.Fatalf("%d lanes, %d listeners, wake-up %q", s.Lanes, b.listeners.Load(), s.Wakeup)
				}
				if s.Lanes > 0 {
					active = n
				}
			}
			w.put("orders", "", "")
			w.drained(200 * time.Millisecond)
			return active
		}
		for range 10 {
			for len(bells) < 3 {
				n, b := w.watchedNode(false, 1)
				bells[n] = b
				check()
			}
			active := check()
			active.stop()
			delete(bells, active)
			check()
		}
	})
}

func TestDoorbell_TheStatusSaysPollWhileTheStoreIsNotArmed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n, b := w.watchedNode(false, 0)
		for _, want := range []string{"bell", "poll", "bell"} {
			b.declines.Store(want == "poll")
			time.Sleep(time.Minute)
			for range 100 { // also between a notification and the next arming
				if got := n.status().Wakeup; got != want {
					t.Fatalf("wake-up %q, want %q", got, want)
				}
				w.put("orders", "", "")
				time.Sleep(time.Millisecond)
			}
		}
		n.stop()
	})
}

func TestDoorbell_WritersDoNotNotifyAListenerThatKeepsFailing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		n, b := w.watchedNode(true, 0)
		time.Sleep(10 * time.Second)
		before := b.armings.Load()
		if time.Sleep(10 * time.Minute); b.armings.Load() != before {
			t.Errorf("armed %d more times", b.armings.Load()-before)
		}
		b.deaf.Store(false)
		w.until(time.Minute, "the doorbell is armed", func() bool { return b.armings.Load() > before })
		n.stop()
	})
}
