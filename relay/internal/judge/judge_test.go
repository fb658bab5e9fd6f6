package judge

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/text/instant"
)

// bench sends one event at a time to a judge. Events of the other keys have negative ids.
type bench struct {
	Judge[int]
	now    time.Time
	calls  uint64
	others int
	rows   map[int]int // the failures that each event's row shows
}

func newBench() *bench { return &bench{now: time.Unix(6000, 0), rows: map[int]int{}} }

func (b *bench) call() Call {
	b.calls, b.now = b.calls+1, b.now.Add(time.Millisecond)
	return Call{Began: b.calls - 1, Ended: b.calls, Now: b.now, Events: 1}
}

func (b *bench) try(id int, kind Kind) (v Verdict) {
	if b.State() == Open {
		b.now = instant.Later(b.now, b.Until())
		b.BeginProbes()
	}
	r, c := Result[int]{ID: id, Kind: kind, Err: errors.New("failed"), Failures: b.rows[id]}, b.call()
	if b.Observe(&r, c); kind >= Failed {
		if v = b.Decide(&r, c, true); v.Fault != Outage {
			b.rows[id] = v.Failures
		}
	}
	return v
}

// play sends other events that pass (+), fail (-), or pass in a call that began long ago (e).
// A dot is a pause of three seconds.
func (b *bench) play(controls string) {
	for _, c := range controls {
		switch b.others--; c {
		case '+':
			b.try(b.others, Accepted)
		case '-':
			b.try(b.others, Failed)
		case 'e':
			early := b.call()
			early.Began = 0
			b.Observe(&Result[int]{ID: b.others}, early)
		case '.':
			b.now = b.now.Add(3 * time.Second)
		}
	}
}

// round returns the score after a round of an event that had the given score.
func round(score int, controls string) (after int, counts bool) {
	b := newBench()
	for range 2 {
		b.play("+")
		b.try(1, Ambiguous)
	}
	b.records[1].score = score
	b.play(controls)
	b.Admit(1, b.now)
	v := b.try(1, Ambiguous)
	return b.records[1].score, v.Fault == Proven
}

const crashAndRecovery = "---++++++++++.+"

func TestScore_OfEachKindOfRound(t *testing.T) {
	t.Parallel()
	for controls, points := range map[string]int{
		"+": 1, "+++++-++++": 1, "": 0, "e": 0, "++++++++++-": -3, "+-+-+": -3,
		crashAndRecovery:        3,
		crashAndRecovery + ".":  0,  // the destination may have gone down by itself since
		"e-++++++++.+":          -3, // too few have passed
		"-+" + crashAndRecovery: -3,
	} {
		if score, counts := round(provenScore, controls); score != provenScore+points || counts != (points > 0) {
			t.Errorf("controls %q: the score is %d, and counts is %v; want %+d points", controls, score, counts, points)
		}
	}
}

// This computes the probability for the worst case: a round whose first control passes has no
// other, and each recovery leads to a full crash test.
func TestScore_RandomFailuresAlmostNeverCount(t *testing.T) {
	t.Parallel()
	type step struct {
		score  int
		counts bool
	}
	var steps [provenScore][3]step
	for score := range steps {
		for i, controls := range []string{"+", crashAndRecovery, "-"} {
			steps[score][i].score, steps[score][i].counts = round(score, controls)
		}
	}
	for percent := 1; percent <= 99; percent++ {
		p, counted := float64(percent)/100, 0.0
		recovers := p * math.Pow(1-p, recoveryRun-1)
		chances := [provenScore]float64{p} // of each score, for an event that still fails
		for n := 0.0; math.Pow(p, n) > 1e-15; n++ {
			var next [provenScore]float64
			for score, chance := range chances {
				for i, controls := range []float64{1 - p, recovers, p - recovers} {
					if s := steps[score][i]; s.counts {
						counted += chance * controls * p
					} else {
						next[s.score] += chance * controls * p
					}
				}
			}
			chances = next
		}
		if counted > 1e-11 || percent == 50 && counted == 0 {
			t.Errorf("at a failure rate of %d%%, an attempt counts with a probability of %g", percent, counted)
		}
	}
}

