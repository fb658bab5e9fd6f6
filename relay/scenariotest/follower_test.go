package scenariotest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sighting"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

type movingStore struct {
	relay.Store
	news  atomic.Pointer[relay.Switchover]
	opens atomic.Int64
}

func (s *movingStore) Open(ctx context.Context) (storeapi.Server, error) {
	s.opens.Add(1)
	return s.Store.Open(ctx)
}

func (s *movingStore) Follow(context.Context) (relay.Switchover, error) {
	if news := s.news.Swap(nil); news != nil {
		return *news, nil
	}
	return relay.Switchover{}, nil
}

func TestFollower_AMoveToACloneIsLoggedAndOpensTheStoreAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, store, log := newWorld(t, memory.ServerConfig{}), &movingStore{}, &testutil.Buffer{}
		n := w.node(nil, func(c *relay.Config) {
			store.Store, c.Databases[0].Store, c.Logger, c.Lease = c.Databases[0].Store, store, log.Logger(), 10*time.Second
		})
		time.Sleep(time.Second)
		store.news.Store(&relay.Switchover{From: "blue", To: "green", Moved: true, Left: 7})
		time.Sleep(10 * time.Second)
		if text := log.String(); store.opens.Load() != 2 || !strings.Contains(text, "was=blue is=green") || !strings.Contains(text, "server=blue events=7") {
			t.Errorf("opened %d times, and logged:\n%s", store.opens.Load(), text)
		}
		if left := n.relay.Status(t.Context()).Databases[0].OldServerEvents; left != 7 {
			t.Errorf("the status has %d events on the old server, want 7", left)
		}
		store.news.Store(&relay.Switchover{From: "blue", To: "green"})
		time.Sleep(10 * time.Second)
		if left := n.relay.Status(t.Context()).Databases[0].OldServerEvents; left != 0 {
			t.Errorf("the status has %d events on an empty old server", left)
		}
		w.write("orders", []string{"a"}, 10)
		w.drained(5 * time.Second)
	})
}

type checkedBroker struct {
	relay.Broker
	unchecked *atomic.Bool
}

func (b checkedBroker) Publish(ctx context.Context, events []relay.Event) []error {
	time.Sleep(time.Second)
	defer b.unchecked.Store(true)
	return b.Broker.Publish(ctx, events)
}

func (b checkedBroker) Follow(ctx context.Context) (relay.Switchover, error) {
	if ctx.Err() == nil {
		b.unchecked.Store(false)
	}
	return relay.Switchover{}, ctx.Err()
}

func TestFollower_ABrokerIsCheckedAfterItsLastPublish(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, unchecked := newWorld(t, memory.ServerConfig{}), new(atomic.Bool)
		w.put("orders", "a", "last")
		n := w.node(nil, func(c *relay.Config) {
			for name, b := range c.Brokers {
				c.Brokers[name] = checkedBroker{b, unchecked}
			}
		})
		time.Sleep(900 * time.Millisecond)
		if n.stop(); !w.has("last") || unchecked.Load() {
			t.Errorf("accepted %q, unchecked %v", w.accepted(), unchecked.Load())
		}
	})
}

// timedStore records when it was last checked.
type timedStore struct {
	relay.Store
	checked atomic.Int64
}

func (s *timedStore) Follow(ctx context.Context) (relay.Switchover, error) {
	if _, ok := sighting.From(ctx); !ok {
		return relay.Switchover{}, errors.New("the check cannot be shared with other databases")
	}
	s.checked.Store(time.Now().UnixNano())
	return relay.Switchover{}, nil
}

func TestFollower_ChecksThatStartTogetherAreSpread(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const lease = 10 * time.Second
		w, stores := newWorld(t, memory.ServerConfig{}), make([]timedStore, 20)
		for i := range stores {
			w.node(nil, func(c *relay.Config) {
				stores[i].Store, c.Databases[0].Store, c.Lease = c.Databases[0].Store, &stores[i], lease
			})
		}
		time.Sleep(2 * lease)
		moments := map[int64]bool{}
		for i := range stores {
			at := stores[i].checked.Load()
			if moments[at] = true; time.Since(time.Unix(0, at)) > lease/2 {
				t.Errorf("store %d was not checked within half a lease", i)
			}
		}
		if len(moments) < len(stores)/2 {
			t.Errorf("%d stores were checked at %d moments", len(stores), len(moments))
		}
	})
}
