package scenariotest

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// owingSchema is a store whose schema x is locked for settlements until a time. Like postgres.Schemas,
// it reports success for them, leaves the schema out, and writes them in a fetch after the lock.
type owingSchema struct {
	*memory.Store
	until time.Time

	mu   sync.Mutex
	owed []storeapi.Settlement
}

func (o *owingSchema) Settle(ctx context.Context, s storeapi.Settlement) (storeapi.Settled, error) {
	if len(s.Delivered) == 0 || time.Now().After(o.until) {
		return o.Store.Settle(ctx, s)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	o.owed = append(o.owed, s)
	return storeapi.Settled{}, nil
}

func (o *owingSchema) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for ; len(o.owed) > 0 && time.Now().After(o.until); o.owed = o.owed[1:] {
		if _, err := o.Store.Settle(ctx, o.owed[0]); err != nil {
			return storeapi.Fetched{}, err
		}
	}
	if len(o.owed) > 0 {
		q.Without = append(slices.Clip(q.Without), schemaRow("x", "").Topic)
	}
	return o.Store.Fetch(ctx, q)
}

func (o *owingSchema) AnyLocked() bool { return o.OwesDeliveries() }

func (o *owingSchema) OwesDeliveries() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.owed) > 0
}

func (o *owingSchema) ForgetOwed() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.owed = nil
}

func (*owingSchema) Troubles() []relay.SchemaTrouble { return nil }

// The history lacks the deliveries of a locked schema although their settlement has returned.
func TestAuditor_ARepetitionCoversTheDeliveriesOfALockedSchema(t *testing.T) {
	t.Parallel()
	for _, lock := range []time.Duration{0, 20 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			w := newLogWorld(t, memory.Config{})
			store := &owingSchema{Store: w.db.Connect(), until: time.Now().Add(lock)}
			w.db.Insert(schemaRow("x", "k"))
			var log strings.Builder
			stop := w.start(w.relay(func(c *relay.Config) {
				c.Databases[0].Store, c.Brokers["default"] = store, &logClient{logServer: &w.server}
				c.Logger = slog.New(slog.NewTextHandler(&log, nil))
			}))
			time.Sleep(2 * time.Second)
			w.server.restart(0)
			time.Sleep(2 * time.Minute)
			stop()
			if lock > 0 && strings.Count(log.String(), "repair that schema") != 1 {
				t.Errorf("the log does not say once what the repetition waits for:\n%s", &log)
			}
			if w.server.count() == 0 {
				t.Errorf("a lock of %s: the server lacks the event, with %d pending and the gaps %+v", lock, len(w.db.Pending()), w.gaps())
			}
		})
	}
}

// A catch-up that read the history during the lock would leave the first event out, and the second would pass it.
func TestResender_ACatchUpWaitsForTheDeliveriesOfALockedSchema(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newInboxWorld(t, memory.Config{})
		green := w.blue.promoted("green")
		store := &owingSchema{Store: w.db.Connect(), until: time.Now().Add(20 * time.Second)}
		n := w.run(w.blue, func(c *relay.Config) { c.Databases[0].Store = store })
		for _, payload := range []string{"a 0", "a 1"} {
			row := schemaRow("x", "a")
			row.Payload = []byte(payload)
			w.db.Insert(row)
			time.Sleep(2 * time.Second)
			n.name.Store(green)
		}
		time.Sleep(3 * time.Minute)
		green.want([]string{"a"}, 2)
	})
}

// Only a fetch writes what is owed, and a standby does not fetch.
func TestAuditor_AStandbyThatOwesDeliveriesBlocksNoRepetition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		start := func(active int, store relay.Store) {
			w.start(w.relay(func(c *relay.Config) {
				c.Databases[0].Store, c.Brokers["default"], c.Active = store, &logClient{logServer: &w.server}, active
			}))
			time.Sleep(20 * time.Second)
		}
		start(2, w.db.Connect())
		start(2, &owingSchema{Store: w.db.Connect(), until: time.Now().Add(time.Minute)})
		for _, k := range keys(10) {
			w.db.Insert(schemaRow("x", k))
		}
		time.Sleep(2 * time.Second)
		start(1, w.db.Connect())    // the second relay stands by
		time.Sleep(5 * time.Minute) // the lock is long gone
		w.server.restart(0)
		time.Sleep(10 * time.Minute)
		if n := w.server.count(); n < 10 {
			t.Errorf("the server has %d of 10 events, and the gaps are %+v", n, w.gaps())
		}
	})
}

// Another relay owes deliveries to a locked schema, and the broker has forgotten events.
func TestAuditor_ADrainGivesUpBesideARelayThatOwesDeliveries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		store := &owingSchema{Store: w.db.Connect(), until: time.Now().Add(time.Hour)}
		w.db.Insert(schemaRow("x", "k"))
		w.start(w.relay(func(c *relay.Config) {
			c.Databases[0].Store, c.Brokers["default"] = store, &logClient{logServer: &w.server}
		}))
		time.Sleep(10 * time.Second)
		w.server.restart(0)
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		began := time.Now()
		_, err := w.relay(func(c *relay.Config) { c.Brokers["default"] = &logClient{logServer: &w.server} }).Drain(ctx)
		if took := time.Since(began); took > 3*time.Minute || err == nil {
			t.Errorf("the drain took %s: %v", took, err)
		}
	})
}
