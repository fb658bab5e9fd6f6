package scenariotest

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// A crash in the last trial gives its event up, so no other event may be able to cause it.
func TestHandlerCrash_TheLastTrialRunsAlone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, jobs := newWorld(t, memory.ServerConfig{}), longJobs{results: make(chan error)}
		w.writeType("report", []string{"suspect"}, 0)
		// Trials begin at the second crash, so one of the route's two trials is left.
		marker := storeapi.Mark{Ref: w.db.Pending()[0].Ref, Error: "sent alone", Failures: storeapi.Failures{Crashes: storeapi.Crashes{Sends: 3}}}
		_, err := w.db.Settle(t.Context(), relay.Settlement{Marks: []storeapi.Mark{marker}})
		testutil.Must(t, err)
		w.instance(jobs.in(w), handlerRoute(2), forAnHour)
		w.until(time.Minute, "the trial", func() bool { return jobs.begun.Load() > 0 })
		w.writeType("placed", keys(5), 0)
		time.Sleep(10 * time.Second)
		if beside := w.accepted(); len(beside) > 0 {
			t.Errorf("%q ran beside the last trial", beside)
		}
		jobs.results <- nil
		w.drained(5 * time.Second)
		w.check(append(keys(5), "suspect"), 1)
	})
}
