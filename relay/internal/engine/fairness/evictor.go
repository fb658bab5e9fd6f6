package fairness

import (
	"time"

	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/heldkeys"
	"github.com/postrider/postrider/relay/internal/engine/poll"
)

// Evictor decides which waiting rows must leave the buffer. It owns the list of the destinations whose
// topics fetches leave out for that reason.
type Evictor struct {
	*env.Env
	router   *destinations.Router
	pauses   *destinations.Pauses
	buffer   *buffer.Buffer
	poller   *poll.Poller
	heldKeys *heldkeys.HeldKeys
	skipped  *skippedRows
	handoff  func() time.Duration

	exclusions map[*destinations.Destination]exclusion
	nextTrim   time.Time
}

// exclusion is what the evictor remembers of a destination whose topics fetches leave out.
type exclusion struct {
	allowance int      // when it was last computed
	evictedAt progress // as the last eviction has left the destination
}

// progress changes when a destination gets or sends rows, and when one of its batches returns.
type progress struct {
	queued int
	load   admit.Load
}

func progressOf(d *destinations.Destination) progress { return progress{d.Queued(), d.Load} }

// NewEvictor returns the evictor of a buffer. handoff is the argument of [destinations.Pauses.Deferral].
func NewEvictor(handoff func() time.Duration, router *destinations.Router, b *buffer.Buffer, poller *poll.Poller, heldKeys *heldkeys.HeldKeys) *Evictor {
	return &Evictor{
		Env: router.Env, router: router, pauses: router.Pauses(), buffer: b, poller: poller, heldKeys: heldKeys,
		skipped: newSkippedRows(router, b), handoff: handoff, exclusions: map[*destinations.Destination]exclusion{},
	}
}

// Reset forgets the exclusions and the skipped rows, after a change of the server.
func (e *Evictor) Reset() {
	for d := range e.exclusions {
		d.SetExcluded(false)
	}
	clear(e.exclusions)
	e.skipped.forgetAll()
}

// trimEvery spaces the checks for retries that a destination will not reach.
const trimEvery = 50 * time.Millisecond

// Step ends the exclusions that have served their purpose, and holds surplus retries. It follows the
// dispatcher's step, so a ready key is one for which its destination has no place.
func (e *Evictor) Step(now time.Time) {
	for d, x := range e.exclusions {
		if e.needsRows(d, x) {
			e.include(d)
		}
	}
	if e.buffer.Queued() <= e.buffer.Batch()/32 || now.Before(e.nextTrim) {
		return
	}
	e.nextTrim = now.Add(trimEvery)
	for d := range e.router.Destinations() {
		if d.Pace.KeepsFailing() {
			e.trimRetries(d, now)
		}
	}
}

// needsRows reports whether fetches must bring the rows of an excluded destination again.
func (e *Evictor) needsRows(d *destinations.Destination, x exclusion) bool {
	switch {
	case d.Queued() == 0:
		return d.Load.Batches == 0 || x.allowance > 0
	case progressOf(d) == x.evictedAt: // a fetch would only bring back what was dropped
		return false
	}
	return !e.excludable(d) || 2*d.Queued() < x.allowance
}

// excludable reports whether fetches may leave a destination's topics out. That must hide no row that
// could be sent: none of another destination, none behind busy keys, and none for a free slot of a
// [driver.Queuer]. An exclusion that has begun stands until the destination makes progress, even if
// the eviction has left it with busy keys.
func (e *Evictor) excludable(d *destinations.Destination) bool {
	if d.Dynamic() || e.hasBusyKeys(d) {
		return false
	}
	mayHaveFreeSlot := d.Outlet.PerEvent() && !d.Unproven() && e.buffer.Ready.FirstAttempts(d) == 0
	return !mayHaveFreeSlot
}

// excludeFull excludes the destinations that have more than their allowance, once the buffer is filling up.
func (e *Evictor) excludeFull(now time.Time) {
	if e.buffer.Queued() <= e.buffer.Batch()/2 {
		return
	}
	for d, allowance := range e.overAllowance(now) {
		if e.excludable(d) && e.buffer.Ready.FirstAttempts(d) > 0 {
			e.exclude(d, allowance)
		}
	}
}

func (e *Evictor) exclude(d *destinations.Destination, allowance int) {
	d.SetExcluded(true)
	e.exclusions[d] = exclusion{allowance, progressOf(d)}
	e.poller.ReadAgain(cadence.ScopeChanged)
}

func (e *Evictor) include(d *destinations.Destination) {
	d.SetExcluded(false)
	delete(e.exclusions, d)
	if !d.IsOpen() {
		e.poller.ReadAgain(cadence.Unblocked)
	}
}

// Stranded counts the buffered rows of destinations that a Drain does not wait for.
func (e *Evictor) Stranded() (rows int) {
	for d := range e.router.Destinations() {
		if e.pauses.Blocks(d) && !d.WorthWaiting() {
			rows += d.Queued()
		}
	}
	return rows
}