func TestScore_RetriesAreNoControls(t *testing.T) {
	t.Parallel()
	b := newBench()
	for id := 2; id < 100; id++ {
		b.rows[id] = 1
		b.try(id, Accepted)
		b.try(1, Ambiguous)
	}
	if score := b.records[1].score; score != 0 {
		t.Errorf("the score is %d", score)
	}
}

func TestScore_EventsBeyondTheRecordsGetTheirTurn(t *testing.T) {
	t.Parallel()
	b, left := newBench(), make([]int, 10*maxRecords)
	for i := range left {
		left[i], b.rows[i] = i, 1
	}
	for rounds := 0; len(left) > 0; rounds++ {
		b.play("+")
		still := left[:0]
		for i, id := range left { // most of those that wait are tried only once, which saves time
			if (rounds == 0 || i < maxRecords+10) && b.try(id, Ambiguous).Fault == Proven {
				b.Forget(id)
			} else {
				still = append(still, id)
			}
		}
		if left = still; len(b.records) > maxRecords || rounds > 10*(provenScore+2) || b.State() != Closed {
			t.Fatalf("round %d: %d events are left, with %d records, in state %d", rounds, len(left), len(b.records), b.State())
		}
	}
}

func TestRecords_LeaveRoomForScoresAndExpire(t *testing.T) {
	t.Parallel()
	b := newBench()
	b.play(strings.Repeat("+-", 10*maxRecords))
	if b.try(1, Ambiguous); b.records[1] == nil {
		t.Error("failures that cannot score have taken all records")
	}
	b.Expect(1, b.now.Add(time.Hour))
	if b.Idle(b.now.Add(time.Hour)) || len(b.records) != 1 || !b.Idle(b.now.Add(2*time.Hour)) {
		t.Errorf("%d records of events that have left", len(b.records))
	}
}

func TestCircuit_OpensAtARunOrInSilence(t *testing.T) {
	t.Parallel()
	almost := "+" + strings.Repeat("-", outageRun-1)
	for events, want := range map[string]State{
		"+-": Closed, strings.Repeat(almost, 100): Closed, almost + "-": Open, "-": Open, "+.-": Open,
		"-e": Open, "----": HalfOpen, "-----": Open, "---+": Closed,
	} {
		b := newBench()
		if b.play(events); b.State() != want {
			t.Errorf("%.20s: state %d, want %d", events, b.State(), want)
		}
	}
}

func TestAdmit_ASuspectDoesNotWaitForEventsThatNeverCome(t *testing.T) {
	t.Parallel()
	b := newBench()
	for range 2 {
		b.play("+")
		b.try(1, Ambiguous)
	}
	b.play("-+")
	ok, deadline := b.Admit(1, b.now)
	if later, _ := b.Admit(1, deadline); ok || !later || deadline.Sub(b.now) > 3*time.Second {
		t.Errorf("admitted at once: %v; after %v: %v", ok, deadline.Sub(b.now), later)
	}
}

func TestSummary_CountsEventsAndNotTheirTries(t *testing.T) {
	t.Parallel()
	b := newBench()
	for range 30 { // this reaches into a second period
		b.play(".+++")
		b.try(1, Ambiguous)
		b.try(2, Failed)
	}
	if s, ok := b.Summary(b.now); !ok || s.Events != 92 || s.Failed != 2 || s.AtFault != 1 {
		t.Errorf("%+v, %v", s, ok)
	}
	b.Forget(1)
	if s, _ := b.Summary(b.now); s.AtFault != 1 {
		t.Errorf("after the last attempt: %+v", s)
	}
	b.try(2, Accepted)
	if s, ok := b.Summary(b.now); ok {
		t.Errorf("after all have passed: %+v", s)
	}
}

