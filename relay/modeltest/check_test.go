package modeltest

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"
)

// The checks draw a history, run it in virtual time and hold the outcome against
// the model. A failure is shrunk; rerun one with -rapid.failfile or -rapid.seed.

func TestModel_RelaysShareTheLanes(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) { drawShared(rt).must(t, rt) })
}

func drawShared(rt *rapid.T) history {
	h := drawHistory(rt, writing, joining, failing, breaking)
	h.leases = true
	return h
}

func TestModel_NoDuplicateWithoutAFault(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) { drawFaultless(rt).must(t, rt) })
}

func drawFaultless(rt *rapid.T) history {
	h := drawHistory(rt, writing, joining, failing)
	h.leases = true
	return h
}

// Order does not rest on leases: three relays that own everything at once, crash
// and lose acknowledgements send duplicates, and keep the order.
func TestModel_OrderDoesNotRestOnLeases(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) { drawLeaseless(rt).must(t, rt) })
}

func drawLeaseless(rt *rapid.T) history {
	h := drawHistory(rt, writing, failing, []string{"restart", "losses", "pause"})
	h.relays = 3
	h.steps = append([]step{{op: "losses", lasts: time.Second}}, h.steps...) // duplicates are expected
	return h
}

// A lock is no fault, so it causes no duplicate, also while relays join.
func TestModel_LockedRowsKeepTheGuarantees(t *testing.T) {
	t.Parallel()
	locking := []string{"lock", "lock", "lock", "lock"}
	rapid.Check(t, func(rt *rapid.T) {
		var h history
		if rapid.Bool().Draw(rt, "faultless") {
			h = drawHistory(rt, writing, locking, []string{"start"}, failing)
			h.leases = true
		} else {
			h = drawHistory(rt, writing, locking, joining, failing, breaking)
			h.leases = true
			h.steps = append([]step{{op: "losses", lasts: time.Second}}, h.steps...) // duplicates are expected
		}
		if rapid.IntRange(0, 2).Draw(rt, "branches") == 0 {
			h.branches, h.maxAttempts, h.resolves = rapid.Uint64Min(1).Draw(rt, "routes"), 0, false
		}
		h.locks, h.tails, h.perEvent = true, rapid.Bool().Draw(rt, "tails"), min(h.perEvent, 50*time.Millisecond)
		h.steps = withTrickle(rt, h.steps)
		h.must(t, rt)
	})
}

var (
	shrinks = flag.Bool("shrink", true, "leave out the steps that a failing history does not need")
	shrunk  sync.Map // the names of the tests that have done so
)

func (h history) must(t *testing.T, rt *rapid.T) {
	breaches := h.play(t)
	if len(breaches) == 0 {
		return
	}
	// rapid plays a failing history several times, and one shrinking is enough.
	if _, again := shrunk.LoadOrStore(t.Name(), true); *shrinks && !again {
		fmt.Printf("%v%s\n", h, strings.Join(breaches, "\n")) // now, because shrinking can outlast the test's timeout
		small, why := h.shrink(t, kindOf(breaches[0]))
		fmt.Printf("shrunk from %d steps to:\n%v%s\n", len(h.steps), small, cmp.Or(strings.Join(why, "\n"), "(does not fail again)"))
	}
	rt.Fatalf("%s\n%v", strings.Join(breaches, "\n"), h)
}

// play runs the history in virtual time. A loop that does not wait never lets
// that time pass, so a run that takes this long by the real clock is one.
func (h history) play(t *testing.T) (breaches []string) {
	watchdog := time.AfterFunc(10*time.Minute, func() { panic("a relay spins: " + h.String()) })
	defer watchdog.Stop()
	synctest.Test(t, func(t *testing.T) { breaches = h.run(t) })
	return breaches
}

// kindOf returns the rule that a breach names before its colon, such as "lost".
func kindOf(breach string) string {
	kind, _, _ := strings.Cut(breach, ":")
	return kind
}

// shrink leaves out steps as long as the rest has a breach of the same kind. Any other breach may
// come from the shrinking itself, such as a duplicate without the step that allows it.
//
// It tries each rest a few times, since goroutines run in another order each time; rapid's own
// shrinking takes a failure that does not repeat at once as flaky and gives up.
func (h history) shrink(t *testing.T, kind string) (history, []string) {
	sameKind := func(breach string) bool { return kindOf(breach) == kind }
	fails := func(h history) []string {
		for range 5 {
			if why := h.play(t); slices.ContainsFunc(why, sameKind) {
				return why
			}
		}
		return nil
	}
	why := fails(h)
	for n := len(h.steps) / 2; n > 0; n /= 2 {
		for i := 0; i+n <= len(h.steps); {
			less := h
			less.steps = slices.Delete(slices.Clone(h.steps), i, i+n)
			if w := fails(less); len(w) > 0 {
				h, why = less, w
			} else {
				i += n
			}
		}
	}
	return h, why
}

func (h history) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "relays %d, leases %v, policy %q, max attempts %d, batch %d, %v per call, %v per event, destination per topic %v, mixes %v, lag %v, resolves %v, tails %v, floors %v, branches %d, one active %v, competing claims %v, checkpoint %+v\n",
		h.relays, h.leases, h.policy, h.maxAttempts, h.batch, h.perCall, h.perEvent, h.perTopic, h.mixes, h.lag, h.resolves, h.tails, h.floors, h.branches, h.oneActive, h.competes, h.checkpoint)
	for _, s := range h.steps {
		fmt.Fprintf(&b, "  +%v %s %d %s/%s", s.wait, s.op, s.slot, s.topic, s.key)
		if s.op == "write" || s.op == "insert" {
			fmt.Fprintf(&b, ", %d events, %s %d times, in %v", s.count, cmp.Or(s.fate.kind, "refused"), s.fate.times, s.schedule)
		}
		fmt.Fprintf(&b, ", for %v, seed %d\n", s.lasts, s.seed)
	}
	return b.String()
}

