package scenariotest

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

var onlyToA = branched(branchTo("a"))

// retireByCommand does what "postrider retire" does.
func (w *world) retireByCommand(r operate.Retirement) {
	w.t.Helper()
	_, err := operate.New(w.db.OperatorBackend(), false).Retire(w.t.Context(), r, operate.Actor{Name: "test"})
	testutil.Must(w.t, err)
}

func TestRollback_AMissingBranchDelaysOnlyItself(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, a, b := newWorld(t, memory.ServerConfig{}), branchTo("a"), branchTo("b")
		put := func(typ, region string) {
			w.db.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: "k"}, Type: typ, Headers: map[string]string{"region": region}, Payload: []byte(typ + " " + region)})
		}
		a.Type = "order.*"
		put("order.first", "us")
		w.drainWith(branched(a, b))
		b.Type, b.WhenHeaders = "*.paid", map[string]string{"region": "eu*"}
		w.drainWith(branched(a, b)) // the last conditions count, although no event has met them

		put("order.paid", "eu")
		if m := w.preview(relay.PreviewOptions{}, branched(a)); len(m) != 2 || m[0].Outcome != relay.OutcomeSend || m[1].Outcome != relay.OutcomeNoRoute {
			t.Errorf("a dry run shows %+v", m)
		}
		if report := w.drainWith(branched(a)); report.Delivered != 1 || len(report.Left) != 1 || !strings.Contains(report.Left[0].Why, "postrider retire") {
			t.Errorf("%+v", report)
		}
		old := w.node(nil, branched(a))
		put("order.paid", "us")
		put("bill.paid", "eu") // only the missing branch takes it
		put("order.sent", "eu")
		time.Sleep(time.Second)
		w.wantAt("a", "order.first us", "order.paid eu", "order.paid us", "order.sent eu")
		old.neverReady(defaultLease)
		old.wantUnready(`"postrider retire --topic orders --branch b"`)
		if waits := old.status().BranchWaits; len(waits) != 1 || waits[0].HoldsTopic {
			t.Errorf("%+v", waits)
		}

		w.node(nil, branched(a, b))
		w.drained(2 * handover)
		w.wantAt("b", "order.first us", "order.paid eu", "bill.paid eu")
		old.wantUnfit(`no route has the branch "b"`)
	})
}

func TestRollback_WithoutStoredConditionsTheTopicWaits(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.db = memory.New(memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if strings.HasSuffix(method, "Conditions") {
				return errors.New("no such table")
			}
			return nil
		}})
		w.put("orders", "k", "1")
		w.drainWith(toAAndB)
		w.put("orders", "k", "2")
		if report := w.drainWith(onlyToA); w.has("2") || len(report.Left) != 1 || !strings.Contains(report.Left[0].Why, "the topic's events wait") {
			t.Errorf("%+v", report)
		}
		w.drainWith(toAAndB)
		w.wantAt("b", "1", "2")
	})
}

func TestRollback_ACommandEndsTheBranch(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		before  func(*relay.Config)
		ends    []string
		rolling bool
	}{
		"restart":        {onlyToA, []string{"b"}, false},
		"rolling":        {onlyToA, []string{"b"}, true},
		"plain":          {routed(relay.Route{Destination: "a"}), nil, false},
		"plain, rolling": {routed(relay.Route{Destination: "a"}), nil, true},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				deployed := w.node(nil, toAAndB)
				w.put("orders", "k", "1")
				time.Sleep(time.Second)
				if !test.rolling {
					deployed.stop()
				}
				old := w.node(nil, test.before)
				time.Sleep(time.Millisecond)
				old.neverReady(defaultLease)
				w.retireByCommand(operate.Retirement{Branches: test.ends, Overrule: func(_, _ string) bool { return test.rolling }})
				w.put("orders", "k", "2")
				w.until(3*defaultLease, "readiness", old.ready)
				if test.rolling {
					deployed.stop()
				}
				time.Sleep(2 * handover)
				w.empty()
				old.stop()
				w.put("orders", "k", "3")
				w.drainWith(toAAndB)
				w.wantAt("a", "1", "2", "3")
				w.wantAt("b", "1", "3")
			})
		})
	}
}

func TestRollback_ARetirementOutlastsARestartUntilItIsUndone(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.put("orders", "k", "1")
		w.drainWith(toAAndB)
		w.retireByCommand(operate.Retirement{Branches: []string{"b"}, Overrule: func(_, _ string) bool { return true }})
		w.put("orders", "k", "2")
		w.node(nil, toAAndB)
		w.drained(time.Second)
		w.retireByCommand(operate.Retirement{Branches: []string{"b"}, Undo: true})
		w.put("orders", "k", "3")
		w.drained(2 * time.Second)
		w.wantAt("a", "1", "2", "3")
		w.wantAt("b", "1", "3")
	})
}
