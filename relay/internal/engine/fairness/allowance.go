package fairness

import (
	"time"

	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// busyDepth is the waiting rows for each ready key from which the keys of a destination count as busy.
const busyDepth = 3

// hasBusyKeys reports whether the backlog of a slow destination consists of long keys. Fetches would
// bring the same keys again and again, and none that lies behind them.
func (e *Evictor) hasBusyKeys(d *destinations.Destination) bool {
	return d.Flow.Slow() && !d.Unproven() && d.Queued() >= busyDepth*e.buffer.Ready.Keys(d)
}

// allowances returns a function that tells how many rows each destination may keep in the buffer now.
func (e *Evictor) allowances(now time.Time) func(*destinations.Destination) int {
	fetch, competitors := e.rowsPerFetch(), 0
	for d := range e.router.Destinations() {
		if d.Queued() > 0 || e.skipped.waitFor(d) {
			competitors++
		}
	}
	return func(d *destinations.Destination) int {
		if e.pauses.Blocks(d) {
			return 0
		}
		allowance := d.Flow.Allowance(fetch, competitors, d.Load, now)
		if e.hasBusyKeys(d) { // more could leave no room for a fetch
			return min(allowance, fetch)
		}
		return allowance
	}
}

// rowsPerFetch is a batch, or fewer rows if those in the buffer are large.
func (e *Evictor) rowsPerFetch() int {
	batch, memory := e.buffer.Batch(), &e.buffer.Memory
	if memory.Rows() <= 0 {
		return batch
	}
	fitting := memory.Budget() / 2 * int64(e.buffer.Len()) / memory.Rows()
	return int(min(int64(batch), fitting))
}

// overAllowance returns the destinations that have too many rows waiting, each with its allowance. It
// also updates the allowances of the excluded destinations.
func (e *Evictor) overAllowance(now time.Time) map[*destinations.Destination]int {
	over, allowanceOf := map[*destinations.Destination]int{}, e.allowances(now)
	for d := range e.router.Destinations() {
		if d.Queued() == 0 || !e.pauses.Blocks(d) && !e.speedKnown(d, now) {
			continue
		}
		allowance := allowanceOf(d)
		if x, excluded := e.exclusions[d]; excluded {
			e.exclusions[d] = exclusion{allowance, x.evictedAt}
		}
		if d.Queued() > allowance {
			over[d] = allowance
		}
	}
	return over
}

// speedKnown reports whether a destination has shown how fast it is. If not, the loop wakes when it
// may have.
func (e *Evictor) speedKnown(d *destinations.Destination, now time.Time) bool {
	switch {
	case d.Dynamic() && e.skipped.rows > 0: // a second for each backlog of a topic would add up
		return true
	case e.hasBusyKeys(d):
		return true
	case d.Load.Batches == 0: // something else holds it up
		return false
	case e.Loop.Reached(d.Load.Moved.Add(admit.Silence), now): // it is stuck
		return true
	}
	// A Drain waits for any destination that answers, because it would end before the turns of held rows.
	return !e.Loop.IsDrain() && e.Loop.Reached(d.Flow.MeasuredAt(), now)
}
