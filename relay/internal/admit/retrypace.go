package admit

import (
	"cmp"
	"math/rand/v2"
	"time"
)

// RetryPace shares one destination between retries and first attempts.
//
// A retry is an event that has failed before. Retries go in batches of their own, beside the
// batches of first attempts. So neither kind waits in line behind the other. While most retries
// fail again and first attempts want the destination, the retries get an eighth of it. While most
// retries pass, their share doubles.
//
// Retries that fall due faster than they are sent would fill the buffer, and hide other due keys
// in the store. The evictor therefore holds the excess again, until the times that Book returns.
type RetryPace struct {
	size    int           // of the next batch while most retries pass; otherwise 0
	failing int           // consecutive batches in which most retries failed
	each    time.Duration // the time that one retry takes
	booked  time.Time
}

const (
	retryShare = 8
	// retryWidth is how many events a destination is taken to handle at once, unless its broker says.
	retryWidth = 512
	// retryBacklog is how long a retry may wait in the buffer.
	retryBacklog = 2 * time.Second
	// After paceKnown batches, their size has grown enough to tell the pace.
	paceKnown = 6
)

// Limit returns how many retries may be in flight. concurrency is the destination's, or 0 if it
// takes batches of up to batch events. contended says that first attempts want it too.
func (p *RetryPace) Limit(concurrency, batch int, contended bool) int {
	width := cmp.Or(concurrency, min(batch, retryWidth))
	if contended {
		width /= retryShare
	}
	if width = max(p.size, width, 1); concurrency > 0 { // retries that hang must leave room for a new event
		return min(width, max(concurrency*(retryShare-1)/retryShare, 1))
	}
	return width
}

// Failing reports whether most of the last retries failed.
func (p *RetryPace) Failing() bool { return p.failing > 0 }

// KeepsFailing reports whether that has been so for several batches.
func (p *RetryPace) KeepsFailing() bool { return p.failing >= paceKnown }

// Learn is told of a batch of retries that could have held limit events.
func (p *RetryPace) Learn(events, limit, accepted int, took time.Duration) {
	p.each = took / time.Duration(max(events, limit))
	if 2*accepted > events {
		p.size, p.failing = min(2*events, maxBatchSize), 0
	} else {
		p.size, p.failing = 0, p.failing+1
	}
}

// LearnOne is Learn for one of up to limit concurrent requests.
func (p *RetryPace) LearnOne(limit int, accepted bool, took time.Duration) {
	p.each += (took/time.Duration(limit) - p.each) / 4
	if accepted {
		p.size, p.failing = min(p.size, 2*limit)+1, p.failing/2
	} else {
		p.size, p.failing = max(p.size-1, 0), min(p.failing+1, 4*paceKnown)
	}
}

// Keeps returns how many retries may wait in the buffer.
func (p *RetryPace) Keeps(most int) int {
	if p.failing < paceKnown || p.each == 0 {
		return most
	}
	return int(min(time.Duration(most), max(retryBacklog/p.each, retryShare)))
}

// Book returns how long a retry that does not fit must wait for its turn.
func (p *RetryPace) Book(now time.Time, shortest, longest time.Duration) time.Duration {
	wait := min(max(p.booked.Sub(now), shortest)+p.each, longest)
	if p.booked = now.Add(wait); wait == longest { // all turns are taken
		wait -= rand.N(wait / 5)
	}
	return wait
}