func TestSummary_SuspectsAnEventOnlyAfterRepeatedTests(t *testing.T) {
	t.Parallel()
	for controls, want := range map[string]int{crashAndRecovery: 1, "-+++": 0} {
		b := newBench()
		for range 6 {
			b.play(controls)
			b.Admit(1, b.now)
			b.try(1, Ambiguous)
		}
		b.play(controls)
		if s, ok := b.Summary(b.now); !ok || s.Crashing != want {
			t.Errorf("controls %q: %+v, %v", controls, s, ok)
		}
	}
}

func TestStanding_EveryFailedEventGetsATurnAsAProbe(t *testing.T) {
	t.Parallel()
	b := newBench()
	for range 2 {
		b.play("+")
		b.try(1, Failed)
	}
	b.play(".")
	for b.try(2, Failed); b.Standing(1).Rank > b.Standing(2).Rank; b.try(2, Failed) {
		if b.Pauses() > fairRound {
			t.Fatal("the event that began the outage is the only probe")
		}
	}
	if b.Pauses() < 2 {
		t.Error("an event that keeps failing was the first probe")
	}
}

func TestAdmit_ASlowSuspectWaitsLongOnlyWhileOthersPass(t *testing.T) {
	t.Parallel()
	b := newBench()
	for range 2 {
		b.play("+")
		b.try(1, Ambiguous)
	}
	b.play("-+")
	b.records[1].crash.crashes, b.records[1].crash.took = 10, 10*time.Second
	_, deadline := b.Admit(1, b.now)
	if ok, _ := b.Admit(1, deadline); !ok || deadline.Sub(b.now) > longestHunt {
		t.Errorf("admitted after %v: %v", deadline.Sub(b.now), ok)
	}
}

func TestDecide_ADoubtedRefusalKeepsPausesShort(t *testing.T) {
	b := newBench()
	for range 10 * ProbesPerRound {
		if b.State() == Open {
			b.now = b.Until()
			b.BeginProbes()
		}
		r, c := Result[int]{ID: 1, Kind: Failed, Err: errors.New("refused"), Doubted: true}, b.call()
		b.Observe(&r, c)
		b.Decide(&r, c, true)
	}
	if pause := b.Until().Sub(b.now); b.Pauses() < 8 || pause > mixedPause {
		t.Errorf("pause %d lasts %v, want at most %v", b.Pauses(), pause, mixedPause)
	}
}

// The retries that fail in one outage must not make the next look like events that keep failing.
func TestCircuit_OneOutageAfterAnotherOpensItAsSoon(t *testing.T) {
	t.Parallel()
	b := newBench()
	b.play("+")
	b.rows[1] = 1
	for range outageRun { // the destination is overloaded, so that retries pass
		b.try(1, Accepted)
	}
	for outage := range 10 {
		run := 0
		for ; b.State() == Closed && run <= outageRun; run++ {
			b.rows[run] = 1
			b.try(run, Failed)
		}
		if run != outageRun {
			t.Fatalf("outage %d: the circuit is in state %d after %d failures", outage, b.State(), run)
		}
		for b.Pauses() <= falseAlarm {
			b.play("-")
		}
		b.play("+")
	}
}

func TestCircuit_AProbeThatPassesIsNoRetryThatPasses(t *testing.T) {
	t.Parallel()
	b := newBench()
	b.play("+")
	for id := 1; !b.FailuresLast(); id++ {
		b.rows[id] = 1
		b.try(id, Failed)
	}
	b.play(".-")
	if b.try(b.others, Accepted); b.State() != Closed || !b.FailuresLast() {
		t.Errorf("the circuit is in state %d, and FailuresLast is %v", b.State(), b.FailuresLast())
	}
}

func TestCircuit_RetriesStillFailOnlyOnceOneHasFailedSinceTheOutage(t *testing.T) {
	t.Parallel()
	b := newBench()
	b.play("+")
	for id := 1; !b.FailuresLast(); id++ {
		b.rows[id] = 1
		b.try(id, Failed)
	}
	before := b.RetriesStillFail()
	b.play(".-+")
	after := b.RetriesStillFail()
	if b.try(1, Failed); !before || after || !b.RetriesStillFail() {
		t.Errorf("it is %v before the outage, %v after it, and %v after the next retry", before, after, b.RetriesStillFail())
	}
}
