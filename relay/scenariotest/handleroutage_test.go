package scenariotest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// dependency is a server that the handlers of some types need.
type dependency struct {
	down    atomic.Bool
	refused atomic.Int64
	err     error // nil for a refused connection
}

// neededBy returns a version of the application in which the types that match need the server.
func (d *dependency) neededBy(w *world, types string) *version {
	v := w.version("*", "-viewed")
	v.work = func(_ context.Context, e relay.Event) error {
		time.Sleep(time.Millisecond)
		if d.down.Load() && naming.MatchTopic(types, e.Type) {
			d.refused.Add(1)
			return cmp.Or(d.err, relay.Unavailable(errDown))
		}
		return nil
	}
	return v
}

func fetching(batch int) func(*relay.Config) {
	return func(c *relay.Config) { c.Databases[0].Batch = batch }
}

// failing returns a dependency of a running instance, which goes down after both types have passed.
func (w *world) failing(types string, batch int, change ...func(*relay.Config)) *dependency {
	d := new(dependency)
	w.instance(d.neededBy(w, types), append(change, fetching(batch))...)
	w.writeType("mail", []string{"warm"}, 0)
	w.writeType("placed", []string{"warm"}, 1)
	w.drained(time.Minute)
	d.down.Store(true)
	return d
}

func TestHandlerOutage_OfOneTypeStopsNoOther(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for _, quiet := range []time.Duration{0, 2 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(t, memory.ServerConfig{})
			server := w.failing("mail", 100)
			w.writeType("mail", keys(400), 0)
			for n := range 3 {
				time.Sleep(quiet)
				w.writeType("placed", []string{"healthy"}, n)
				w.writeType("mail", make([]string, 40), 0)
				w.until(5*time.Second, fmt.Sprint("event ", n, " after ", quiet), func() bool { return w.has(fmt.Sprint("healthy ", n)) })
			}
			server.down.Store(false)
			w.drained(2 * time.Minute)
			w.empty()
		})
	}
}

func TestHandlerOutage_ALargeBacklogOfOneTypeHidesNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.failing("mail", 25)
		w.writeType("mail", keys(500), 0)
		time.Sleep(2 * time.Minute)
		w.writeType("placed", []string{"healthy"}, 0)
		time.Sleep(5 * time.Second)
		if !w.has("healthy 0") {
			t.Error("the healthy type waits behind the backlog")
		}
	})
}

func TestHandlerOutage_ARelayThatStartsDuringItFindsTheHealthyType(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const batch, fetches = 10, 30
	for name, c := range map[string]struct {
		keys   []string
		claim  string
		err    error
		search time.Duration // for each fetch
	}{
		"many keys":    {keys: keys(batch * fetches), search: 1200 * time.Millisecond},
		"few keys":     {keys: slices.Repeat(keys(4), batch*fetches/4), search: 1200 * time.Millisecond},
		"no keys":      {keys: make([]string, batch*fetches), search: 1200 * time.Millisecond},
		"timeouts":     {keys: keys(batch * fetches), err: relay.Unavailable(context.DeadlineExceeded), search: 1200 * time.Millisecond},
		"asks to wait": {keys: keys(batch * fetches), err: relay.RetryAfter(errDown, 2*time.Second), search: 17 * time.Second},
		"competing":    {keys: keys(batch * fetches / 2), claim: relay.ClaimCompeting, search: 17 * time.Second},
	} {
		for _, later := range []time.Duration{0, 3 * time.Minute} {
			t.Run(fmt.Sprint(name, " after ", later), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					w, server := newWorld(t, memory.ServerConfig{}), &dependency{err: c.err}
					server.down.Store(true)
					for i, key := range c.keys {
						w.writeType([]string{"mail.receipt", "mail.welcome"}[i%2], []string{key}, i)
					}
					w.instance(server.neededBy(w, "mail.*"), fetching(batch), func(cfg *relay.Config) {
						cfg.Databases[0].Claim, cfg.Lease = c.claim, 2*cfg.PublishTimeout
						cfg.Databases[0].Store = slowFetches{w.db.Connect(), 100 * time.Millisecond, new(bool)}
					})
					time.Sleep(later)
					limit := max(time.Duration(len(c.keys)/batch)*c.search-later, 17*time.Second) // the search, or one pause
					for n := range 3 {
						w.writeType("placed", []string{"healthy"}, n)
						w.until(limit, fmt.Sprint("event ", n), func() bool { return w.has(fmt.Sprint("healthy ", n)) })
						limit = 5 * time.Second
					}
					server.down.Store(false)
					w.drained(2 * time.Minute)
					w.empty()
				})
			})
		}
	}
}

func TestHandlerOutage_OfOneTypeLeavesTheFreePlacesBesideALongCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		v := new(longJobs).in(w)
		work := v.work
		v.work = func(ctx context.Context, e relay.Event) error {
			switch e.Type {
			case "video":
				time.Sleep(2 * time.Minute)
			case "mail":
				return relay.Unavailable(errDown)
			}
			return work(ctx, e)
		}
		w.instance(v, forAnHour)
		w.writeType("video", keys(30), 0)
		w.drained(time.Hour)
		w.writeType("report", []string{"long"}, 0)
		w.writeType("mail", make([]string, 6), 0)
		time.Sleep(5 * time.Second)
		w.writeType("placed", []string{"healthy"}, 0)
		time.Sleep(5 * time.Second)
		if !w.has("healthy 0") {
			t.Error("the healthy type waits for the long call")
		}
	})
}

func TestHandlerOutage_OfAllTypesCostsOnlyProbes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		var written atomic.Int64
		server := w.failing("*", 100, func(c *relay.Config) { c.Databases[0].Store = markCounter{w.db.Connect(), &written, new(atomic.Int64)} })
		w.writeType("viewed", []string{"ignored"}, 0) // its success is no sign of health
		for range 500 {
			w.writeType("mail", []string{""}, 0)
			w.writeType("placed", []string{""}, 0)
		}
		time.Sleep(10 * time.Minute)
		if calls := server.refused.Load(); calls > 250 {
			t.Errorf("%d calls in ten minutes", calls)
		}
		if marks := written.Load(); marks > 1100 {
			t.Errorf("%d writes for 1,000 events", marks)
		}
		server.down.Store(false)
		w.drained(2 * time.Minute)
		w.empty()
	})
}
