package scenariotest

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func (w *world) truncate() { w.db.Rewrite(0, func(relay.Row) int64 { return 0 }) }

func TestRewrite_IDsInFlightHideNoNewEvent(t *testing.T) {
	t.Parallel()
	row := func(key string, n int) relay.Row {
		return relay.Row{Key: relay.Key{Topic: "t", Key: key}, Payload: fmt.Append(nil, key, " ", n)}
	}
	// The ids 1 and 10 are in flight when each of these begins.
	for name, write := range map[string]func(*world){
		"the highest id is not reached": func(w *world) { w.db.Insert(row("k", 0), row("k", 1)) },
		"a reused id commits late": func(w *world) {
			late := w.db.Begin()
			late.Insert(row("k", 0))
			w.skipIDs(10)
			w.db.Insert(row("other", 0))
			time.Sleep(1500 * time.Millisecond)
			_ = late.Commit()
			w.db.Insert(row("k", 1))
		},
	} {
		for _, read := range []string{relay.ReadPoll, relay.ReadTail} {
			t.Run(name+", "+read, func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newWorld(t, memory.ServerConfig{PerCall: 4 * time.Second})
					w.node(nil, func(c *relay.Config) { c.Databases[0].Read = read })
					time.Sleep(time.Minute)
					w.db.Insert(row("old", 0))
					w.skipIDs(8)
					w.db.Insert(row("old", 1))
					time.Sleep(1500 * time.Millisecond)
					w.truncate()
					write(w)
					w.drained(time.Minute)
					if n := w.firsts([]string{"k"}, 2); n > 0 {
						t.Errorf("%d duplicates", n)
					}
				})
			})
		}
	}
}

func TestRewrite_AnImportedRowIsNoWitnessForNewerOnes(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{PerCall: 4 * time.Second})
		w.put("t", "", "imported")
		w.db.Rewrite(0, func(relay.Row) int64 { return 1000 })
		backup := w.db.Backup()
		server, _ := w.db.Open(t.Context())
		time.Sleep(time.Second)
		w.put("t", "", "erased")
		w.node(nil, func(c *relay.Config) { c.Databases[0].Store = fault.WithoutLeases(w.db.Connect()) })
		time.Sleep(time.Second)
		w.db.Restore(backup, server.Identity)
		w.write("t", []string{"k"}, 2)
		w.drained(time.Minute)
		w.firsts([]string{"k"}, 2)
	})
}

func TestRewrite_NoEventGetsThePayloadOfAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.put("t", "old", "old 0")
		slow := fault.Script{{Method: "Resolve", Fault: fault.Fault{Before: 2 * time.Second}}}
		w.node(slow.Plan(), func(c *relay.Config) { c.Routes = []relay.Route{{Resolve: "payload"}} })
		time.Sleep(time.Second)
		w.truncate()
		w.put("t", "k", "k 0")
		w.drained(time.Minute)
		w.inOrder(map[string]int{"old": 0, "k": 1})
	})
}

// skipIDs draws ids in a transaction that rolls back.
func (w *world) skipIDs(n int) {
	tx := w.db.Begin()
	tx.Insert(make([]relay.Row, n)...)
	tx.Rollback()
}

// editedFetch lets a test see or change each fetch.
type editedFetch struct {
	*memory.Store
	edit func(storeapi.FetchQuery, *storeapi.Fetched)
}

func (s editedFetch) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Store.Fetch(ctx, q)
	s.edit(q, &f)
	return f, err
}

func TestRewrite_AFetchProbesFewOfTheIDsInFlight(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{PerCall: 10 * time.Millisecond})
		var fetches, skipped, probed int
		store := editedFetch{w.db.Connect(), func(q storeapi.FetchQuery, _ *storeapi.Fetched) {
			fetches, skipped, probed = fetches+1, skipped+len(q.Skip), probed+len(q.Probe)
		}}
		w.write("t", keys(1000), 3)
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store, c.Databases[0].Batch = store, 100 }))
		w.drained(time.Minute)
		stop()
		if probed == 0 || probed > skipped/10 {
			t.Errorf("%d fetches skipped %d ids and probed %d", fetches, skipped, probed)
		}
	})
}

func TestFloors_AreUsedForASlowDatabaseAndNotForASlowNetwork(t *testing.T) {
	t.Parallel()
	for took, want := range map[time.Duration]bool{time.Millisecond: false, 40 * time.Millisecond: true} {
		synctest.Test(t, func(t *testing.T) {
			w, used := newWorld(t, memory.ServerConfig{}), false
			store := editedFetch{w.db.Connect(), func(q storeapi.FetchQuery, f *storeapi.Fetched) {
				time.Sleep(50 * time.Millisecond)
				f.Took, used = took, used || q.Floors != nil
			}}
			w.put("t", "k", "first")
			stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
			time.Sleep(20 * time.Second)
			if stop(); used != want {
				t.Errorf("the database took %v: floors used %t", took, used)
			}
		})
	}
}

// importing has a row with the id 1 that appears without invalidating any floor.
type importing struct {
	*memory.Store
	imported atomic.Bool
}

func (s *importing) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Store.Fetch(ctx, q)
	f.Rows = slices.DeleteFunc(f.Rows, func(r relay.Row) bool { return r.ID.Int() == 1 && !s.imported.Load() })
	f.Took = time.Second
	return f, err
}

func (s *importing) Floors(ctx context.Context, q storeapi.FloorQuery) (map[string]storeapi.RowID, storeapi.RowID, error) {
	if !s.imported.Load() {
		q.Floors, q.High = nil, storeapi.IntID(1)
	}
	return s.Store.Floors(ctx, q)
}

func TestFloors_HideAnImportedLowIDOnlyForSeconds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		store := &importing{Store: w.db.Connect()}
		w.put("t", "k", "imported")
		w.node(nil, func(c *relay.Config) { c.Databases[0].Store = store })
		time.Sleep(5 * time.Minute)
		store.imported.Store(true)
		w.drained(4 * time.Second)
	})
}

func TestRewrite_ARenumberedEventIsNotTwiceInOneCall(t *testing.T) {
	t.Parallel()
	for _, key := range []string{"", "k"} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			for n := range 100 {
				w.db.Insert(w.put("t", key, fmt.Sprint("k ", n))) // the same event with another id
			}
			w.node(nil)
			w.drained(time.Minute)
			if violations := w.broker.Violations(); len(violations) > 0 {
				t.Errorf("key %q: %q", key, violations[0])
			}
			if key != "" {
				w.firsts([]string{key}, 100)
			}
		})
	}
}
