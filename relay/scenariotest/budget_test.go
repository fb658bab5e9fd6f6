package scenariotest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// dear is a store whose fetches keep the database busy for cost, and take two round trips.
type dear struct {
	*memory.Store
	cost, roundTrip time.Duration
	full            time.Duration // on top of cost, unless the fetch is a peek
	busy            *atomic.Int64
}

func (d dear) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	cost := d.cost
	if !q.Peek {
		cost += d.full
	}
	defer time.Sleep(cost + 2*d.roundTrip) // a statement takes its snapshot first
	d.busy.Add(int64(cost))
	return d.Store.Fetch(ctx, q)
}

func (d dear) Promote(ctx context.Context, rows int) (storeapi.Promoted, error) {
	defer time.Sleep(d.cost)
	return d.Store.Promote(ctx, rows)
}

func (d dear) Ping(context.Context) (int, error) {
	time.Sleep(d.roundTrip)
	return 2, nil
}

func TestBudget_BoundsTheLoadOfAllRelays(t *testing.T) {
	tier.Full(t)
	tier.CI(t)
	t.Parallel()
	const ms, eighth = time.Millisecond, 0.135 // the rows' own time comes on top
	// A relay that was woken for another's row pays for two fetches before its next.
	for name, c := range map[string]struct {
		relays, rate                        int
		cost, full, roundTrip, linger, wait time.Duration
		warm                                int // events before the relay peeks, which wait for full fetches
		share                               float64
	}{
		"cheap fetches":        {relays: 1, rate: 500, cost: ms / 2, share: eighth, wait: 8 * ms},
		"dear fetches":         {relays: 1, rate: 500, cost: 10 * ms, share: eighth, wait: 90 * ms},
		"dear full fetches":    {relays: 1, rate: 500, cost: ms / 4, full: 20 * ms, warm: 250, share: eighth, wait: 45 * ms},
		"few events":           {relays: 1, rate: 20, cost: 10 * ms, share: eighth, wait: 90 * ms},
		"three relays":         {relays: 3, rate: 500, cost: 2 * ms, share: eighth, wait: 100 * ms},
		"three cheap relays":   {relays: 3, rate: 500, cost: ms / 4, share: eighth, wait: 40 * ms},
		"thirty relays":        {relays: 30, rate: 100, cost: ms, share: eighth, wait: 490 * ms},
		"a slow network":       {relays: 1, rate: 500, cost: ms, roundTrip: 20 * ms, share: eighth, wait: 45 * ms},
		"a linger that is set": {relays: 3, rate: 500, cost: 10 * ms, linger: 25 * ms, share: 1.25, wait: 25 * ms},
		"no linger":            {relays: 1, rate: 500, cost: 10 * ms, linger: relay.NoLinger, share: 1.0025, wait: 12 * ms}, // the last fetch counts in full
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, busy := newWorld(t, memory.ServerConfig{}), new(atomic.Int64)
				for range c.relays {
					w.node(nil, func(cfg *relay.Config) {
						cfg.Databases[0].Store, cfg.Databases[0].Linger = dear{w.db.Connect(), c.cost, c.roundTrip, c.full, busy}, c.linger
					})
				}
				time.Sleep(15 * time.Second)
				for i := range 6 * c.rate {
					if i == 2*c.rate {
						busy.Store(0)
					}
					w.put("orders", fmt.Sprint(i), fmt.Sprint(i))
					time.Sleep(time.Second / time.Duration(c.rate))
				}
				if share := time.Duration(busy.Load()).Seconds() / 4; share > c.share {
					t.Errorf("the database was busy for %.3f of the time, want at most %v", share, c.share)
				}
				w.drained(3 * time.Second)
				for _, a := range w.broker.Log()[c.warm:] {
					if waited := a.At.Sub(a.Created) - c.cost - 2*c.roundTrip; waited > c.wait {
						t.Fatalf("event %s waited %v for its fetch, want at most %v", a.Payload, waited, c.wait)
					}
				}
			})
		})
	}
}

func TestBudget_HoldsForEventsThatAskForAnotherFetch(t *testing.T) {
	t.Parallel()
	for name, write := range map[string]func(*world, string){
		"scheduled": func(w *world, key string) {
			w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: key}, Payload: []byte(key), Available: time.Now().Add(200 * time.Millisecond)})
		},
		"dead letters": func(w *world, key string) {
			w.put("orders", key, key)
			w.put("expiring", key, key)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w, busy := newWorld(t, memory.ServerConfig{}), new(atomic.Int64)
				w.node(nil, func(cfg *relay.Config) {
					cfg.Databases[0].Store = dear{Store: w.db.Connect(), cost: 5 * time.Millisecond, busy: busy}
					expiring := cfg.Routes[0]
					expiring.Topic, expiring.ExpireAfter = "expiring", time.Millisecond
					cfg.Routes = append([]relay.Route{expiring}, cfg.Routes...)
				})
				for i := range 3000 {
					if i == 1000 {
						busy.Store(0)
					}
					write(w, fmt.Sprint(i))
					time.Sleep(2 * time.Millisecond)
				}
				if share := time.Duration(busy.Load()).Seconds() / 4; share > 0.135 {
					t.Errorf("the database was busy for %.3f of the time", share)
				}
				w.drained(time.Second)
			})
		})
	}
}

func TestBudget_DoesNotSlowABacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const cost, fetches = 50 * time.Millisecond, 40
		w := newWorld(t, memory.ServerConfig{})
		w.node(nil, func(cfg *relay.Config) {
			cfg.Databases[0].Store, cfg.Databases[0].Batch = dear{w.db.Connect(), cost, 0, 0, new(atomic.Int64)}, 50
		})
		w.put("orders", "", "measures the network")
		time.Sleep(10 * time.Second)
		w.write("orders", keys(50*fetches), 1)
		w.drained(2 * fetches * cost)
	})
}
