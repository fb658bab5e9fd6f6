package admit

import (
	"math"
	"time"
)

// Backpressure spaces the requests to a receiver that refuses them with 429 or 503. A refusal takes
// a millisecond, so even one request at a time would be a flood.
//
// While the receiver refuses most requests, and most first tries, it gets twice as many requests a
// second as it has lately accepted. Behind a rate limit, every other request then passes. The gap between
// requests falls quickly with the odds of a refusal, so that a few refusals slow nothing down.
//
// A receiver that refuses certain events accepts less when it gets less, and the healthy events would
// wait behind the others. So the waits count as wasted, and soon suspend the pace, unless a refused event
// has lately passed and about half of the requests do.
type Backpressure struct {
	all, first answers
	counted    time.Time

	started   time.Time     // the last request
	wasted    time.Duration // the waits, less a credit for those that have helped
	suspended time.Time     // until when
	cured     time.Time     // when a refused event last passed
}

// answers has counts that fade with time.
type answers struct{ accepted, refused float64 }

const (
	// lately is the time in which a count fades to 1/e.
	lately = 2 * time.Second
	// longestGap lets the rate rise from nothing.
	longestGap = 500 * time.Millisecond
	// mostWasted is below the 5 s for which failing keys may delay a healthy one.
	mostWasted = 2500 * time.Millisecond
	suspension = 10 * time.Second
)

// NextStart returns from when another request may start.
func (b *Backpressure) NextStart() time.Time { return b.started.Add(b.gap()) }

// Start is told that a request begins.
func (b *Backpressure) Start(now time.Time) { b.started = now }

func (b *Backpressure) gap() time.Duration {
	if b.all.refused == 0 || b.counted.Before(b.suspended) {
		return 0
	}
	// If only retries are sent, the added refusal leaves the decision to them.
	odds := min(b.all.refused/b.all.accepted, (b.first.refused+1)/b.first.accepted, 1)
	return time.Duration(odds * odds * min(float64(lately)/(2*b.all.accepted), float64(longestGap)))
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
	b.all.accepted++
	if !retry {
		b.first.accepted++
	}
}

// Refused is told of a request that the receiver has turned away.
func (b *Backpressure) Refused(retry bool, now time.Time) {
	b.waste(now)
	b.fade(now)
	b.all.refused++
	if !retry {
		b.first.refused++
	}
}

func (b *Backpressure) waste(now time.Time) {
	b.wasted += min(b.gap(), now.Sub(b.counted)) // concurrent requests have shared their wait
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
