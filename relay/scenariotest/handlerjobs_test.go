package scenariotest

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// longJobs is a handler whose events of the type "report" run until they get a result.
type longJobs struct {
	begun   atomic.Int64
	results chan error
}

func (j *longJobs) in(w *world) *version {
	v := w.version("*")
	v.work = func(ctx context.Context, e relay.Event) error {
		if e.Type != "report" {
			return nil
		}
		j.begun.Add(1)
		select {
		case err := <-j.results:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return v
}

func forAnHour(c *relay.Config) { c.PublishTimeout, c.DrainTimeout = time.Hour, time.Hour }

func TestHandlerStop_ALongCallHoldsOnlyItsKey(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	for name, c := range map[string]struct {
		stopsFirst, dies bool
		result           error
		calls            int64
		attempts         int
	}{
		"it succeeds":          {calls: 1},
		"the stop comes first": {stopsFirst: true, calls: 1},
		"it fails":             {result: relay.Rejected(errRefused), calls: 2, attempts: 1},
		"its instance dies":    {dies: true, calls: 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w, jobs := newWorld(t, memory.ServerConfig{}), longJobs{results: make(chan error)}
				key, neighbour := keysOfLaneZero() // the first lane to move
				others := append(keys(40), neighbour)
				old := w.instance(jobs.in(w), handlerRoute(10), forAnHour)
				w.writeType("report", []string{key}, 0)
				w.writeType("placed", []string{key}, 1)
				time.Sleep(20 * time.Second)
				if c.stopsFirst {
					old.cancel()
					time.Sleep(20 * time.Second)
				}
				w.instance(jobs.in(w), forAnHour)
				for n := range 30 {
					if n == 15 {
						old.cancel()
					}
					w.writeType("placed", others, n)
					w.until(5*time.Second, "the other keys", func() bool { return len(w.db.Pending()) == 2 })
					time.Sleep(time.Second)
				}
				time.Sleep(10 * time.Minute)
				plan, err := operate.New(w.db.OperatorBackend(), false).Plan(t.Context(), operate.Retry, operate.Filter{})
				if err != nil || plan.Total != 0 {
					t.Errorf("a retry of all events would take the running one: %+v (error: %v)", plan, err)
				}
				if jobs.begun.Load() != 1 {
					t.Fatalf("%d calls at once", jobs.begun.Load())
				}
				if c.dies {
					old.kill()
					time.Sleep(20 * time.Second)
				} else {
					jobs.results <- c.result
				}
				close(jobs.results)
				w.drained(5 * time.Second)
				for _, d := range w.db.Delivered() {
					if d.Type == "report" && d.Attempts != c.attempts {
						t.Errorf("%d attempts, want %d", d.Attempts, c.attempts)
					}
				}
				if w.firsts([]string{key}, 2) > 0 || jobs.begun.Load() != c.calls {
					t.Errorf("a duplicate, or %d calls instead of %d", jobs.begun.Load(), c.calls)
				}
			})
		})
	}
}

func keysOfLaneZero() (first, second string) {
	for i := 0; second == ""; i++ {
		if key := strconv.Itoa(i); storeapi.LaneOf(key, [16]byte{}) == 0 {
			first, second = key, first
		}
	}
	return first, second
}

func TestHandlerStop_ASuccessorWithAnotherNameWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, jobs := newWorld(t, memory.ServerConfig{}), longJobs{results: make(chan error)}
		old := w.instance(jobs.in(w), forAnHour)
		w.writeType("report", []string{"long"}, 0)
		time.Sleep(time.Second)
		renamed := func(c *relay.Config) { c.Targets["default"] = relay.Target{Handler: "billing"} }
		w.instance(jobs.in(w), renamed)
		old.cancel()
		time.Sleep(time.Minute)
		w.instance(jobs.in(w), renamed) // it finds all lanes free
		w.writeType("placed", keys(40), 0)
		time.Sleep(10 * time.Minute)
		if got := w.accepted(); len(got) > 0 {
			t.Errorf("the other handler got %v", got)
		}
		close(jobs.results)
		w.drained(5 * time.Second)
	})
}

func TestHandlerRetry_ALongOneDelaysNoOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, v := newWorld(t, memory.ServerConfig{}), new(longJobs)
		handler := v.in(w)
		work := handler.work
		handler.work = func(ctx context.Context, e relay.Event) error {
			if e.Type != "placed" && brokerapi.CallOf(ctx).Attempt.Used == 0 {
				return relay.Rejected(errRefused)
			}
			return work(ctx, e)
		}
		w.instance(handler, handlerRoute(10), forAnHour)
		w.writeType("report", []string{"long"}, 0)
		for n := range 10 { // beside new events, retries have only a small share
			if n == 5 {
				w.writeType("mail", []string{"short"}, 0)
			}
			w.writeType("placed", []string{"new"}, n)
			time.Sleep(time.Second)
		}
		if !w.has("short 0") {
			t.Error("the short retry waits for the long one")
		}
	})
}
