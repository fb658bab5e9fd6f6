package fetch

import (
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/heldkeys"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/judge"
)

// Evictor keeps slow and failing destinations from filling the buffer and starving the others.
//
// It applies the rule of [admit.Flow]. Rows beyond a destination's allowance go back to the table
// in the cheapest way that keeps fetches from bringing them again:
//
//   - They are dropped if fetches can leave the destination's topics out.
//   - They are skipped if the topics have other destinations too (lookahead.go).
//   - Where neither is possible, they are held in the store until their turn. So are the
//     backlogs of busy keys, which fetches then leave out (see also bypass.go).
//
// Retries have a smaller allowance of their own ([admit.RetryPace]).
type Evictor struct {
	*env.Env
	Router    *destinations.Router
	Pauses    *destinations.Pauses
	Buffer    *buffer.Buffer
	Changes   *buffer.Changes
	HeldKeys  *heldkeys.HeldKeys
	Poller    *poll.Poller
	Lookahead *buffer.Lookahead
	// ReadAgain is called when rows that were excluded may be read again.
	ReadAgain func(now time.Time)

	excluded map[*state.Destination]progress // those that are evicted, as their last eviction has left them
	nextTrim time.Time
}

// progress changes when a destination gets or sends rows, and when one of its batches returns.
type progress struct {
	queued int
	load   admit.Load
}

func progressOf(d *state.Destination) progress { return progress{d.Queued, d.Load} }

const (
	trimEvery = 50 * time.Millisecond
)

func (e *Evictor) Reset() {
	for d := range e.excluded {
		d.Evicted = false
	}
	e.excluded = map[*state.Destination]progress{}
}

// Step follows the dispatcher's step, so a ready key is one for which its destination has no place.
func (e *Evictor) Step(now time.Time) {
	for d, left := range e.excluded {
		if d.Queued > 0 && progressOf(d) == left { // a fetch would only bring back what was dropped
			continue
		}
		if d.Load.Batches+d.Queued == 0 || d.Queued > 0 && !d.Excludable() || 2*d.Queued < d.Allowance {
			e.include(d, now)
		}
	}
	if e.Buffer.Queued <= e.DB.Batch/32 || now.Before(e.nextTrim) {
		return
	}
	e.nextTrim = now.Add(trimEvery)
	for _, d := range e.Router.Destinations {
		if d.Pace.KeepsFailing() {
			e.trimRetries(d, now)
		}
	}
}

// without returns the topics that the next read must leave out.
func (e *Evictor) without(now time.Time) []string {
	if e.Buffer.Queued > e.DB.Batch/2 {
		for _, d := range e.over(now) {
			if d.Excludable() && len(d.Ready) > 0 {
				e.exclude(d)
			}
		}
	}
	return e.Router.Excluded()
}

// allowances returns a function that tells each destination's allowance as of now.
func (e *Evictor) allowances(now time.Time) func(*state.Destination) int {
	fetch, waiting := e.DB.Batch, 0
	if e.Buffer.Bytes > 0 { // a fetch of large rows is smaller
		fetch = int(min(int64(fetch), e.Buffer.Budget()/2*int64(len(e.Buffer.Items))/e.Buffer.Bytes))
	}
	for _, d := range e.Router.Destinations {
		if d.Queued > 0 || len(e.Lookahead.Lines[d]) > 0 {
			waiting++
		}
	}
	return func(d *state.Destination) int {
		if e.Pauses.Blocks(d) {
			return 0
		}
		allowance := d.Flow.Allowance(fetch, waiting, d.Load, now)
		if d.HasBusyKeys() { // more could leave no room for a fetch
			return min(allowance, fetch)
		}
		return allowance
	}
}

// over returns the destinations that have more rows waiting than their allowance.
func (e *Evictor) over(now time.Time) (over []*state.Destination) {
	allowance := e.allowances(now)
	for _, d := range e.Router.Destinations {
		if d.Queued == 0 || !e.Pauses.Blocks(d) && !e.paceKnown(d, now) {
			continue
		}
		if d.Allowance = allowance(d); d.Queued > d.Allowance {
			over = append(over, d)
		}
	}
	return over
}

// paceKnown reports whether a destination has shown how fast it is. If not, the loop wakes when it
// may have. Without a batch in flight, something else holds it up. A Drain waits for any
// destination that answers, because it would end before the turns of held rows.
func (e *Evictor) paceKnown(d *state.Destination, now time.Time) bool {
	switch {
	case d.Dynamic && e.Lookahead.Rows > 0: // a second for each backlog of a topic would add up
		return true
	case d.HasBusyKeys():
		return true
	case d.Load.Batches == 0:
		return false
	}
	return e.Loop.Reached(d.Load.Moved.Add(state.StuckAfter), now) || !e.Loop.Once && e.Loop.Reached(d.Flow.MeasuredAt(), now)
}

// Search holds a destination's keys up to its youngest failed probe, if they fill a fetch. The
// next fetch then brings the rows behind them.
func (e *Evictor) Search(d *state.Destination) {
	if !d.FailedAgain() || !d.WorthHolding() || d.Queued+judge.ProbesPerRound < e.DB.Batch && (!e.Poller.Backlog || 2*d.Queued < e.Buffer.Queued) {
		return
	}
	sampled := func(q *state.Queue) bool {
		return len(q.Waiting) > 0 && !q.Held && state.CompareIDs(q.Waiting[0].Row.ID, d.Probed) <= 0
	}
	e.holdReady(d, sampled, func(rows []*state.Item) driver.Mark { return d.PassedOver(rows[0]) })
}

