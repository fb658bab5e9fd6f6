package judge

import (
	"math/rand/v2"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/text/instant"
)

// Circuit is the circuit breaker of a destination.
//
//	          an outage                 pause over
//	Closed ────────────► Open ────────────────────────► HalfOpen
//	  ▲                   ▲     all probes failed           │
//	  │                   └─────────────────────────────────┤
//	  └─────────────────────────────────────────────────────┘
//	                       one event answered
//
// It opens when outageRun events fail in a row, or when one fails and none was answered for a
// second. It counts a run and not a rate, because a rate would also stop the keys that work. A
// Retry-After can open it sooner and for longer (limit.go).
//
// Many failing keys make runs too, and the retries tell them apart from an overload. While hardly any
// retry passes, retries do not count for a run. If the first probes fail too, the destination was down,
// and the retries of that run say nothing about their events. Otherwise each outage would make the
// next one harder to notice.
type Circuit struct {
	state  State
	pauses int // of this outage
	probes int // that have failed in this round
	cause  error
	since  time.Time
	until  time.Time
	asked  bool // the destination has asked for the current or last pause of this outage
	limits limits

	opened     uint64 // Call.Ended of the failure that last opened it
	lastAnswer Call   // with the highest Began of all answers
	run        int
	inRun      bool    // the last failure counted for the run
	futility   float64 // the moving share of retries that fail, less its initial value
	beforeRun  float64 // futility at the last answer
	relapsed   bool    // the last retry has failed, and no outage has ended since
}

// State is the state of a [Circuit].
type State int

// The states of a circuit.
const (
	Closed State = iota
	Open
	HalfOpen
)

const (
	// ProbesPerRound is how many events are tried after a pause.
	ProbesPerRound = 4
	// LongestRetryAfter caps the pause that a destination may ask for.
	LongestRetryAfter = errclass.LongestRetryAfter

	outageRun     = 16
	outageSilence = time.Second
	falseAlarm    = 2 // pauses

	// The share of failing retries begins high enough for fewer than outageRun of them to decide.
	initialFutility = 0.9
	lastingFutility = 0.93
	futilityWeight  = 1.0 / 24

	firstPause   = 100 * time.Millisecond
	longestPause = 15 * time.Second
)

// State returns the circuit's state.
func (b *Circuit) State() State { return b.state }

// Pauses returns how often the circuit has opened since it was last closed.
func (b *Circuit) Pauses() int { return b.pauses }

// Cause returns the last error of the outage, or nil if there is none.
func (b *Circuit) Cause() error { return b.cause }

// Since returns when the last outage began.
func (b *Circuit) Since() time.Time { return b.since }

// Until returns when the pause ends.
func (b *Circuit) Until() time.Time { return b.until }

// Asked reports whether the destination itself has asked for the current or last pause of the outage.
func (b *Circuit) Asked() bool { return b.asked }

// Reschedule changes when the pause ends.
func (b *Circuit) Reschedule(until time.Time) { b.until = until }

// BeginProbes makes an open circuit half-open.
func (b *Circuit) BeginProbes() { b.state, b.probes = HalfOpen, 0 }

// AwaitsFirstProbe reports whether no probe of this outage has failed yet.
func (b *Circuit) AwaitsFirstProbe() bool { return b.pauses == 1 && b.probes == 0 }

// pause returns the length of the current or last pause, without jitter and Retry-After.
func (b *Circuit) pause() time.Duration { return doubled(firstPause, b.pauses-1, longestPause) }

// PickProbe chooses among n events that have not failed, of which the oldest has the index 0. It
// prefers the youngest, because what cannot be sent grows old. It also tries others, because
// failing events are often written together.
func (b *Circuit) PickProbe(n int) int {
	switch b.probes % ProbesPerRound {
	case 1:
		return 0
	case 2:
		return rand.N(n)
	}
	return n - 1
}

// Reopen ends a round of probes without a result, as if at least that many rounds had failed before.
func (b *Circuit) Reopen(pauses int, now time.Time) {
	b.pauses = max(b.pauses, pauses)
	b.open(b.cause, 0, Call{Ended: b.opened, Now: now})
}

// Close ends an outage without an answer.
func (b *Circuit) Close() {
	b.state, b.pauses, b.cause, b.until, b.asked = Closed, 0, nil, time.Time{}, false
}

