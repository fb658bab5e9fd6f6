package cadence

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/pace"
)

var start = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// reader follows the rule as a relay does, against an outbox whose rate of rows changes at random.
type reader struct {
	random *rand.Rand
	pacer  Pacer
	budget Budget
	relays int
	cost   time.Duration // of one read

	now, last time.Time
	rate      float64
}

func newReader(seed uint64) *reader {
	random := rand.New(rand.NewPCG(seed, 0))
	r := &reader{
		random: random, now: start, last: start, relays: 1 + random.IntN(4),
		pacer: Pacer{
			Linger: oneOf(random, 0, time.Millisecond, pace.Linger, 200*time.Millisecond, time.Minute),
			Poll:   oneOf(random, 100*time.Microsecond, 10*time.Millisecond, 500*time.Millisecond, 10*time.Second),
		},
		cost: oneOf(random, 50*time.Microsecond, time.Millisecond, 10*time.Millisecond, 300*time.Millisecond),
	}
	r.budget.SetNetwork(0)
	r.pacer.Saw(0, start, time.Time{})
	return r
}

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// read makes one read, and returns the wait from its end to the next. A notification may end the wait.
func (r *reader) read() time.Duration {
	if r.random.IntN(100) == 0 {
		r.rate = oneOf(r.random, 0, 5.0, 45, 60, 500, 30000)
	}
	sent, end := r.now, r.now.Add(r.cost)
	rows := int(r.rate*sent.Sub(r.last).Seconds() + r.random.Float64())
	r.budget.Charge(sent, r.cost, r.random.IntN(2) == 0, r.relays, end.Add(r.pacer.Poll))
	if rows > 0 {
		r.pacer.Saw(rows, end, r.budget.Next())
	}
	wait := r.pacer.Wait(sent, rows == 0 && r.random.IntN(2) == 0)
	if r.random.IntN(4) == 0 {
		wait = 0
	}
	wait = max(sent.Add(wait).Sub(end), r.budget.Next().Sub(end), 0)
	r.last, r.now = sent, end.Add(wait)
	return wait
}

func TestPacer_NoWaitExceedsThePollInterval(t *testing.T) {
	t.Parallel()
	for seed := range uint64(300) {
		r := newReader(seed)
		for range 1000 {
			if wait := r.read(); wait > r.pacer.Poll {
				t.Fatalf("seed %d: waited %v with a poll interval of %v", seed, wait, r.pacer.Poll)
			}
			if gather := r.pacer.Gather(r.now); gather > r.pacer.Poll {
				t.Fatalf("seed %d: rows gather for %v with a poll interval of %v", seed, gather, r.pacer.Poll)
			}
		}
	}
}

// A relay may spend at once what it has saved, and the first reads of each kind, which tell the cost.
func TestBudget_BoundsTheReadsOfAnyPeriod(t *testing.T) {
	t.Parallel()
	const learning, reads = 100, 200
	for seed := range uint64(300) {
		r := newReader(seed)
		each := min(8*r.cost*time.Duration(r.relays), r.pacer.Poll) // the poll interval comes first
		var began []time.Time
		for range 1000 {
			began = append(began, r.now)
			r.read()
		}
		for first := learning; first+reads < len(began); first++ {
			if took, least := began[first+reads].Sub(began[first]), reads*each-budgetSaved; took < least {
				t.Fatalf("seed %d: %d reads of %v within %v, want at least %v", seed, reads, r.cost, took, least)
			}
		}
	}
}

func TestPacer_WaitsAsLongAsTheOutboxHasBeenQuiet(t *testing.T) {
	t.Parallel()
	p, now := Pacer{Linger: pace.Linger, Poll: 3 * time.Millisecond}, start
	p.Saw(1, now, time.Time{})
	if wait := p.Wait(now, true); wait != p.Poll {
		t.Errorf("waited %v for a notification, want %v", wait, p.Poll)
	}
	for _, want := range []time.Duration{Shortest, Shortest, 2 * Shortest, 4 * Shortest, p.Poll, p.Poll} {
		if wait := p.Wait(now, false); wait != want {
			t.Fatalf("waited %v after %v, want %v", wait, now.Sub(start), want)
		}
		now = now.Add(want)
	}
}

func TestPacer_ReadsAtAFixedIntervalWhileRowsArriveSteadily(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, c := range []struct {
		linger time.Duration
		rate   int
		want   time.Duration
	}{
		{pace.Linger, 100, 5 * ms},
		{pace.Linger, 1000, 12500 * time.Microsecond},
		{pace.Linger, 20000, 25 * ms},
		{0, 100, 2 * ms},
		{0, 1000, 1500 * time.Microsecond},
		{0, 20000, 3 * ms},
	} {
		p := Pacer{Linger: c.linger, Poll: time.Second}
		p.Saw(c.rate, start, time.Time{})
		for _, quiet := range []time.Duration{0, pace.QuietTime - ms} {
			if wait := p.Wait(start.Add(quiet), false); wait != c.want {
				t.Errorf("linger %v, %d rows a second, quiet for %v: waited %v, want %v", c.linger, c.rate, quiet, wait, c.want)
			}
		}
		if p.Busy(start.Add(pace.QuietTime)) {
			t.Errorf("busy after %v without a row", pace.QuietTime)
		}
	}
}

func TestPacer_AWaitForTheBudgetIsNotQuiet(t *testing.T) {
	t.Parallel()
	p, nextLook := Pacer{Linger: pace.Linger, Poll: time.Second}, start.Add(3*pace.QuietTime)
	if p.Saw(pace.BusyRows, start, nextLook); !p.Busy(nextLook) {
		t.Error("quiet before the relay could look")
	}
}
