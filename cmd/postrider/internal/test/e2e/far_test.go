package e2e

import (
	"context"
	"log/slog"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// far is a broker with its far end.
type far struct {
	// broker is the adapter under test; run closes it.
	broker relay.Broker
	// destination is the route's template. Default "{topic}"; the topic is
	// "orders".
	destination string
	// restart ends the broker's server and starts it again on the same data; it
	// is called once, from the test's goroutine, while events flow. Nil where
	// the server forgets everything.
	restart func()
	// consume hands on every message that the destination has, those from before
	// it was called too, each at least once and in the destination's order, until
	// ctx ends. It uses the broker's own client and outlives a restart.
	consume func(ctx context.Context, got func(message))
	// few sends a fifth of the events outside the soak, for a second test of one slow
	// emulator or adapter.
	few bool
	// unordered: the destination promises no order.
	unordered bool
	// from is where the events come from. Default: a database in PostgreSQL.
	from origin
}

// origin is a database with an outbox.
type origin interface {
	// store makes the relay's store.
	store(t *testing.T) relay.Store
	// write commits n events and returns them, the last tenth once rest is closed.
	write(t *testing.T, n int, rest <-chan struct{}) map[string]fact
}

// message is what a consumer makes of a message: what it read from where
// docs/reference/wire.md says that it stands.
type message struct {
	id, key string
	payload []byte
}

const (
	topic    = "orders"
	keys     = 500
	events   = 10_000
	patience = 4 * time.Minute // without a new event
)

// run writes, relays, consumes and compares.
func (f far) run(t *testing.T) {
	t.Helper()
	if f.from == nil {
		f.from = newPostgres(t)
	}
	relaying := f.relay(t)
	far := newInbox()
	consuming, stop := context.WithCancel(t.Context())
	var consumer sync.WaitGroup
	consumer.Go(func() { f.consume(consuming, far.add) })
	defer func() { stop(); consumer.Wait() }()

	written := make(chan map[string]fact, 1)
	events := events
	if f.few && !tier.Soaking() {
		events /= 5
	}
	// However the machine shares its time, some events come after the restart.
	restarted := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() { written <- f.from.write(t, events, restarted) })
	t.Cleanup(writer.Wait)
	if f.restart != nil {
		far.await(t, events/10)
		f.restart()
	}
	close(restarted)
	facts := <-written
	far.await(t, len(facts))
	relaying()
	far.check(t, facts, !f.unordered)
}

// relay starts a relay; the returned function ends it and closes what it used.
func (f far) relay(t *testing.T) (stop func()) {
	t.Helper()
	store := f.from.store(t)
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "shop", Store: store}},
		Brokers:   map[string]relay.Broker{"default": f.broker},
		Routes:    []relay.Route{{Destination: f.destination}},
		Logger:    slog.New(slog.NewTextHandler(t.Output(), nil)),
	})
	testutil.Must(t, err)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("relay: %v", err)
		}
		if err := f.broker.Close(context.WithoutCancel(ctx)); err != nil {
			t.Errorf("close the broker: %v", err)
		}
		if err := store.Close(); err != nil {
			t.Errorf("close the store: %v", err)
		}
	})
	t.Cleanup(stop)
	return stop
}

// pause is for consumers: a moment between two tries to reach a server.
func pause(ctx context.Context) {
	select {
	case <-ctx.Done():
	case <-time.After(50 * time.Millisecond):
	}
}

// inbox is what the consumer has got.
type inbox struct {
	mu       sync.Mutex
	order    []message // first deliveries
	seen     map[string]bool
	repeated int
	more     chan struct{} // has a token after each first delivery
}

func newInbox() *inbox { return &inbox{seen: map[string]bool{}, more: make(chan struct{}, 1)} }

func (i *inbox) add(m message) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.seen[m.id] {
		i.repeated++
		return
	}
	i.seen[m.id] = true
	i.order = append(i.order, m)
	select {
	case i.more <- struct{}{}:
	default:
	}
}

// await returns when n different events have come.
func (i *inbox) await(t *testing.T, n int) {
	t.Helper()
	late := time.NewTimer(patience)
	defer late.Stop()
	for {
		i.mu.Lock()
		have := len(i.order)
		i.mu.Unlock()
		if have >= n {
			return
		}
		select {
		case <-i.more:
			late.Reset(patience)
		case <-late.C:
			t.Fatalf("the consumer got %d of %d events", have, n)
		}
	}
}

func (i *inbox) check(t *testing.T, facts map[string]fact, ordered bool) {
	t.Helper()
	i.mu.Lock()
	defer i.mu.Unlock()
	last := map[string]int{}
	for _, m := range i.order {
		f, ok := facts[m.id]
		if !ok {
			t.Fatalf("invented: event %q was never committed", m.id)
		}
		if m.key != f.key || string(m.payload) != strconv.Itoa(f.version) {
			t.Fatalf("changed: event %s has key %q and payload %q, written were %q and %d", m.id, m.key, m.payload, f.key, f.version)
		}
		if ordered && f.version <= last[f.key] {
			t.Fatalf("out of order: key %q: version %d after %d", f.key, f.version, last[f.key])
		}
		last[f.key] = f.version
	}
	t.Logf("committed=%d received=%d duplicates=%d", len(facts), len(i.order), i.repeated)
}
