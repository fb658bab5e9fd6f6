package local

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/calls"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

const timeout = 30 * time.Second

func testRunner(t *testing.T, concurrency int, slots chan struct{}) *runner {
	r := newRunner(concurrency, slots)
	t.Cleanup(func() { testutil.Must(t, r.close(context.Background())) })
	return r
}

// offer gives an event to the calls as a relay does, and checks the result.
func offer(t *testing.T, cs *runner, event string, inTx bool, handle func(context.Context) error, want error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(brokerapi.WithCall(t.Context(), brokerapi.Call{RequestTimeout: timeout}), timeout*3/2)
	defer cancel()
	if err := cs.run(ctx, calls.Request{Name: event, InTx: inTx}, handle); !errors.Is(err, want) {
		t.Errorf("event %s: got %v, want %v", event, err, want)
	}
}

// takes returns a handler that ignores its context. Time is simulated.
func takes(d time.Duration, result error) func(context.Context) error {
	return func(context.Context) error {
		time.Sleep(d)
		return result
	}
}

var errBug = errclass.Rejected(errors.New("bug"))

func TestCalls_ALateOutcomeServesOneRepeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cs := testRunner(t, 2, nil)
		offer(t, cs, "joined", false, takes(timeout*5/2, nil), brokerapi.ErrOverdue)
		offer(t, cs, "joined", false, takes(0, errBug), brokerapi.ErrOverdue)
		offer(t, cs, "joined", false, takes(0, errBug), nil)

		offer(t, cs, "kept", false, takes(2*timeout, errBug), brokerapi.ErrOverdue)
		time.Sleep(2 * timeout)
		offer(t, cs, "kept", false, takes(0, nil), errBug)
		offer(t, cs, "kept", false, takes(0, nil), nil)

		offer(t, cs, "forgotten", false, takes(2*timeout, errBug), brokerapi.ErrOverdue)
		time.Sleep(2*timeout + calls.KeepLate)
		offer(t, cs, "forgotten", false, takes(0, nil), nil)
	})
}

func TestCalls_ACallThatItsContextEndedIsMadeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cs := testRunner(t, 1, nil)
		offer(t, cs, "slow", false, func(ctx context.Context) error {
			<-ctx.Done()
			return errclass.Unavailable(ctx.Err())
		}, brokerapi.ErrOverdue)
		synctest.Wait()
		offer(t, cs, "slow", false, takes(0, nil), nil)

		ctx, stop := context.WithCancel(brokerapi.WithCall(t.Context(), brokerapi.Call{RequestTimeout: timeout}))
		defer stop()
		err := cs.run(ctx, calls.Request{Name: "stopped"}, func(context.Context) error {
			stop()
			return errBug
		})
		if !errors.Is(err, context.Canceled) {
			t.Errorf("after a stop: %v", err)
		}
		synctest.Wait()
		offer(t, cs, "stopped", false, takes(0, nil), nil)
	})
}

func TestCalls_HungCallsKeepTheirPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := make(chan struct{}, 1)
		cs := testRunner(t, 2, slots)
		go offer(t, cs, "a", true, takes(time.Hour, nil), brokerapi.ErrOverdue)
		synctest.Wait()
		offer(t, cs, "b", true, takes(0, nil), errclass.ErrNotSent)
		time.Sleep(timeout)
		offer(t, cs, "b", true, takes(0, nil), errHung)
		offer(t, cs, "c", false, takes(0, nil), nil)
		offer(t, cs, "d", false, takes(time.Hour, nil), brokerapi.ErrOverdue)
		offer(t, cs, "d", false, takes(0, nil), errHung)
		offer(t, cs, "e", false, takes(0, nil), errHung)

		if err := cs.close(t.Context()); err != nil || len(slots) > 0 {
			t.Errorf("close returned %v with %d slots taken", err, len(slots))
		}
		offer(t, cs, "e", false, takes(0, nil), calls.ErrClosed)
	})
}

