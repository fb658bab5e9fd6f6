package scenariotest

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

var ordersDestination = operate.Target{Kind: "destination", Name: "default/orders"}

func (w *world) waits() operate.Waits {
	return operate.Waits{Outbox: operate.New(w.db.OperatorBackend(), false), Lease: time.Minute}
}

// closeForMaintenance makes a busy destination ask all events to wait. It returns the last of them.
func (l *limiter) closeForMaintenance() relay.Row {
	l.broker.Configure(func(c *memory.ServerConfig) { c.Destination = func(e relay.Event) string { return e.Destination } })
	l.traffic(2 * time.Second)
	l.limit(everyEvent)
	l.traffic(5 * time.Second)
	return l.put("orders", "last", "last")
}

func TestResume_AWaitIsShownAndEnded(t *testing.T) {
	t.Parallel()
	withLimiter(t, "", time.Hour, func(l *limiter, options ...func(*relay.Config)) {
		var log testutil.Buffer
		t := l.t
		defer l.start(l.relay(append(options, func(c *relay.Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) })...))()
		l.explains(l.closeForMaintenance(), "is tried again in ", "postrider resume --destination default/orders")
		if !strings.Contains(log.String(), `(Retry-After)" database=db broker=default destination=orders retry_in=1h`) {
			t.Errorf("the log lacks the wait:\n%s", log.String())
		}
		o, status := inspect.Outbox{Backend: l.db.OperatorBackend()}, inspect.NewStatus("db")
		var err error
		status.Report, err = o.Health(t.Context())
		testutil.Must(t, err)
		testutil.Must(t, o.Complete(t.Context(), &status))
		all := inspect.Assessment{LateAfter: time.Hour}
		all.AddStatus(&status)
		if c := all.Verdict().Concerns[0]; c.Resume != ordersDestination.Name || c.RetryInSeconds < 3590 || !strings.Contains(c.Text, "Retry-After") {
			t.Errorf("concern %+v", c)
		}

		if ended, err := l.waits().End(t.Context(), operate.Target{Kind: "destination", Name: "other"}, operator); ended || err != nil {
			t.Errorf("another destination: %v, %v", ended, err)
		}
		if ended, err := l.waits().End(t.Context(), ordersDestination, operator); ended || err == nil || !strings.Contains(err.Error(), "still down") {
			t.Errorf("during the maintenance: %v, %v", ended, err)
		}
		l.limit(nil)
		if ended, err := l.waits().End(t.Context(), ordersDestination, operator); !ended || err != nil {
			t.Errorf("after the maintenance: %v, %v", ended, err)
		}
		l.drained(30 * time.Second) // also the events that were held before the destination's wait began
	})
}

func TestResume_ARequestThatIsLeftBehindPausesNothingAndIsObeyedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(newWorld(t, memory.ServerConfig{}), time.Hour)
		n := l.node(nil)
		l.closeForMaintenance()
		before := n.in.Calls("Publish")
		testutil.Must(t, l.db.OperatorBackend().Writer().RequestProbe(t.Context(), ordersDestination, operator))
		time.Sleep(time.Minute)
		if probes, paused := n.in.Calls("Publish")-before, n.status().Paused; probes != 1 || len(paused) > 0 {
			t.Errorf("%d probes, and %q is paused", probes, paused)
		}
		l.limit(nil)
		if ended, err := l.waits().End(t.Context(), ordersDestination, operator); !ended || err != nil {
			t.Errorf("the next request: %v, %v", ended, err)
		}
		l.drained(30 * time.Second)
		n.stop()
	})
}

func TestResume_FailsWithoutTheRelaysConfirmation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		l := newLimiter(newWorld(t, memory.ServerConfig{}), time.Hour)
		n := l.node(nil)
		l.closeForMaintenance()
		l.limit(nil)
		n.in.Use(fault.Script{{Method: "Fetch", Fault: fault.Fault{Err: errDown}}}.Plan())
		if ended, err := l.waits().End(t.Context(), ordersDestination, operator); ended || err == nil || !strings.Contains(err.Error(), "confirmed") {
			t.Errorf("%v, %v", ended, err)
		}
		interrupted, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if ended, err := l.waits().End(interrupted, ordersDestination, operator); ended || err == nil {
			t.Errorf("interrupted: %v, %v", ended, err)
		}
		f, err := l.db.Fetch(t.Context(), storeapi.FetchQuery{Peek: true, Rows: 1, Bytes: 1})
		if err != nil || len(f.Paused) > 0 {
			t.Errorf("left in the table: %v, %v", f.Paused, err)
		}
		n.stop()
	})
}
