package scenariotest

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// dependency is a server that the handlers of some types need.
type dependency struct {
	down    atomic.Bool
	refused atomic.Int64
}

// failing returns a dependency of a running instance, which goes down after both types have passed.
func (w *world) failing(types string, batch int) *dependency {
	d, v := new(dependency), w.version("*", "-viewed")
	v.work = func(_ context.Context, e relay.Event) error {
		time.Sleep(time.Millisecond)
		if d.down.Load() && relay.MatchTopic(types, e.Type) {
			d.refused.Add(1)
			return relay.Unavailable(errDown)
		}
		return nil
	}
	w.instance(v, func(c *relay.Config) { c.Databases[0].Batch = batch })
	w.writeType("mail", []string{"warm"}, 0)
	w.writeType("placed", []string{"warm"}, 1)
	w.drained(time.Minute)
	d.down.Store(true)
	return d
}

func TestHandlerOutage_OfOneTypeStopsNoOther(t *testing.T) {
	t.Parallel()
	for _, quiet := range []time.Duration{0, 5 * time.Minute} {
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
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		server := w.failing("*", 100)
		w.writeType("viewed", []string{"ignored"}, 0) // its success is no sign of health
		for range 500 {
			w.writeType("mail", []string{""}, 0)
			w.writeType("placed", []string{""}, 0)
		}
		time.Sleep(10 * time.Minute)
		if calls := server.refused.Load(); calls > 250 {
			t.Errorf("%d calls in ten minutes", calls)
		}
		server.down.Store(false)
		w.drained(2 * time.Minute)
		w.empty()
	})
}
