package admit

import (
	"math"
	"time"
)

// Backpressure spaces the requests to a receiver that refuses them with 429 or 503. A refusal takes
// a millisecond, so even one request at a time would be a flood.
//
// While the receiver refuses most requests, and most first tries, it gets about twice as many requests a
// second as it has lately accepted. Behind a rate limit, every other request then passes, and hardly ever
// two in a row. So two in a row cancel a refusal. The gap between requests falls quickly with the odds of
// a refusal, so that a few refusals slow nothing down.
//
// A receiver that refuses certain events accepts less when it gets less, and the healthy events would
// wait behind the others. So the waits count as wasted, and soon suspend the pace, unless a refused event
// has lately passed and about half of the requests do.
type Backpressure struct {
	all, first answers
	counted    time.Time
	passed     int // requests in a row

	started   time.Time     // the last request
	wasted    time.Duration // the waits, less a credit for those that have helped
	suspended time.Time     // until when
	cured     time.Time     // when a refused event last passed
}

// answers has counts that fade with time.
type answers struct{ accepted, refused float64 }

const (
	// headroom is the requests for each that passes. It is below 2, because gap prefers the better of two estimates.
	headroom = 1.8
	// lately is the time in which a count fades to 1/e.
	lately = 2 * time.Second
	// cancelsPerRun keeps a limit that has recovered during a wait from cancelling all refusals.
	cancelsPerRun = 4
	// longestGap lets the rate rise from nothing.
	longestGap = 500 * time.Millisecond
	// mostWasted is below the 5 s for which failing keys may delay a healthy one.
	mostWasted = 2500 * time.Millisecond
	suspension = 10 * time.Second
	// From doubtfulWaste on, a suspension is near, and doubtfulRetries go between two first tries.
	doubtfulWaste   = mostWasted * 2 / 3
	doubtfulRetries = 4
)

// NextStart returns from when another request may start.
func (b *Backpressure) NextStart() time.Time { return b.started.Add(b.gap()) }

// RetriesInARow returns how many retries go between two first tries. If both simply took turns, a rate
// limit that lets every other request pass could refuse all retries, and the pace would be suspended
// for lack of one that passes. So retries get more turns shortly before a suspension.
func (b *Backpressure) RetriesInARow() int {
	if b.inDoubt() {
		return doubtfulRetries
	}
	return 1
}

func (b *Backpressure) inDoubt() bool { return b.wasted > doubtfulWaste && b.gap() > 0 }

// Start is told that a request begins.
func (b *Backpressure) Start(now time.Time) { b.started = now }

func (b *Backpressure) gap() time.Duration {
	if b.all.refused == 0 || b.counted.Before(b.suspended) {
		return 0
	}
	// Retries of events that always fail say nothing about the rate, so the better share counts. If only
	// retries are sent, the added refusal leaves the decision to them.
	sent := b.all.accepted + b.all.refused
	passing := max(b.all.accepted/sent, b.first.accepted/(b.first.accepted+b.first.refused+1))
	odds := min((1-passing)/passing, 1)
	return time.Duration(odds * odds * min(float64(lately)/(headroom*passing*sent), float64(longestGap)))
}

// Accepted is told of a request that the receiver has handled, even if it has rejected the event.
// retry says that the event has failed before, and crowded that a backlog keeps the retries from being read.
func (b *Backpressure) Accepted(retry, crowded bool, now time.Time) {
	if retry {
		if now.Sub(b.cured) >= suspension { // the refusals were about the load after all
			b.wasted, b.suspended = 0, now
		}
		b.cured = now
	}
	if crowded || now.Sub(b.cured) < suspension {
		b.wasted = max(b.wasted-b.gap()*3/2, 0)
	} else {
		b.waste(now)
	}
	b.fade(now)
	if b.passed > 0 && b.passed <= cancelsPerRun {
		b.all.refused, b.first.refused = max(b.all.refused-1, 0), max(b.first.refused-1, 0)
	}
	b.passed++
	b.all.accepted++
	if !retry {
		b.first.accepted++
	}
}

// Refused is told of a request that the receiver has turned away.
func (b *Backpressure) Refused(retry bool, now time.Time) {
	b.waste(now)
	b.fade(now)
	b.passed = 0
	b.all.refused++
	if !retry {
		b.first.refused++
	}
}

// Down is told of a probe in an outage. The counts do not fade meanwhile, or the rate would have to rise
// from nothing afterwards.
func (b *Backpressure) Down(now time.Time) { b.counted = now }

func (b *Backpressure) waste(now time.Time) {
	wait := b.gap()
	if b.inDoubt() { // first tries have also waited for the answer
		wait += now.Sub(b.started)
	}
	b.wasted += min(wait, now.Sub(b.counted)) // concurrent requests have shared their wait
	if b.wasted > mostWasted {
		b.wasted, b.suspended = 0, now.Add(suspension)
	}
}

func (b *Backpressure) fade(now time.Time) {
	left := math.Exp(-now.Sub(b.counted).Seconds() / lately.Seconds())
	b.all = answers{left * b.all.accepted, left * b.all.refused}
	b.first = answers{left * b.first.accepted, left * b.first.refused}
	b.counted = now
}
