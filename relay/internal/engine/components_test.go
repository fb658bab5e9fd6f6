package engine

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/spec"
)

// The tests of this package's components call them directly. No relay runs: a test steps the
// component that it is about, and hands it the results of its queries with finish.

// stubStore answers with its functions. Its fetches fail, and other methods panic.
type stubStore struct {
	driver.Store
	settle   func(driver.Settlement) error
	readKeys func([]driver.Key) []driver.KeyRead
	heldKeys func(after driver.Key) ([]driver.Key, driver.Key)
	promote  func() int
	keep     func() driver.Kept
}

func (*stubStore) Fetch(context.Context, driver.FetchQuery) (driver.Fetched, error) {
	return driver.Fetched{}, errDown
}

func (s *stubStore) Settle(_ context.Context, x driver.Settlement) (driver.Settled, error) {
	return driver.Settled{}, s.settle(x)
}

func (s *stubStore) ReadKeys(_ context.Context, keys []driver.Key, _ int) ([]driver.KeyRead, error) {
	return s.readKeys(keys), nil
}

func (s *stubStore) HeldKeys(_ context.Context, after driver.Key, _ int) ([]driver.Key, driver.Key, error) {
	keys, next := s.heldKeys(after)
	return keys, next, nil
}

func (s *stubStore) Promote(context.Context, int) (int, error) { return s.promote(), nil }

func (s *stubStore) Keep(context.Context) (driver.Kept, error) { return s.keep(), nil }

// apart is a broker that accepts everything, and whose topics fail apart from each other.
type apart struct{ driver.Broker }

func (apart) Destination(e driver.Event) string { return e.Topic }

func (apart) Publish(_ context.Context, events []driver.Event) []error {
	return make([]error, len(events))
}

var errDown = errors.New("down")

// wired returns the components of a pump that does not run. Its batch is 8 rows.
func wired(t *testing.T, store driver.Store, routes ...spec.Route) *pump {
	t.Helper()
	if routes == nil {
		routes = []spec.Route{{}}
	}
	r, err := New(spec.Config{Databases: []spec.Database{{Name: "db", Store: store, Batch: 8}}, Brokers: map[string]driver.Broker{"default": apart{}}, Routes: routes})
	if err != nil {
		t.Fatal(err)
	}
	p := r.topology.Load().pumps[0]
	t.Cleanup(p.Loop.Begin(t.Context(), false))
	p.wire()
	p.rerouter.step(time.Now())
	return p
}

// finish waits for all work in flight, and runs its results.
func finish(p *pump) {
	for p.Loop.Running > 0 {
		p.Loop.Finish(<-p.Loop.Done)
	}
}

func testRow(id int, key string) driver.Row {
	return driver.Row{Ref: driver.Ref{ID: driver.IntID(int64(id)), EventID: [16]byte{byte(id), byte(id >> 8)}}, Key: driver.Key{Topic: "t", Key: key}}
}

// buffered adds one row for each letter, with that letter as its key. The ids begin at 1.
func buffered(p *pump, keys string) (items []*state.Item) {
	for i, key := range strings.Split(keys, "") {
		items = append(items, &state.Item{Row: testRow(i+1, key)})
		p.buffer.Add(items[i], p.router.Topic("t"), false)
	}
	return items
}

func keysOf(items []*state.Item) (keys string) {
	for _, it := range items {
		keys += it.Row.Key.Key
	}
	return keys
}

// commit writes the settler's outcomes at once.
func commit(p *pump) {
	p.settler.Step(time.Now().Add(time.Minute), settle.Traffic{})
	finish(p)
}

func want[T comparable](t *testing.T, what string, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Errorf("%s: got %v, want %v", what, got, wanted)
	}
}
