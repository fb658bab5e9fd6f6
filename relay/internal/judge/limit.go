package judge

import (
	"time"

	"github.com/postrider/postrider/internal/text/instant"
)

// limits decides whether a Retry-After is meant for the whole destination. It always delays its own event.
//
// A receiver that limits one customer answers just as one that limits everything, so only other
// events tell them apart. The destination waits for the asked time
//
//   - at once, if it has answered nothing for a second;
//   - otherwise after one round of probes has failed too.
//
// If an event is answered within the time that another was asked to wait, the destination is
// selective. For a while, its Retry-After is then a failure like any other, until selectiveRounds
// rounds of probes have failed. An event that has failed before while others were answered never
// makes the destination wait.
type limits struct {
	ended          uint64    // Call.Ended of the oldest failure whose wait is not over
	until          time.Time // when it is
	selectiveUntil time.Time
}

const (
	// selectiveRounds take three seconds, in which a healthy event may arrive behind many limited ones.
	selectiveRounds = 5
	selectiveLife   = 10 * time.Minute
)

func (l *limits) asked(wait time.Duration, c Call) {
	if !c.Now.Before(l.until) {
		l.ended, l.until = c.Ended, c.Now.Add(wait)
	}
}

func (l *limits) answered(c Call) {
	if c.Now.Before(l.until) && c.follows(l.ended) {
		l.selectiveUntil, l.until = instant.Later(l.selectiveUntil, l.until.Add(selectiveLife)), time.Time{}
	}
}

func (l *limits) selective(now time.Time) bool { return now.Before(l.selectiveUntil) }
