package operate_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// sink is a broker that drops repeats by their dedup id, as JetStream does: a settle that
// is repeated on a slow machine is no second replay.
type sink struct {
	mu      sync.Mutex
	events  []driver.Event
	answers sync.Map // payload → error
}

func (s *sink) Publish(_ context.Context, events []driver.Event) []error {
	s.mu.Lock()
	defer s.mu.Unlock()
	errs, failed := make([]error, len(events)), map[string]bool{}
	for i, e := range events {
		switch answer, refused := s.answers.Load(string(e.Payload)); {
		case failed[e.Key]:
			errs[i] = errclass.ErrHeld
		case refused:
			errs[i], failed[e.Key] = answer.(error), true
		case !slices.ContainsFunc(s.events, func(o driver.Event) bool { return o.DedupID == e.DedupID }):
			s.events = append(s.events, driver.Event{DedupID: e.DedupID, Key: e.Key, Payload: slices.Clone(e.Payload)})
		}
	}
	return errs
}

func (*sink) Close(context.Context) error       { return nil }
func (*sink) Destination(e driver.Event) string { return e.Destination }

func (s *sink) of(key string) (got []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, e := range s.events {
		if e.Key == key {
			got = append(got, string(e.Payload))
		}
	}
	return got
}

func (w *world) relay() (stop func()) { return w.relayWith("") }

