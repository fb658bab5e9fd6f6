package relay

import (
	"sync"
	"time"
)

// # The ceiling on the send rate
//
// All pumps of a relay share one schedule. Each call books the time that its events take
// at [Config].MaxRate, behind what is booked already, and its pump makes no other call
// until that time has passed. So databases take turns, and an idle one costs nothing.
//
// The wait lies between calls and between claims, never within one: it uses up no publish
// timeout, holds no row lock and does not delay a stop. And a fetch brings a second's
// events at most (Config.withDefaults), since only the next fetch tells of another topic
// or of an operator's pause.
type ceiling struct {
	rate int // events a second; 0: no ceiling

	mu     sync.Mutex
	booked time.Time
}

// ceilingSteps is the number of calls over which a second's events are spread.
const ceilingSteps = 10

// limit cuts the size of a call.
func (c *ceiling) limit(events int) int {
	if c.rate == 0 {
		return events
	}
	return min(events, max(c.rate/ceilingSteps, 1))
}

// book is told of a call, and returns when its pump may make the next one.
func (c *ceiling) book(events int, now time.Time) time.Time {
	if c.rate == 0 {
		return time.Time{}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// One step of unused time is made up for, or each late timer would lower the rate.
	if earliest := now.Add(-time.Second / ceilingSteps); c.booked.Before(earliest) {
		c.booked = earliest
	}
	c.booked = c.booked.Add(time.Duration(events) * time.Second / time.Duration(c.rate))
	return c.booked
}

// throttle is a pump's part of the ceiling.
type throttle struct {
	nextCall      time.Time
	fetchesAtRead int64 // when closed keys were last read
}

// belowCeiling reports whether a call may begin. Otherwise the loop is woken when it may.
func (p *pump) belowCeiling(now time.Time) bool {
	if now.Before(p.nextCall) {
		p.wakeBy(p.nextCall)
		return false
	}
	return true
}

// admitRead returns how many rows of closed keys may be read now. Under a ceiling a backlog
// keeps the memory full for long, so these reads take turns with the fetches.
func (p *pump) admitRead() int {
	if p.r.ceiling.rate == 0 {
		return rowsPerRead
	}
	if room, _ := p.room(); room == 0 && p.fetchesAtRead == p.fetches.Load() {
		return 0
	}
	p.fetchesAtRead = p.fetches.Load()
	return min(rowsPerRead, max(p.db.Batch/2, 1))
}