func TestTurns_OnlyABacklogPausesForOtherWriters(t *testing.T) {
	for idle, want := range map[time.Duration]time.Duration{0: 9 * othersTurn, othersTurn: 0} {
		synctest.Test(t, func(t *testing.T) {
			var lock turns
			var paused time.Duration
			for range 100 {
				time.Sleep(idle)
				asked := time.Now()
				_ = lock.run(t.Context(), func() error {
					paused += time.Since(asked)
					time.Sleep(longestTurn / 10)
					return nil
				})
			}
			if paused != want {
				t.Errorf("with %v between transactions, they paused for %v, want %v", idle, paused, want)
			}
		})
	}
}

func TestTurns_APauseEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lock := turns{ended: time.Now()}
		ctx, cancel := context.WithTimeout(t.Context(), othersTurn/2)
		defer cancel()
		if err := lock.run(ctx, func() error { return nil }); !cutShort(ctx, err) {
			t.Errorf("got %v, want an error that uses no attempt", err)
		}
	})
}

func TestCompleteRoutes(t *testing.T) {
	own, long := spec.Retry{First: time.Minute}, spec.Retry{First: time.Second, Factor: 2, Longest: 15 * time.Minute}
	for name, c := range map[string]struct {
		route            spec.Route
		option, attempts int
		retry            spec.Retry
	}{
		"defaults":     {spec.Route{}, 0, 110, long},
		"the option":   {spec.Route{}, 3, 3, long},
		"no limit":     {spec.Route{}, -1, 0, long},
		"own attempts": {spec.Route{MaxAttempts: 5}, 3, 5, long},
		"own waits":    {spec.Route{Retry: own}, 0, 110, spec.Retry{First: time.Minute, Factor: 2, Longest: long.Longest}},
	} {
		forked := c.route
		forked.Branches = []spec.Branch{{Name: "here"}, {Name: "there", Route: spec.Route{Broker: "kafka"}}}
		cfg := spec.Config{Routes: []spec.Route{c.route, forked}}
		if err := CompleteRoutes(&cfg, c.option); err != nil {
			t.Fatal(err)
		}
		for _, r := range []spec.Route{cfg.Routes[0], cfg.Routes[1].Branches[0].Route} {
			if r.Broker != BrokerName || r.OnFailure != spec.OnFailureDeadLetter || r.MaxAttempts != c.attempts || r.Retry != c.retry {
				t.Errorf("%s: %+v", name, r)
			}
		}
		if other := cfg.Routes[1].Branches[1]; other.MaxAttempts != 0 || other.OnFailure != "" || forked.Branches[0].Broker != "" {
			t.Errorf("%s: another broker's branch or the caller's slice was changed", name)
		}
	}
}

const day = 24 * time.Hour

// weekOfHistory is a database whose outbox is unreadable, then has an old event, and then is empty.
type weekOfHistory struct {
	reports atomic.Int64
	kept    []time.Duration
	stop    func()
}

func (*weekOfHistory) HistoryRetention() time.Duration { return 7 * day }

func (w *weekOfHistory) Report(context.Context) (driver.Report, error) {
	switch w.reports.Add(1) {
	case 1:
		return driver.Report{}, errors.New("no answer")
	case 2:
		return driver.Report{OldestPendingSeconds: (30 * day).Seconds()}, nil
	}
	w.stop()
	return driver.Report{}, nil
}

func (w *weekOfHistory) PruneInbox(_ context.Context, _ outbox.Names, _ string, r inbox.Retention) (int64, error) {
	age, err := r.Age()
	w.kept = append(w.kept, age)
	return 0, err
}

func TestPruner_KeepsWhatCanComeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		db := &weekOfHistory{stop: stop}
		p := &Pruner{Inbox: db, Outbox: db, Logger: slog.New(slog.DiscardHandler)}
		err := p.Run(ctx)
		p.PruneIfDue(t.Context())
		if want := []time.Duration{44 * day, 14 * day}; err != nil || !slices.Equal(db.kept, want) {
			t.Errorf("kept %v (error: %v), want %v", db.kept, err, want)
		}
	})
}
