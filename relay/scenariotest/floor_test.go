package scenariotest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// floorsSeen counts the fetches that were given floors.
type floorsSeen struct {
	*memory.Store
	given atomic.Int64
	whole atomic.Int64 // when the last one without was asked for, in Unix seconds
}

func (s *floorsSeen) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	if q.Floors != nil {
		s.given.Add(1)
	} else {
		s.whole.Store(time.Now().Unix())
	}
	return s.Store.Fetch(ctx, q)
}

// Slow fetches make the relay ask for floors. A transaction that drew a low id
// and commits late must still be found before the next event of its key.
func TestS06_AFloorNeverHidesALateCommit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.db = memory.New(memory.Config{Name: "db", Hook: func(_ context.Context, method string, done bool) error {
			if method == "Fetch" && !done {
				time.Sleep(30 * time.Millisecond)
			}
			return nil
		}})
		store := &floorsSeen{Store: w.db.Connect()}
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
		row := func(key, payload string) relay.Row {
			return relay.Row{Key: relay.Key{Topic: "orders", Key: key}, Payload: []byte(payload)}
		}
		for i := range 5 {
			late := w.db.Begin()
			late.Insert(row("late", fmt.Sprintf("late %d", 2*i)))
			for range 20 {
				w.db.Insert(row("", "filler"))
				time.Sleep(500 * time.Millisecond)
			}
			if err := late.Commit(); err != nil {
				t.Error(err)
			}
			w.db.Insert(row("late", fmt.Sprintf("late %d", 2*i+1)))
			time.Sleep(5 * time.Second)
		}
		stop()
		next := 0
		for _, a := range w.broker.Log() {
			if a.Key != "late" {
				continue
			}
			if want := fmt.Sprintf("late %d", next); string(a.Payload) != want {
				t.Fatalf("delivered %q, want %q", a.Payload, want)
			}
			next++
		}
		if next != 10 || store.given.Load() == 0 {
			t.Errorf("%d of 10 delivered, %d fetches with floors", next, store.given.Load())
		}
	})
}

// Floors are of the lanes that a relay had when it asked: below them lies what
// another relay left behind.
func TestFloors_SayNothingOfLanesThatAreGained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.db = memory.New(memory.Config{Name: "db", Hook: func(_ context.Context, method string, done bool) error {
			if method == "Fetch" && !done {
				time.Sleep(30 * time.Millisecond)
			}
			return nil
		}})
		patient := func(c *relay.Config) { c.PublishTimeout = time.Minute } // or it would hand its lanes over
		stuck := w.node(func(c fault.Call) fault.Fault { return fault.Fault{Hang: c.Method == "Publish"} }, patient)
		store := &floorsSeen{Store: w.db.Connect()}
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store, c.Databases[0].Batch = store, 10 }))
		time.Sleep(time.Minute)         // they share the lanes
		w.write("orders", keys(100), 5) // more than the fetches bring before floors are asked for again
		for range 20 {                  // the other one's events are the lowest from now on
			w.write("orders", []string{"k001", "k002", "k003"}, 1)
			time.Sleep(500 * time.Millisecond)
		}
		if store.given.Load() == 0 || len(w.broker.Log()) == 0 || w.has("k000 0") && w.has("k004 0") && w.has("k005 0") && w.has("k006 0") {
			t.Errorf("%d fetches with floors, %d events sent", store.given.Load(), len(w.broker.Log()))
		}
		stuck.kill()
		w.drained(30 * time.Second)
		stop()
	})
}

