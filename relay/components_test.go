package relay

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

// The tests of this package's components call them directly. No relay runs: a test steps the
// component that it is about, and hands it the results of its queries with finish.

// stubStore answers with its functions. Its fetches fail, and other methods panic.
type stubStore struct {
	Store
	settle   func(Settlement) error
	readKeys func([]Key) []KeyRead
	heldKeys func(after Key) ([]Key, Key)
	promote  func() int
	keep     func() Kept
}

func (*stubStore) Fetch(context.Context, FetchQuery) (Fetched, error) { return Fetched{}, errDown }

func (s *stubStore) Settle(_ context.Context, x Settlement) (Settled, error) {
	return Settled{}, s.settle(x)
}

func (s *stubStore) ReadKeys(_ context.Context, keys []Key, _ int) ([]KeyRead, error) {
	return s.readKeys(keys), nil
}

func (s *stubStore) HeldKeys(_ context.Context, after Key, _ int) ([]Key, Key, error) {
	keys, next := s.heldKeys(after)
	return keys, next, nil
}

func (s *stubStore) Promote(context.Context, int) (int, error) { return s.promote(), nil }
func (s *stubStore) Keep(context.Context) (Kept, error)        { return s.keep(), nil }

// apart is a broker that accepts everything, and whose topics fail apart from each other.
type apart struct{ Broker }

func (apart) Destination(e Event) string { return e.Topic }

func (apart) Publish(_ context.Context, events []Event) []error { return make([]error, len(events)) }

var errDown = errors.New("down")

// wired returns the components of a pump that does not run. Its batch is 8 rows.
func wired(t *testing.T, store Store, routes ...Route) *pump {
	t.Helper()
	if routes == nil {
		routes = []Route{{}}
	}
	r, err := New(Config{Databases: []Database{{Name: "db", Store: store, Batch: 8}}, Brokers: map[string]Broker{"default": apart{}}, Routes: routes})
	if err != nil {
		t.Fatal(err)
	}
	p := r.topology.Load().pumps[0]
	t.Cleanup(p.loop.begin(t.Context(), false))
	p.wire()
	p.rerouter.step(time.Now())
	return p
}

// finish waits for all work in flight, and runs its results.
func finish(p *pump) {
	for p.loop.running > 0 {
		p.loop.finish(<-p.loop.done)
	}
}

func testRow(id int, key string) Row {
	return Row{Ref: Ref{ID: IntID(int64(id)), EventID: [16]byte{byte(id), byte(id >> 8)}}, Key: Key{Topic: "t", Key: key}}
}

// buffered adds one row for each letter, with that letter as its key. The ids begin at 1.
func buffered(p *pump, keys string) (items []*item) {
	for i, key := range strings.Split(keys, "") {
		items = append(items, &item{row: testRow(i+1, key)})
		p.buffer.add(items[i], p.router.topic("t"), false)
	}
	return items
}

func keysOf(items []*item) (keys string) {
	for _, it := range items {
		keys += it.row.Key.Key
	}
	return keys
}

// commit writes the settler's outcomes at once.
func commit(p *pump) {
	p.settler.step(time.Now().Add(time.Minute), traffic{})
	finish(p)
}

func want[T comparable](t *testing.T, what string, got, wanted T) {
	t.Helper()
	if got != wanted {
		t.Errorf("%s: got %v, want %v", what, got, wanted)
	}
}
