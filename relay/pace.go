package relay

import (
	"math/rand/v2"
	"time"
)

// # When to fetch
//
// At once after a full fetch, after a ring of the doorbell, and when lanes were
// gained. Otherwise after a delay that starts at a millisecond behind a fetch that
// brought something and doubles with each that did not, up to poll_interval.
// Where the store can ring, the pump goes to sleep instead (wake.go).

// firstDelay is the shortest time from one fetch to the next.
const firstDelay = 500 * time.Microsecond

// peek makes a query ask for rows alone. A whole fetch also tells what waits or is
// scheduled, and costs the database about twice as much; while rows
// come every moment, and for the first look after a ring, rows are all that is
// wanted. Whole fetches go on between them every wholeEvery.
func (p *pump) peek(q *FetchQuery, now time.Time) {
	often := q.Arm == 0 && now.Sub(p.wholeFetch) < wholeEvery && (p.dueAt.IsZero() || now.Before(p.dueAt))
	if p.once || p.again || p.floor.inUse || !p.ringing && !often {
		p.wholeFetch = now
		return
	}
	q.Peek, q.Arm, q.Rows = true, 0, min(q.Rows, peekRows)
}

const (
	wholeEvery = 100 * time.Millisecond
	peekRows   = 256
)

// schedule decides when the next fetch is sent.
func (p *pump) schedule(v *view, f Fetched, taken int, dropped bool, now time.Time) {
	p.noteDue(v, taken > 0 || dropped, now)
	p.emptyFetch = taken == 0 && !dropped && !f.More && !f.Scheduled && len(f.Due) == 0 && v.change == p.change && !v.query.Peek
	if p.once && p.emptyFetch && v.query.Floors != nil {
		// A fetch with floors may miss a topic for a while (firstLife): a Drain ends
		// on the word of one without.
		p.floor.inUse, p.emptyFetch, p.again = false, false, true
	}
	p.countArrivals(taken, now)
	switch {
	case f.More && taken > 0:
		p.again = true
	case taken > 0:
		p.delay = p.delayAt(p.lastSecond(now))
		if p.delay <= time.Millisecond && p.expectsRow(now) {
			p.delay = max(p.delay-now.Sub(v.sent), 0) // rows have gathered during the fetch too
		}
	case dropped:
		// What held them back is on its way to commit: soon, but not in a spin.
		p.delay = max(min(p.delay, 5*time.Millisecond), 2*firstDelay)
	case p.expectsRow(now):
		p.delay = max(p.delayAt(p.lastSecond(now))/2-now.Sub(v.sent), 0)
	default:
		p.delay = min(max(2*p.delay, firstDelay), p.db.PollInterval)
	}
	delay := p.delay
	if f.Armed && taken == 0 && !dropped {
		p.asleep = true
		p.armedAt = now
		delay = p.db.PollInterval
	} else if taken == 0 && p.stayAwake(now) {
		delay = min(delay, busyDelay)
	}
	if !v.query.Peek { // a peek does not tell
		p.dueAt = time.Time{}
		if f.Next > 0 {
			p.dueAt = now.Add(f.Next)
		}
	}
	if !p.dueAt.IsZero() {
		delay = max(min(delay, p.dueAt.Sub(now)), 0)
	}
	p.nextFetch = now.Add(jitter(delay))
}

// expectsRow reports whether rows come less than busyDelay apart, and the last one did
// too. No bell rings at that rate, so backing off would be the next row's latency.
func (p *pump) expectsRow(now time.Time) bool {
	return p.listening && now.Sub(p.lastRow) < busyDelay && p.lastSecond(now) > int(time.Second/busyDelay)
}

// noteDue keeps the time since which something has always been due in the lanes of
// this relay. What waits for a paused destination is left out of the fetch and is
// due all the same; what operators paused is not.
func (p *pump) noteDue(v *view, some bool, now time.Time) {
	switch {
	case some && p.dueSince.IsZero():
		p.dueSince = now
	case !some && !v.query.Peek && len(p.items) == 0 && len(p.pausedDests) == 0:
		p.dueSince = time.Time{}
	}
}

// delayAt is the wait behind a fetch that brought something: the faster rows
// come, the more of them a fetch should bring, or the fetches take the processor
// from the writers. Up to 1,000 rows/s it is 1 ms, from 4,000 on busyDelay.
func (p *pump) delayAt(rowsPerSecond int) time.Duration {
	return min(max(time.Duration(rowsPerSecond)*time.Microsecond, time.Millisecond), busyDelay, p.db.PollInterval)
}

// jitter shortens d by up to a fifth, so that relays do not march in step and
// no wait is longer than it was configured.
func jitter(d time.Duration) time.Duration {
	if d < 10*time.Millisecond {
		return d
	}
	return d - rand.N(d/5)
}
