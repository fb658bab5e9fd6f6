package scenariotest

import (
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// tryRetire does what "postrider retire" does.
func (w *world) tryRetire(r operate.Retirement) (done []operate.Retired, err error) {
	if r.Stances == nil {
		r.Stances, err = inspect.Outbox{Backend: w.db.OperatorBackend(), Lease: defaultLease}.Stances(w.t.Context())
		testutil.Must(w.t, err)
	}
	return operate.New(w.db.OperatorBackend(), false).Retire(w.t.Context(), r, operate.Actor{Name: "test"})
}

func (w *world) retireByCommand(r operate.Retirement) {
	w.t.Helper()
	_, err := w.tryRetire(r)
	testutil.Must(w.t, err)
}

func besideARelayThatHasIt(_, _ string) []operate.Stance {
	return []operate.Stance{{Has: true}}
}

var ofB = operate.Retirement{Branches: []string{"b"}}

func TestRetire_APermissionTakesNothingAndEnds(t *testing.T) {
	t.Parallel()
	for _, ending := range []string{"an hour", "an hour without a relay", "an undo"} {
		t.Run(ending, func(t *testing.T) {
			inBubble(t, func(t *testing.T) {
				w := newWorld(t, memory.ServerConfig{})
				deployed := w.node(nil, toAAndB)
				w.putTypes("1")
				w.drained(time.Second)
				old := w.node(nil, onlyToA)
				time.Sleep(handover)
				w.retireByCommand(ofB)
				w.until(3*defaultLease, "readiness", old.ready)
				old.stop()
				// The printed commands are pasted late, when no relay lacks the branch.
				w.retireByCommand(operate.Retirement{Topic: "orders", Branches: []string{"b"}, OnlyPermits: true})
				w.retireByCommand(operate.Retirement{OnlyPermits: true})
				w.putTypes("2")
				w.drained(time.Second)

				switch ending {
				case "an hour":
					old = w.node(nil, onlyToA)
					time.Sleep(59 * time.Minute)
					w.until(time.Second, "readiness", old.ready)
					time.Sleep(time.Minute)
					old.wantUnready("postrider retire")
					old.stop()
					deployed.stop()
				case "an hour without a relay":
					deployed.stop()
					time.Sleep(time.Hour)
				case "an undo":
					deployed.stop()
					w.retireByCommand(operate.Retirement{Undo: true})
				}
				w.putTypes("3")
				w.drainWith(onlyToA) // an outdated file
				w.drainWith(toAAndB)
				w.wantAt("a", "1", "2", "3")
				w.wantAt("b", "1", "2", "3")
			})
		})
	}
}

// The branch's destination is down, so its copies keep the deployed relay busy.
func TestRetire_InARollbackOfManyTopicsSparesTheOthers(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		w.putTypes("1")
		w.deployToSilentTopics()
		deployed, down := w.node(nil, toAAndB), w.outageAt("b")
		w.put("silent."+keys(320)[300], "k", "waits")
		time.Sleep(time.Second)
		old := w.node(nil, routed(
			relay.Route{Topic: "orders", Branches: []relay.Branch{branchTo("a"), branchTo("b")}},
			relay.Route{Branches: []relay.Branch{branchTo("a")}},
		))
		time.Sleep(2 * time.Minute)
		w.retireByCommand(operate.Retirement{}) // all branches of all topics
		w.until(3*defaultLease, "readiness", old.ready)
		deployed.stop()
		down.Store(false)
		w.putTypes("2")
		time.Sleep(2 * handover)
		if !slices.Contains(w.at("a"), "2") || !slices.Contains(w.at("b"), "2") || !old.ready() {
			t.Error("the rollback has taken a branch that every relay has")
		}
	})
}

// A deploy has replaced b by c, which sends to the same place.
func TestRollback_ABranchThatReturnsOvertakesNoCopy(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w, c := newWorld(t, memory.ServerConfig{}), relay.Branch{Name: "c", Route: relay.Route{Destination: "b"}}
		down := w.outageAt("b")
		w.putTypes("1")
		w.drainWith(branched(branchTo("a"), retired("b"), c))
		down.Store(false)
		w.putTypes("2")
		w.drainWith(toAAndB)
		w.retireByCommand(operate.Retirement{Branches: []string{"c"}})
		w.drainWith(toAAndB)
		w.wantAt("b")
		b := branchTo("b")
		b.Formerly = []string{"c"}
		w.drainWith(branched(branchTo("a"), b))
		w.wantAt("b", "1", "2")
	})
}

// The fix has other conditions, so it stands by too, and is younger than the relay of the rollback.
func TestRetire_AFixForwardComesBeforeThePermittedRollback(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		w := newWorld(t, memory.ServerConfig{})
		deployed := w.node(nil, toAAndB)
		w.putTypes("b1")
		w.drained(time.Second)
		old := w.node(nil, onlyToA)
		time.Sleep(handover)
		w.retireByCommand(ofB)
		w.until(3*defaultLease, "readiness", old.ready)
		w.node(nil, withTypeAtB("b*"))
		time.Sleep(handover)
		deployed.stop()
		w.putTypes("b2")
		w.drained(2 * handover)
		w.wantAt("b", "b1", "b2")
	})
}