// Floors that are never computed again would hide a row with an explicit low id for ever.
func TestFloors_AreNotUsedForLongWhileAWriterIsOpen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.db = memory.New(memory.Config{Name: "db", Hook: func(_ context.Context, method string, done bool) error {
			if method == "Fetch" && !done {
				time.Sleep(30 * time.Millisecond)
			}
			return nil
		}})
		store := &floorsSeen{Store: w.db.Connect()}
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
		for began := time.Now(); time.Since(began) < 10*time.Minute; time.Sleep(time.Second) {
			w.write("orders", keys(1), 1) // floors live longer and longer
		}
		late := w.db.Begin()
		late.Insert(relay.Row{Key: relay.Key{Topic: "late"}})
		given := store.given.Load()
		store.whole.Store(time.Now().Unix())
		for began := time.Now(); time.Since(began) < 10*time.Minute; time.Sleep(time.Second) {
			w.write("orders", keys(1), 1)
			if whole := time.Since(time.Unix(store.whole.Load(), 0)); whole > time.Minute {
				t.Fatalf("no fetch without floors for %v", whole)
			}
		}
		if store.given.Load() == given {
			t.Error("no fetch with floors")
		}
		late.Rollback()
		stop()
	})
}

// forgetful misses topics that the floors do not name, as a store does if their rows
// have explicit low ids.
type forgetful struct{ *floorsSeen }

func (s forgetful) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	if _, named := q.Floors["late"]; q.Floors != nil && !named {
		q.Without = append(q.Without, "late")
	}
	return s.floorsSeen.Fetch(ctx, q)
}

func TestFloors_HideNothingFromADrain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{PerEvent: 10 * time.Millisecond})
		w.db = memory.New(memory.Config{Name: "db", Hook: func(_ context.Context, method string, done bool) error {
			if method == "Fetch" && !done {
				time.Sleep(30 * time.Millisecond)
			}
			return nil
		}})
		store := forgetful{&floorsSeen{Store: w.db.Connect()}}
		w.write("orders", keys(10), 100)
		time.AfterFunc(5*time.Second, func() { w.put("late", "k", "late") })
		report, err := w.relay(func(c *relay.Config) { c.Databases[0].Store, c.Databases[0].Batch = store, 10 }).Drain(t.Context())
		if err != nil || len(report.Left) > 0 || !w.has("late") || store.given.Load() == 0 {
			t.Errorf("%+v, %v, %d fetches with floors, the late event sent: %t", report, err, store.given.Load(), w.has("late"))
		}
	})
}

// The first fetch of a connection is planned, and any may meet a busy moment.
func TestFloors_AreNotUsedForOneSlowFetch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var fetches atomic.Int64
		w.db = memory.New(memory.Config{Name: "db", Hook: func(_ context.Context, method string, done bool) error {
			if method == "Fetch" && !done && fetches.Add(1)%10 == 1 {
				time.Sleep(50 * time.Millisecond)
			}
			return nil
		}})
		store := &floorsSeen{Store: w.db.Connect()}
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
		for range 20 {
			w.put("orders", "", "filler")
			time.Sleep(time.Second)
		}
		stop()
		if n := store.given.Load(); n > 0 {
			t.Errorf("%d fetches with floors", n)
		}
	})
}

// bloated charges a microsecond for each id that a statement passes, as beside an old snapshot.
type bloated struct {
	*memory.Store
	written, slowest, rescans atomic.Int64
}

func (s *bloated) walk(from storeapi.RowID) time.Duration {
	return 200*time.Microsecond + time.Duration(s.written.Load()-from.Int())*time.Microsecond
}

func (s *bloated) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	f, err := s.Store.Fetch(ctx, q)
	f.Took = s.walk(q.High)
	s.slowest.Store(max(s.slowest.Load(), int64(f.Took)))
	return f, err
}

func (s *bloated) Floors(ctx context.Context, q storeapi.FloorQuery) (map[string]storeapi.RowID, storeapi.RowID, error) {
	if q.Floors == nil {
		s.rescans.Add(1)
		time.Sleep(50 * time.Millisecond)
	}
	return s.Store.Floors(ctx, q)
}

func TestFloors_BeginEarlyAndFollowTheRows(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		store := &bloated{Store: w.db.Connect()}
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
		for _, limit := range []time.Duration{4 * time.Millisecond, time.Millisecond} {
			for range 500 {
				store.written.Add(10)
				w.write("orders", keys(10), 1)
				time.Sleep(10 * time.Millisecond)
			}
			if took := time.Duration(store.slowest.Swap(0)); took > limit {
				t.Errorf("a fetch took %v, want at most %v", took, limit)
			}
		}
		if stop(); store.rescans.Load() < 4 || store.rescans.Load() > 5 {
			t.Errorf("floors were computed from scratch %d times in 10 s, want every 2 s", store.rescans.Load())
		}
	})
}

func TestFloors_AreDroppedIfTheySaveNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var given atomic.Int64
		store := editedFetch{w.db.Connect(), func(q storeapi.FetchQuery, f *storeapi.Fetched) {
			if f.Took = 8 * time.Millisecond; q.Floors != nil {
				f.Took += time.Millisecond
				given.Add(1)
			}
		}}
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
		for minute, want := range []bool{true, false} {
			for range 120 {
				w.put("orders", "", "filler")
				time.Sleep(500 * time.Millisecond)
			}
			if n := given.Swap(0); n > 0 != want {
				t.Errorf("minute %d: %d fetches with floors", minute, n)
			}
		}
		stop()
	})
}

func TestFloors_DoNotBeginForWorkThatTheyCannotSave(t *testing.T) {
	t.Parallel()
	for _, exempt := range []time.Duration{0, 30 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			var given atomic.Int64
			store := editedFetch{w.db.Connect(), func(q storeapi.FetchQuery, f *storeapi.Fetched) {
				if f.Took, f.Exempt = 31*time.Millisecond, exempt; q.Floors != nil {
					given.Add(1)
				}
			}}
			stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
			for range 20 {
				w.put("orders", "", "filler")
				time.Sleep(500 * time.Millisecond)
			}
			if stop(); given.Load() > 0 != (exempt == 0) {
				t.Errorf("%v exempt: %d fetches with floors", exempt, given.Load())
			}
		})
	}
}

// advising has slow fetches, and says whether floors would help.
type advising struct {
	editedFetch
	needed *atomic.Bool
}

func (a advising) NeedsFloors(context.Context) (bool, error) { return a.needed.Load(), nil }

func TestFloors_BeginForAnOldSnapshotAndNotForABusyMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var given atomic.Int64
		var advice atomic.Bool
		store := advising{editedFetch{w.db.Connect(), func(q storeapi.FetchQuery, f *storeapi.Fetched) {
			f.Took = 31 * time.Millisecond
			if q.Floors != nil {
				given.Add(1)
			}
		}}, &advice}
		stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store = store }))
		for _, needed := range []bool{false, true} {
			advice.Store(needed)
			for range 20 {
				w.put("orders", "", "filler")
				time.Sleep(500 * time.Millisecond)
			}
			if n := given.Load(); n > 0 != needed {
				t.Errorf("floors are needed: %t; %d fetches had them", needed, n)
			}
		}
		stop()
	})
}

// distant counts the requests for floors of a store that does not say how long its server took.
type distant struct {
	dear
	asked *atomic.Int64
}

func (d distant) Floors(ctx context.Context, q storeapi.FloorQuery) (map[string]storeapi.RowID, storeapi.RowID, error) {
	d.asked.Add(1)
	return d.Store.Floors(ctx, q)
}

func TestFloors_BeginForASlowServerAndNotForASlowNetwork(t *testing.T) {
	t.Parallel()
	for _, cost := range []time.Duration{0, 10 * time.Millisecond} {
		for _, linger := range []time.Duration{0, relay.NoLinger} {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				store := distant{dear{w.db.Connect(), cost, 20 * time.Millisecond, 0, new(atomic.Int64)}, new(atomic.Int64)}
				stop := w.start(w.relay(func(c *relay.Config) { c.Databases[0].Store, c.Databases[0].Linger = store, linger }))
				time.Sleep(10 * time.Second) // an idle relay must know the network too
				for range 50 {
					w.put("orders", "", "filler")
					time.Sleep(200 * time.Millisecond)
				}
				if stop(); store.asked.Load() > 0 != (cost > 0) {
					t.Errorf("fetches of %v, linger %v: %d requests for floors", cost, linger, store.asked.Load())
				}
			})
		}
	}
}