// isProbe reports whether a call began during the outage. Earlier calls say nothing about its end.
func (b *Circuit) isProbe(c Call) bool { return b.state != Closed && c.follows(b.opened) }

func (b *Circuit) answeredIn(c Call) bool { return b.lastAnswer.Ended == c.Ended }

func (b *Circuit) answeredAfter(ended uint64) bool {
	return b.lastAnswer.Ended > 0 && b.lastAnswer.follows(ended)
}

func (b *Circuit) answered(c Call) {
	if b.isProbe(c) {
		if b.pauses > falseAlarm {
			b.futility = min(b.futility, b.beforeRun)
		}
		b.relapsed = false
		b.Close()
	}
	b.limits.answered(c)
	c.Began = max(c.Began, b.lastAnswer.Began)
	b.lastAnswer, b.run, b.beforeRun = c, 0, b.futility
}

func (b *Circuit) failed(own bool, now time.Time) {
	b.inRun = !own || !b.FailuresLast() && now.Sub(b.lastAnswer.Now) < outageSilence
	b.lengthenRun()
}

func (b *Circuit) lengthenRun() {
	if b.inRun {
		b.run++
	}
}

// FailuresLast reports whether hardly any retry passes, so that sending less would cure nothing.
func (b *Circuit) FailuresLast() bool { return initialFutility+b.futility > lastingFutility }

// RetriesStillFail is FailuresLast, confirmed by a retry since the last outage. Until that retry, the
// failures may have been those of a short outage.
func (b *Circuit) RetriesStillFail() bool { return b.FailuresLast() && b.relapsed }

func (b *Circuit) retried(failed bool) {
	b.relapsed = failed
	share := (initialFutility + b.futility) * (1 - futilityWeight)
	if failed {
		share += futilityWeight
	}
	b.futility = share - initialFutility
	if !failed {
		b.beforeRun = b.futility
	}
}

// failure is what a circuit is told of a failed try.
type failure struct {
	err        error
	retryAfter time.Duration
	halts      bool // as in [Result]
	own        bool // the event has failed before while others were answered
}

// weigh takes a failure. It reports whether the destination pauses because of it, and whether it
// does so for the time that was asked.
func (b *Circuit) weigh(f failure, c Call, moreProbes bool) (paused, asked bool) {
	silent, limited := c.Now.Sub(b.lastAnswer.Now) >= outageSilence, f.retryAfter > 0 && !f.own
	believed := limited && !b.limits.selective(c.Now)
	switch {
	case f.halts, believed && silent:
		paused, asked = true, true
	case b.state == HalfOpen && b.isProbe(c):
		b.probes++
		b.cause, paused = f.err, b.probes >= ProbesPerRound || !moreProbes
		limitedForLong := limited && b.pauses >= selectiveRounds
		asked = paused && (believed || limitedForLong)
	case f.own && b.FailuresLast(): // it says nothing about the destination
	case b.state == Closed && c.follows(b.opened):
		looksDown := b.run >= outageRun || !f.own && silent
		paused = believed || !b.answeredIn(c) && looksDown
	}
	b.limits.asked(f.retryAfter, c)
	if asked {
		b.limits = limits{}
		b.open(f.err, f.retryAfter, c)
	} else if paused {
		b.open(f.err, 0, c)
	}
	return paused, asked
}

// open opens the circuit, or extends its pause.
func (b *Circuit) open(err error, retryAfter time.Duration, c Call) {
	if b.state == Closed {
		b.since = c.Now
	}
	if b.state != Open {
		b.pauses, b.asked = b.pauses+1, false
	}
	b.asked = b.asked || retryAfter > 0
	wait := max(b.pause(), retryAfter)
	b.until = instant.Later(b.until, c.Now.Add(wait+rand.N(wait/10)))
	b.state, b.cause, b.opened = Open, err, c.Ended
}

// shortenPause follows a round whose only probe may be a poison event. The next event should not
// wait long for that, and the destination still gets no more requests than full rounds would make.
func (b *Circuit) shortenPause(now time.Time) {
	b.until = now.Add(min(b.until.Sub(now), longestPause/ProbesPerRound))
}

// doubled returns d doubled n times, but at most limit.
func doubled(d time.Duration, n int, limit time.Duration) time.Duration {
	return min(d<<min(max(n, 0), 20), limit)
}