// trimRetries holds the youngest retries that a destination will not reach soon.
func (e *Evictor) trimRetries(d *state.Destination, now time.Time) (trimmed bool) {
	keep := d.Pace.Keeps(max(e.DB.Batch/4, 1))
	if len(d.Retries) <= keep {
		return false
	}
	excess := map[*state.Queue]bool{}
	for _, q := range d.Retries[keep:] {
		excess[q] = true
	}
	e.holdReady(d, func(q *state.Queue) bool { return excess[q] }, func(rows []*state.Item) driver.Mark {
		return state.Deferred(rows[0], d.Pace.Book(now, backoff.FirstRetry, backoff.LongestRetry), nil)
	})
	return true
}

// MakeRoom reports whether it evicted anything. If not, the loop wakes when it may.
func (e *Evictor) MakeRoom(now time.Time) (evicted bool) {
	if e.Buffer.Queued < e.DB.Batch/2 && e.Buffer.Bytes < e.Buffer.Budget()/2 {
		return false // the settles in flight make room
	}
	for _, d := range e.Router.Destinations {
		if d.Pace.Failing() {
			evicted = e.trimRetries(d, now) || evicted
		}
	}
	over := e.over(now)
	if len(over) > 0 {
		e.giveBack(over, now)
	}
	return evicted || len(over) > 0
}

// giveBack returns to the table what exceeds the allowances of some destinations. The keys that
// are next stay, and each keeps an equal number of rows.
func (e *Evictor) giveBack(over []*state.Destination, now time.Time) {
	drops := make(map[*state.Destination]bool, len(over))
	for _, d := range over {
		drops[d] = d.Excludable() || !d.Dynamic && e.Pauses.Blocks(d)
		e.giveBackKeys(d, drops[d], now)
	}
	long := map[*state.Destination][]*state.Queue{}
	for _, q := range e.Buffer.Queues {
		if _, isOver := drops[q.Dest]; isOver && len(q.Waiting) > 1 {
			long[q.Dest] = append(long[q.Dest], q)
		}
	}
	for d, queues := range long {
		keep := admit.PerKey(d.Allowance, max(len(queues), d.ReadyKeys()))
		for _, q := range queues {
			switch {
			case len(q.Waiting) <= keep:
			case drops[d]:
				e.Buffer.DropBeyond(q, keep)
			case !e.skipBeyond(q, keep):
				e.HeldKeys.HoldBeyond(q, keep)
			}
		}
	}
	for _, d := range over {
		if d.Evicted {
			e.excluded[d] = progressOf(d)
		}
	}
}

// giveBackKeys returns the ready keys of a destination that are more than its allowance.
func (e *Evictor) giveBackKeys(d *state.Destination, drop bool, now time.Time) {
	if drop {
		if e.Search(d); d.Load.Batches > 0 { // otherwise a pause already excludes its topics
			e.exclude(d)
		}
	}
	kept := 0
	late := func(*state.Queue) bool { kept++; return kept > d.Allowance }
	e.Buffer.Unready(d, late, func(q *state.Queue) {
		switch {
		case drop:
			e.Buffer.Drop(q, nil)
		case !e.skipBeyond(q, 0):
			e.hold(q, func(rows []*state.Item) driver.Mark {
				return state.Deferred(rows[0], e.turn(d, len(rows), now), d.Judge.Cause())
			})
		}
	})
}

// skipBeyond reports whether it could skip the waiting rows of a key except the first keep.
func (e *Evictor) skipBeyond(q *state.Queue, keep int) bool {
	return len(q.Waiting) > keep && !q.Held && !e.HeldKeys.Has(q.Key) && e.Lookahead.SkipBeyond(q, keep)
}

// turn is how long to hold some rows of one key.
func (e *Evictor) turn(d *state.Destination, rows int, now time.Time) time.Duration {
	if !d.IsClosed() || e.Pauses.Blocks(d) {
		return e.Pauses.Deferral(d, now)
	}
	return d.Flow.Book(rows, d.Allowance, now, backoff.LongestRetry)
}

// holdReady holds those ready keys of a destination that match.
func (e *Evictor) holdReady(d *state.Destination, match func(*state.Queue) bool, mark func(rows []*state.Item) driver.Mark) {
	e.Buffer.Unready(d, match, func(q *state.Queue) { e.hold(q, mark) })
}

func (e *Evictor) hold(q *state.Queue, mark func(rows []*state.Item) driver.Mark) {
	if rows := e.Buffer.Cut(q, 0); len(rows) > 0 {
		e.HeldKeys.Hold(rows, mark(rows))
	}
}

func (e *Evictor) exclude(d *state.Destination) {
	d.Evicted, e.excluded[d] = true, progressOf(d)
	e.Changes.Note()
}

func (e *Evictor) include(d *state.Destination, now time.Time) {
	d.Evicted = false
	if delete(e.excluded, d); !d.IsOpen() {
		e.ReadAgain(now)
	}
}

// Stranded counts the buffered rows of destinations that a Drain does not wait for.
func (e *Evictor) Stranded() (rows int) {
	for _, d := range e.Router.Destinations {
		if e.Pauses.Blocks(d) && !d.WorthWaiting() {
			rows += d.Queued
		}
	}
	return rows
}
