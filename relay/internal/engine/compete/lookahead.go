package compete

import (
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/judge"
)

// lookahead lets a claim take rows behind its batch when it probes a destination whose oldest events
// may be at fault. Those rows widen its choice of events, but it sends no more than a batch.
//
// That is the cheapest way past a run of failing events, because it marks no row and so reorders no
// key. Only a longer backlog needs the deferrals of [claimSearch].
//
// So many rows are costly to lock. A destination therefore earns them for a single claim, whenever its
// circuit opens while its events crowd a batch.
type lookahead struct {
	rows map[*destinations.Destination]int
}

const (
	lookaheadRows = 4096
	// lookaheadBytes includes the batch. Some stores read all rows of a claim before they apply its
	// limit on bytes, so the number of rows is estimated from it.
	lookaheadBytes = 8 << 20
	// Events crowd a batch if they are one in crowdedShare of its rows.
	crowdedShare = 4
)

// searched reports whether a destination is being probed, and its oldest events may be at fault.
func searched(d *destinations.Destination) bool { return d.IsHalfOpen() && d.WorthSearching() }

// earn is told of the events of a claim that has been sent. A handler earns nothing: its calls can take
// minutes, in which the other relays would find all those rows locked.
func (l *lookahead) earn(cl *claim, items []*buffer.Item, rows int) {
	if cl.c.rows < judge.ProbesPerRound { // its batch would have room only for the youngest events
		return
	}
	events := map[*destinations.Destination]int{}
	for _, it := range items {
		if d := it.Queue.Topic.Dest; d != nil && d.IsOpen() && d.Outlet.Handler == nil {
			events[d]++
		}
	}
	for d, n := range events {
		if crowdedShare*n >= rows {
			fit := min(lookaheadBytes, cl.c.cfg.Share.Budget) * int64(rows) / max(cl.bytes, 1)
			l.rows[d] = int(min(fit-int64(cl.c.rows), lookaheadRows))
		}
	}
}

// take returns the destinations for which the next claim looks ahead, and by how many rows.
func (l *lookahead) take() (taken map[*destinations.Destination]int) {
	for d, rows := range l.rows {
		if d.IsOpen() {
			continue
		}
		if delete(l.rows, d); searched(d) && rows > 0 {
			if taken == nil {
				taken = map[*destinations.Destination]int{}
			}
			taken[d] = rows
		}
	}
	return taken
}

// giveBack is for a claim that left out the retries and found no probe, so that another follows at once.
func (l *lookahead) giveBack(taken map[*destinations.Destination]int) { maps.Copy(l.rows, taken) }

// rowsAhead is how many rows a claim takes behind its batch.
func (cl *claim) rowsAhead() (most int) {
	for _, rows := range cl.ahead {
		most = max(most, rows)
	}
	return most
}

// looksAheadIn reports whether the probes of a topic may come from behind the batch.
func (cl *claim) looksAheadIn(t *destinations.Topic) bool { return t != nil && cl.ahead[t.Dest] > 0 }

// leavesNone reports whether a claim has all rows that are due. A store may give each topic an equal
// share of the limit.
func leavesNone(rows []storeapi.Row, limit int, budget int64) bool {
	ofTopic, most := map[string]int{}, 0
	for i := range rows {
		ofTopic[rows[i].Topic]++
		most = max(most, ofTopic[rows[i].Topic])
	}
	return most < limit/max(len(ofTopic), 1) && payloadBytes(rows) < budget
}

func payloadBytes(rows []storeapi.Row) (n int64) {
	for i := range rows {
		n += int64(len(rows[i].Payload))
	}
	return n
}

// candidates returns the events behind a batch that may be sent: those for a searched destination
// that pass no earlier event of their key.
func (cl *claim) candidates(batch, ahead []storeapi.Row) (items []*buffer.Item) {
	if len(ahead) == 0 {
		return nil
	}
	c, seen := cl.c, map[storeapi.Key]bool{}
	for i := range batch {
		seen[batch[i].Key] = true
	}
	for i := range ahead {
		row := &ahead[i]
		follows := row.Key.Key != "" && seen[row.Key] || c.search.followsDeferred(row)
		seen[row.Key] = true
		t := c.router.Route(row)
		if follows || !cl.looksAheadIn(t) || cl.leavesAlone(row, t) {
			continue
		}
		if it := buffer.Unbuffered(row, t, t.Dest); !c.screen.Stops(it) {
			items = append(items, it)
		}
	}
	return items
}

// reachesProbes reports whether a claim's lookahead offers as good probes as skipping its batch would.
func (cl *claim) reachesProbes(ahead []storeapi.Row, candidates []*buffer.Item) bool {
	passesDeferred := len(ahead) > len(cl.c.search.early)
	return cl.seesAll || passesDeferred && slices.ContainsFunc(candidates, func(it *buffer.Item) bool { return !hasFailed(it) })
}

// withinBatch leaves the last events of searched destinations to later claims, until no more than n
// are left. Candidates thus take no place from another destination.
func (cl *claim) withinBatch(items []*buffer.Item, n int) []*buffer.Item {
	surplus := len(items) - n
	if surplus <= 0 {
		return items
	}
	slices.Reverse(items)
	items = slices.DeleteFunc(items, func(it *buffer.Item) bool {
		leftOut := surplus > 0 && cl.looksAheadIn(it.Queue.Topic)
		if leftOut {
			surplus--
		}
		return leftOut
	})
	slices.Reverse(items)
	return items
}
