package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// skipWatcher is a store that shows each fetch to a function, which may fail it.
type skipWatcher struct {
	*memory.Store
	see func(storeapi.FetchQuery) error
}

func (s skipWatcher) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	time.Sleep(time.Millisecond)
	if err := s.see(q); err != nil {
		return storeapi.Fetched{}, err
	}
	return s.Store.Fetch(ctx, q)
}

func (w *tenancy) watching(see func(storeapi.FetchQuery) error) func(*relay.Config) {
	return func(c *relay.Config) { c.Databases[0].Store = skipWatcher{w.db.Connect(), see} }
}

func TestSkipped_AReloadToAFastDestinationEndsTheWait(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTenancy(t, memory.ServerConfig{})
		r := &reloading{}
		r.node = w.serve(20, 1, 100*time.Millisecond, func(c *relay.Config) { r.cfg = *c })
		w.db.Insert(w.events("busy", 600, 600)...)
		time.Sleep(3100 * time.Millisecond)
		r.reload(func(c *relay.Config) { c.Routes[0].Destination = "fast-{type}" })
		w.finish(2 * time.Second)
	})
}

func TestSkipped_AKeyContinuesAtTheSpeedOfItsNextDestination(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTenancy(t, memory.ServerConfig{})
		w.serve(20, 1, 100*time.Millisecond)
		const keys = 600
		w.db.Insert(w.events("busy", keys, keys)...)
		next := w.events("busy", keys, keys)
		for i := range next {
			next[i].Type = "quiet"
		}
		w.db.Insert(next...)
		for range 5 {
			time.Sleep(5 * time.Second)
			passed := len(w.broker.At("busy"))
			if time.Sleep(2 * time.Second); len(w.broker.At("quiet")) < passed {
				t.Fatalf("%d keys had passed the slow destination 2 s ago, and %d have continued", passed, len(w.broker.At("quiet")))
			}
		}
		w.finish(30 * time.Second)
	})
}

func TestSkipped_ALookThatTheStoreRefusesStallsNothing(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTenancy(t, memory.ServerConfig{})
		w.serve(20, 1, 100*time.Millisecond, w.watching(func(q storeapi.FetchQuery) error {
			if len(q.Skip) > 300 {
				return errors.New("the statement is too large")
			}
			return nil
		}))
		w.db.Insert(w.events("busy", 1000, 1000)...)
		time.Sleep(3 * time.Second)
		w.quietWait()
		w.finish(3 * time.Minute)
	})
}

func TestSkipped_RowsOfLanesThatMovedAreForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTenancy(t, memory.ServerConfig{})
		var foreign atomic.Int64
		w.serve(20, 1, 300*time.Millisecond, func(c *relay.Config) { c.Active = 2 }, w.watching(func(q storeapi.FetchQuery) error {
			n := int64(0)
			for _, id := range q.Skip {
				if q.Lanes != nil && !q.Lanes.Has(storeapi.LaneOf(fmt.Sprint("busy/", id.Int()-1), [16]byte{})) {
					n++
				}
			}
			foreign.Store(max(n, foreign.Load()))
			return nil
		}))
		w.db.Insert(w.events("busy", 400, 400)...)
		time.Sleep(3 * time.Second)
		w.serve(20, 1, 300*time.Millisecond, func(c *relay.Config) { c.Active = 2 })
		if time.Sleep(10 * time.Second); foreign.Load() > 1 {
			t.Errorf("a fetch named %d rows of another relay's lanes", foreign.Load())
		}
	})
}

// Some stores send the list of ids once for each topic that they read.
func TestSkipped_ASlowLookReadsNoOtherTopicAndLetsThemPass(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const look = 600 * time.Millisecond
		w := newTenancy(t, memory.ServerConfig{})
		w.serve(20, 1, 100*time.Millisecond, w.watching(func(q storeapi.FetchQuery) error {
			if len(q.Skip) > 300 {
				time.Sleep(look)
				if !slices.Contains(q.Without, "other") {
					t.Error("the skipped ids were sent for a topic that has none")
				}
			}
			return nil
		}))
		quiet := func(n int) time.Duration {
			rows := w.events("quiet", n, 1)
			for i := range rows {
				rows[i].Topic = "other"
			}
			w.db.Insert(rows...)
			return w.awaitQuiet()
		}
		quiet(1)
		w.db.Insert(w.events("busy", 500, 500)...)
		time.Sleep(10 * time.Second)
		if wait := quiet(200); wait > 2*look {
			t.Errorf("ten fetches of another topic took %v", wait)
		}
	})
}

// Nothing else wakes the relay while its only request is in flight.
func TestSkipped_RowsBeyondTheLimitAreHeldWithoutWaitingForAnAnswer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTenancy(t, memory.ServerConfig{})
		w.serve(4, 1, 900*time.Millisecond)
		w.db.Insert(w.events("busy", 700, 700)...)
		for end := time.Now().Add(8 * time.Second); time.Now().Before(end); {
			if wait := w.quietWait(); wait > time.Second {
				t.Fatalf("a healthy event waited %v", wait)
			}
			w.db.Insert(w.events("busy", 40, 0)...)
		}
	})
}
