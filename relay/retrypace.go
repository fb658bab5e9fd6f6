package relay

import "time"

// retryPace shares one destination between retries and first attempts.
//
// A retry is an event that the broker has rejected before. Retries go in batches of their own,
// one at a time, beside the batches of first attempts. So neither kind waits in line behind the
// other. While most retries fail again and first attempts want the destination, the retries get
// an eighth of it. While most retries pass, their batches double.
//
// Retries that fall due faster than they are sent would fill the buffer, and hide other due keys
// in the store. The evictor therefore holds the excess again, until the times that book returns.
type retryPace struct {
	size    int           // of the next batch while most retries pass; otherwise 0
	failing int           // consecutive batches in which most retries failed
	each    time.Duration // the time that one retry takes
	booked  time.Time
}

const (
	retryShare = 8
	// retryWidth is how many events a destination is taken to handle at once, unless its broker says.
	retryWidth = 512
	// contention is how long after a first attempt the retries keep to their share.
	contention = 2 * time.Second
	// retryBacklog is how long a retry may wait in the buffer.
	retryBacklog = 2 * time.Second
	// After paceKnown batches, their size has grown enough to tell the pace.
	paceKnown = 6
)

// retryLimit returns the size of the next batch of retries.
func (d *destination) retryLimit(now time.Time) int {
	width := orDefault(d.outlet.concurrency, min(d.sizer.events(), retryWidth))
	if len(d.ready) > 0 || d.batches > 0 || now.Sub(d.lastFirst) < contention {
		width /= retryShare
	}
	return max(d.pace.size, width, 1)
}

// learn is told of a batch of retries that could have held limit events.
func (p *retryPace) learn(events, limit, accepted int, took time.Duration) {
	p.each = took / time.Duration(max(events, limit))
	if 2*accepted > events {
		p.size, p.failing = min(2*events, maxBatchSize), 0
	} else {
		p.size, p.failing = 0, p.failing+1
	}
}

// keeps returns how many retries may wait in the buffer.
func (p *retryPace) keeps(most int) int {
	if p.failing < paceKnown || p.each == 0 {
		return most
	}
	return int(min(time.Duration(most), max(retryBacklog/p.each, retryShare)))
}

// book returns how long a retry that does not fit must wait for its turn.
func (p *retryPace) book(now time.Time) time.Duration {
	p.booked = earliest(latest(p.booked, now.Add(firstRetry)).Add(p.each), now.Add(longestRetry))
	wait := p.booked.Sub(now)
	if wait == longestRetry { // all turns are taken
		wait -= 2 * jitterUp(wait)
	}
	return wait
}