// What can happen in a history. Writing comes up most.
var (
	writing  = []string{"write", "write", "write", "insert", "insert", "commit", "commit", "rollback"}
	failing  = []string{"outage", "errors", "hang up"}
	joining  = []string{"start", "stop"}
	breaking = []string{"crash", "restart", "pause", "losses", "failover"}
)

func drawHistory(rt *rapid.T, ops ...[]string) history {
	var all []string
	for _, o := range ops {
		all = append(all, o...)
	}
	between := func(name string, lo, hi time.Duration) time.Duration {
		return time.Duration(rapid.Int64Range(int64(lo/time.Millisecond), int64(hi/time.Millisecond)).Draw(rt, name)) * time.Millisecond
	}
	h := history{
		relays:      rapid.IntRange(1, 3).Draw(rt, "relays"),
		policy:      rapid.SampledFrom([]string{"", "block", "dead_letter"}).Draw(rt, "policy"),
		maxAttempts: rapid.IntRange(0, 3).Draw(rt, "max_attempts"),
		batch:       rapid.SampledFrom([]int{1, 2, 5, 50, 4000}).Draw(rt, "batch"),
		perCall:     rapid.SampledFrom([]time.Duration{0, time.Millisecond, 300 * time.Millisecond}).Draw(rt, "per_call"),
		perEvent:    rapid.SampledFrom([]time.Duration{0, time.Millisecond, 700 * time.Millisecond}).Draw(rt, "per_event"),
		perTopic:    rapid.Bool().Draw(rt, "per_topic"),
		mixes:       rapid.Bool().Draw(rt, "mixes"),
		lag:         rapid.Bool().Draw(rt, "lag"),
		resolves:    rapid.Bool().Draw(rt, "resolves"),
	}
	for range rapid.IntRange(1, 60).Draw(rt, "steps") {
		s := step{
			op:    rapid.SampledFrom(all).Draw(rt, "op"),
			slot:  rapid.IntRange(0, 2).Draw(rt, "slot"),
			topic: rapid.SampledFrom([]string{"a", "b"}).Draw(rt, "topic"),
		}
		if rapid.IntRange(0, 3).Draw(rt, "waits") == 0 {
			s.wait = between("wait", 1*time.Millisecond, 8*time.Second)
		}
		switch s.op {
		case "write", "insert":
			s.key = rapid.SampledFrom([]string{"k", "k", "l", "m", ""}).Draw(rt, "key")
			s.count = rapid.SampledFrom([]int{1, 1, 1, 2, 3, 20}).Draw(rt, "count")
			s.fate.kind = rapid.SampledFrom([]string{"", "", "", "", "rejected", "permanent", "unknown", "unavailable", "left out"}).Draw(rt, "fate")
			if s.fate.kind != "" {
				s.fate.times = rapid.IntRange(1, 4).Draw(rt, "times")
			}
			if rapid.IntRange(0, 5).Draw(rt, "scheduled") == 0 {
				s.schedule = between("schedule", 1*time.Millisecond, 20*time.Second)
			}
		case "outage", "pause", "errors", "losses", "rotate login", "lock", "full disk":
			s.lasts = between("lasts", 100*time.Millisecond, 40*time.Second)
			s.seed = rapid.Uint64().Draw(rt, "seed")
		case "failover", "promotion", "edit routes", "revert routes", "roll", "retire", "roll back":
			s.seed = rapid.Uint64().Draw(rt, "seed")
		}
		h.steps = append(h.steps, s)
	}
	return h
}

// tailing is what can happen between a log and its table.
var tailing = []string{"log", "log", "overflow", "poll", "tail", "tail"}

// The three checks of check_test.go, with relays that tail.
func TestModel_TailingKeepsTheGuarantees(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(rt *rapid.T) {
		var h history
		switch rapid.SampledFrom([]string{"faultless", "faults", "leaseless"}).Draw(rt, "kind") {
		case "faultless":
			h = drawHistory(rt, writing, writing, tailing, joining, failing)
			h.leases = true
		case "faults":
			h = drawHistory(rt, writing, writing, tailing, joining, failing, breaking)
			h.leases = true
		case "leaseless":
			h = drawHistory(rt, writing, writing, tailing, failing, []string{"restart", "losses", "pause"})
			h.relays = 3
			h.steps = append([]step{{op: "losses", lasts: time.Second}}, h.steps...)
		}
		h.tails, h.steps = true, withTrickle(rt, h.steps)
		h.steps[0].wait += rapid.SampledFrom([]time.Duration{5 * time.Second, 0}).Draw(rt, "head_start")
		h.must(t, rt)
	})
}

// withTrickle follows each step by a plain event of its key, about as much later as a read
// or a call takes: the one that would overtake.
func withTrickle(rt *rapid.T, steps []step) (out []step) {
	for _, s := range steps {
		wait := rapid.SampledFrom([]time.Duration{150, 400, 1, 0, 1000}).Draw(rt, "trickle") * time.Millisecond
		out = append(out, s, step{wait: wait, op: "write", topic: cmp.Or(s.topic, "a"), key: cmp.Or(s.key, "k")})
	}
	return out
}
