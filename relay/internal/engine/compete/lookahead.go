package compete

import (
	"slices"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// A claim that probes a destination whose oldest events may be at fault also takes the rows behind
// its batch, up to these limits. They widen its choice of events, but it sends no more than a batch.
//
// That is the cheapest way past a run of failing events, because it marks no row and so reorders no
// key. Only a longer backlog needs the deferrals of [claimSearch].
const (
	lookaheadRows  = 4096
	lookaheadBytes = 8 << 20 // including the batch
)

// searched reports whether a destination is being probed, and its oldest events may be at fault.
func searched(d *destinations.Destination) bool { return d.IsHalfOpen() && d.WorthSearching() }

// wantsLookahead reports whether the probes of a topic may come from behind a batch. A handler's may
// not: its calls can take minutes, in which the other relays would find all those rows locked.
func wantsLookahead(t *destinations.Topic) bool {
	return t != nil && t.Dest != nil && t.Dest.Outlet.Handler == nil && searched(t.Dest)
}

// looksAhead reports whether the next claim does. One that follows an error does not, because the
// database may lack the time or the space for so many rows. Nor does one that follows a skipped
// claim, because a search may skip many in a row.
func (c *Competitor) looksAhead() bool {
	for t := range c.router.Topics() {
		if wantsLookahead(t) {
			return !c.narrow
		}
	}
	return false
}

func payloadBytes(rows []driver.Row) (n int64) {
	for i := range rows {
		n += int64(len(rows[i].Payload))
	}
	return n
}

// candidates returns the events behind a batch that may be sent: those for a searched destination
// that pass no earlier event of their key.
func (cl *claim) candidates(batch, ahead []driver.Row) (items []*buffer.Item) {
	if len(ahead) == 0 {
		return nil
	}
	c, seen := cl.c, map[driver.Key]bool{}
	for i := range batch {
		seen[batch[i].Key] = true
	}
	for i := range ahead {
		row := &ahead[i]
		follows := row.Key.Key != "" && seen[row.Key] || c.search.followsDeferred(row)
		seen[row.Key] = true
		t := c.router.Route(row)
		if follows || !wantsLookahead(t) || c.pauses.Topic(t) || c.unwritten.has(row) {
			continue
		}
		if it := buffer.Unbuffered(row, t, t.Dest); !c.screen.Stops(it) {
			items = append(items, it)
		}
	}
	return items
}

// reachesProbes reports whether a claim's lookahead offers as good probes as skipping its batch would.
func (cl *claim) reachesProbes(ahead []driver.Row, candidates []*buffer.Item) bool {
	passesDeferred := len(ahead) > len(cl.c.search.early)
	return cl.seesAll || passesDeferred && slices.ContainsFunc(candidates, func(it *buffer.Item) bool { return !hasFailed(it) })
}

// withinBatch leaves the last events of searched destinations to later claims, until no more than n
// are left. Candidates thus take no place from another destination.
func withinBatch(items []*buffer.Item, n int) []*buffer.Item {
	surplus := len(items) - n
	if surplus <= 0 {
		return items
	}
	slices.Reverse(items)
	items = slices.DeleteFunc(items, func(it *buffer.Item) bool {
		leftOut := surplus > 0 && wantsLookahead(it.Queue.Topic)
		if leftOut {
			surplus--
		}
		return leftOut
	})
	slices.Reverse(items)
	return items
}