func (w *world) relayWith(claim string) (stop func()) {
	r := ok(relay.New(spec.Config{
		Databases: []spec.Database{{Name: "shop", Store: w.newStore(), Claim: claim, PollInterval: 100 * time.Millisecond, SweepInterval: 200 * time.Millisecond}},
		Brokers:   map[string]driver.Broker{"default": &w.sink},
		Routes:    []spec.Route{{}},
	}))(w)
	ctx, cancel := context.WithCancel(w.t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.Run(ctx); err != nil {
			w.t.Error(err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return stop
}

func (w *world) await(want string, get func() any) {
	w.t.Helper()
	for end := time.Now().Add(4 * time.Minute); fmt.Sprint(get()) != want; <-time.After(100 * time.Millisecond) {
		if time.Now().After(end) {
			w.equal("in the end", get(), want)
		}
	}
}

func (w *world) awaitPending(want string) {
	w.t.Helper()
	w.await(want, func() any { return w.list(operate.Pending, all) })
}

func TestS18_ABlockedKeyIsListedAndFlowsAfterRetryOrSkip(t *testing.T) {
	on(t, allTables, func(w *world) {
		for _, poison := range []string{"a1", "b1"} {
			w.sink.answers.Store(poison, errclass.Permanent(errors.New("too large")))
		}
		w.write("orders", "a1 b1 a2 b2 a3 b3 c1")
		w.relay()
		w.await("[a1 b1]", func() any { return w.list(operate.Held, operate.Filter{Cause: "too large"}) })
		w.await("[a1 a2 a3 b1 b2 b3]", func() any { return w.list(operate.Held, all) })
		o := inspect.Outbox{Backend: w.Backend}
		reasons := ok(o.Why(w.t.Context(), w.find(fmt.Sprint(w.row(3)))[0], nil))(w)
		w.equal("reasons", reasons[0].Code+" "+reasons[1].Code, "head_blocked lane_owned")
		w.await("true", func() any { return ok(w.Backend.Monitor().Beat(w.t.Context(), reasons[1].Relay))(w) > 0 })
		w.do(operate.Skip, operate.Filter{Key: "a"}, 1)
		w.awaitPending("[b1 b2 b3]")
		w.equal("dead", w.list(operate.Dead, operate.Filter{Cause: operate.SkippedClass}), "[a1]")
		w.sink.answers.Clear()
		w.do(operate.Retry, operate.Filter{Key: "b"}, 1)
		w.do(operate.RetryDead, all, 1)
		w.awaitPending("[]")
		w.equal("skipped", w.sink.of("a"), "[a2 a3 a1]")
		w.equal("retried", w.sink.of("b"), "[b1 b2 b3]")
	})
}

func TestReplay_OperatorsAtOnceBesideARelaySendEachEventOnceAndInOrder(t *testing.T) {
	on(t, allTables, func(w *world) {
		w.write("orders", "a1 b1 a2 a3 b2 a4 b3 a5")
		w.deliver()
		var plans []*operate.Plan
		for range 3 {
			plans = append(plans, ok(w.Plan(w.t.Context(), operate.Replay, all))(w))
		}
		w.relay()
		started := make(chan int64, len(plans))
		var operators sync.WaitGroup
		for _, p := range plans {
			operators.Go(func() {
				if op, err := w.Start(w.t.Context(), p, ann); err == nil {
					started <- op.ID
				} else if !errors.Is(err, operate.ErrOverlap) {
					w.t.Error(err)
				}
			})
		}
		operators.Wait()
		w.equal("operations", len(started), "1")
		id := <-started
		for range 2 { // and two processes on that one
			operators.Go(func() {
				if op, err := w.Run(w.t.Context(), id, ann, operate.Pace{Rate: 20}); err != nil || op.Done != 8 || op.Missed != 0 {
					w.t.Errorf("%s, %v", op.Account(), err)
				}
			})
		}
		operators.Wait()
		w.awaitPending("[]")
		w.equal("sent", append(w.sink.of("a"), w.sink.of("b")...), "[a1 a2 a3 a4 a5 b1 b2 b3]")
	})
}

func TestPause_HoldsUntilResumeAlsoARelaysOwn(t *testing.T) {
	on(t, backends, func(w *world) {
		orders := operate.Target{Kind: "topic", Name: "orders"}
		w.equal("paused", ok(w.Pause(w.t.Context(), orders, ann))(w), "true")
		w.equal("paused again", ok(w.Pause(w.t.Context(), orders, bob))(w), "false")
		w.sink.answers.Store("h1", errclass.Paused(errors.New("410 Gone")))
		w.write("orders", "a1")
		w.write("hooks", "h1")
		stop := w.relay()
		w.await("2", func() any { return len(ok(inspect.Outbox{Backend: w.Backend}.Paused(w.t.Context()))(w)) })
		w.write("bills", "b1")
		w.awaitPending("[a1 h1]")
		w.sink.answers.Clear()
		w.equal("resumed", ok(w.Resume(w.t.Context(), operate.Target{Kind: "destination", Name: "default/hooks"}, bob))(w), "true")
		w.awaitPending("[a1]")
		w.equal("resumed", ok(w.Resume(w.t.Context(), orders, bob))(w), "true")
		w.equal("resumed again", ok(w.Resume(w.t.Context(), orders, bob))(w), "false")
		w.awaitPending("[]")
		stop()
		w.equal("audit", w.audit(), `[ann pause topic "orders" bob resume destination "default/hooks" bob resume topic "orders"]`)
		if w.role != "" {
			if e := ok(w.Audit(w.t.Context(), 2, 1))(w)[0]; !strings.HasPrefix(e.User, w.role) || e.Reason != ann.Reason {
				w.t.Errorf("%+v", e)
			}
			if _, err := w.DB.ExecContext(w.t.Context(), "DELETE FROM outbox_audit"); err == nil {
				w.t.Error("an operator can empty the audit")
			}
		}
	})
}

func (w *world) audit() (lines []string) {
	for _, e := range slices.Backward(ok(w.Audit(w.t.Context(), 0, 100))(w)) {
		lines = append(lines, e.By+" "+e.Action+" "+e.Detail)
	}
	return lines
}

func TestUpgrade_ARelayRunsOnTheNextSchema(t *testing.T) {
	on(t, ownTables, func(w *world) {
		stop := w.relay()
		w.write("orders", "a1 a2")
		w.awaitPending("[]")
		w.exec(fmt.Sprint("ALTER TABLE outbox ADD COLUMN newer integer; ALTER TABLE outbox_delivered ADD COLUMN newer integer; UPDATE outbox_version SET version = ", outbox.SchemaVersion+1))
		w.relay()
		w.write("orders", "a3")
		w.awaitPending("[]")
		stop()
		w.write("orders", "a4")
		w.awaitPending("[]")
		w.equal("sent", w.sink.of("a"), "[a1 a2 a3 a4]")
		w.equal("kept", w.list(operate.Delivered, all), "[a1 a2 a3 a4]")
	})
}

func TestWhy_S18_NamesTheHeadInOurTablesAndInAdoptedOnes(t *testing.T) {
	on(t, "memory mongodb sqlite postgres-adopted mariadb-adopted sqlite-adopted", func(w *world) {
		ctx, o := w.t.Context(), inspect.Outbox{Backend: w.Backend}
		w.write("orders", "a1 a2 a3 a4 b1")
		rows := w.fetch()
		w.settle(storeapi.Settlement{
			Delivered: []storeapi.Ref{rows[0].Ref},
			Dead:      []storeapi.Death{{Ref: rows[1].Ref, Class: "permanent"}},
			Marks:     []storeapi.Mark{{Ref: rows[2].Ref, Held: storeapi.HeldBlocked, Error: "too large"}},
		})
		ok(w.open().Join(ctx, driver.Member{Fence: driver.Fence{Instance: "one"}}))(w)
		for i, want := range []string{"delivered", "dead letter", "it blocks the key", "before it blocks the key", "owned by no relay"} {
			found := ok(o.Find(ctx, fmt.Sprint(w.row(i+1))))(w)
			w.equal("found", len(found), "1")
			if reasons := fmt.Sprint(ok(o.Why(ctx, found[0], nil))(w)); !strings.Contains(reasons, want) {
				w.t.Errorf("row %d: %s, want %s", i+1, reasons, want)
			}
		}
		backlogs := ok(o.Finder().Backlogs(ctx, "", "a"))(w)
		w.equal("topics", len(backlogs), "1")
		b := backlogs[0]
		w.equal("topic, pending and dead", []any{b.StoredTopic, b.Pending, b.Dead}, "[orders 2 1]")
		w.equal("head", b.Head.ID, fmt.Sprint(w.row(3)))
		w.equal("in another topic", len(ok(o.Finder().Backlogs(ctx, "order", "a"))(w)), "0")
		if w.mapping != nil {
			w.exec("UPDATE outbox_hold SET held = 'sent'")
			for row, want := range map[string]string{"3": "unmarked", "4": "lane_free"} {
				w.equal("with a row that refuses its mark", ok(o.Why(ctx, ok(o.Find(ctx, row))(w)[0], nil))(w)[0].Code, want)
			}
		}
	})
}
