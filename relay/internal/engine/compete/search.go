package compete

import (
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// claimSearch lets competing claims look behind rows that all fail, and owns the keys that it has
// passed over.
//
// If no probe of a full claim passes, its rows are deferred until after the next probe, which thus
// comes from the rows behind them. The destination may simply be down, and an outage should reorder
// no key. So a claim that may lack the deferred rows sends no later row of their keys,
// until they have had their try.
//
// Another relay may reach the destination long before that probe. The database therefore holds the
// rows for at most longestHold, and the claim that meets them too early defers them again.
//
// Each full claim that fails also extends the time of the rows before it, so that the search advances.
// It restarts from the oldest rows when that time runs out: at the end of the outbox, or when
// deferring them all takes longer than the first retry. That bounds its writes and its memory.
type claimSearch struct {
	keys map[storeapi.Key]*deferredKey
	due  time.Time // of the deferred rows
	// early has the rows that the database releases before their time.
	early map[storeapi.RowID]earlyRow
}

type deferredKey struct {
	first storeapi.RowID // it may be probed again
	rows  map[storeapi.RowID]bool
}

type earlyRow struct {
	dest *destinations.Destination
	due  time.Time
	held bool // the database now holds the row until it is due
}

// longestHold is well below the 5 s for which a healthy event may wait.
const longestHold = 3 * time.Second

// hold returns the mark that keeps a row out of this relay's probes for a time. A row of a dynamic
// destination is held for all of it: claims cannot exclude its topic, and would keep meeting it.
func (s *claimSearch) hold(it *buffer.Item, wait time.Duration) storeapi.Mark {
	m := it.PassedOver()
	m.After = min(wait, backoff.LongestRetry)
	if wait > longestHold && !it.Dest.Dynamic() {
		s.early[m.ID], m.After = earlyRow{dest: it.Dest, due: time.Now().Add(wait)}, longestHold
	}
	return m
}

// holdAgain defers the rows that would be probed before their time, and reports whether there were any.
func (s *claimSearch) holdAgain(cl *claim, items []*buffer.Item) (held bool) {
	maps.DeleteFunc(s.early, func(_ storeapi.RowID, r earlyRow) bool { return time.Until(r.due) <= 0 })
	for _, it := range items {
		r, early := s.early[it.Row.ID]
		wouldBeProbed := cl.full && it.Dest.IsHalfOpen()
		if early && !r.held && wouldBeProbed {
			s.early[it.Row.ID] = earlyRow{dest: r.dest, due: r.due, held: true}
			cl.Add(buffer.Verdict{Mark: s.hold(it, max(time.Until(r.due), 0))})
			held = true
		}
	}
	return held
}

// extend keeps the rows that were passed over before these events out of the next probes too.
func (s *claimSearch) extend(sent []*buffer.Item) {
	due := map[*destinations.Destination]time.Time{}
	for _, it := range sent {
		due[it.Dest] = time.Now().Add(it.PassedOver().After)
	}
	for id, r := range s.early {
		if at, ok := due[r.dest]; ok {
			s.early[id], s.due = earlyRow{dest: r.dest, due: at}, instant.Later(s.due, at)
		}
	}
}

// skip reports whether a claim should leave the probes to the next, and defers the rows that would
// fill that one too. Events that have failed would otherwise take round after round, while those
// that were passed over wait behind them without a try.
func (s *claimSearch) skip(cl *claim, items []*buffer.Item) bool {
	if s.keys == nil || len(items) == 0 {
		return false
	}
	if s.holdAgain(cl, items) {
		return true
	}
	for _, it := range items {
		if d := it.Dest; !d.IsHalfOpen() || !d.WorthSearching() || d.Judge.Pauses() > destinations.SearchRounds {
			return false
		}
	}
	var hopeless []*buffer.Item
	failing, untried := outlastedKeys(items), false
	for _, it := range items {
		switch failures := it.Row.Failures.Uncounted; {
		case failing[it.Row.Key], failures > 0 && it.Dest.Judge.Outlasted(it.EventRef(), failures):
			hopeless = append(hopeless, it)
		case failures == 0 && it.Standing().Rank == 0:
			untried = true
		}
	}
	if !cl.full {
		return cl.fresh && !untried
	}
	if untried { // better probes may follow, but are not worth reordering a key
		hopeless = slices.DeleteFunc(hopeless, func(it *buffer.Item) bool { return it.Row.Key.Key != "" && !it.Standing().Own })
	}
	if 2*len(hopeless) <= len(items) {
		return false
	}
	for _, it := range hopeless {
		wait := max(backoff.FirstRetry, deferFactor*cl.c.passing)
		if it.Row.Failures.Uncounted > 0 { // an untried event is healthy as soon as its key recovers
			wait = max(wait, cl.c.pace.leastWait())
		}
		cl.Add(buffer.Verdict{Mark: it.Deferred(wait, nil)})
	}
	return true
}

// outlastedKeys returns the keys with an event that has failed, and has not passed although its
// destination has answered others since. No key is held, so the untried events of such keys
// collect at the head of the outbox. They are no better as probes than the event that has failed.
func outlastedKeys(items []*buffer.Item) map[storeapi.Key]bool {
	keys, seen := map[storeapi.Key]bool{}, map[*destinations.Destination]bool{}
	for _, it := range items {
		d := it.Dest
		if failures := it.Row.Failures.Uncounted; failures > 0 && d.Judge.Outlasted(it.EventRef(), failures) {
			keys[it.Row.Key] = it.Row.Key.Key != ""
		}
		if seen[d] {
			continue
		}
		seen[d] = true
		for ref := range d.Judge.Failing() {
			if d.Judge.Outlasted(ref, 0) {
				keys[ref.Key] = ref.Key.Key != ""
			}
		}
	}
	return keys
}

// split returns the events that a claim may send, and those that wait for the deferred rows: the later
// events of their keys, and events that keep failing, whose probes would waste a round and extend the search.
func (s *claimSearch) split(cl *claim, items []*buffer.Item) (free, behind []*buffer.Item) {
	late := time.Since(s.due)
	complete := !cl.unmarkedOnly && late > admit.Silence // the wait begins with its mark
	noneLeft := complete && !cl.sparing && cl.retries == 0
	if noneLeft || late > backoff.LongestRetry {
		s.keys, s.early = nil, nil
	}
	if complete || s.keys == nil {
		return items, nil
	}
	waiting := map[storeapi.Key]bool{} // an earlier row may have been locked or held when its key was passed over
	for _, it := range items {
		poorProbe := it.Dest.IsHalfOpen() && it.Standing().Own
		if s.followsDeferred(&it.Row) || poorProbe || waiting[it.Row.Key] {
			behind, waiting[it.Row.Key] = append(behind, it), it.Row.Key.Key != ""
		} else {
			free = append(free, it)
		}
	}
	return free, behind
}

// followsDeferred reports whether a row must wait for an earlier one of its key that was passed over.
func (s *claimSearch) followsDeferred(row *storeapi.Row) bool {
	k := s.keys[row.Key]
	return k != nil && k.first != row.ID
}

// tried is told of a row that has passed, or has failed outside an outage. Its key need not wait for it.
func (s *claimSearch) tried(row *storeapi.Row) {
	if k := s.keys[row.Key]; k != nil {
		if delete(k.rows, row.ID); len(k.rows) == 0 {
			delete(s.keys, row.Key)
		}
	}
}

// await makes the later rows of a key wait for a deferred row.
func (s *claimSearch) await(row *storeapi.Row) *deferredKey {
	k := s.keys[row.Key]
	if k == nil {
		k = &deferredKey{first: row.ID, rows: map[storeapi.RowID]bool{}}
		s.keys[row.Key] = k
	}
	k.rows[row.ID] = true
	return k
}

// passOver returns the marks that take the rows of a claim out of the next one's way.
func (s *claimSearch) passOver(cl *claim, sent, behind []*buffer.Item) (marks []storeapi.Mark) {
	if !cl.full || cl.seesAll {
		return nil
	}
	hopeful := func(it *buffer.Item) bool {
		down := it.Dest.FailedAgain() && it.Dest.IsOpen()
		eventsMayBeAtFault := it.Dest.WorthSearching() || cl.doubtful && it.Standing().Rank != 0
		return !down || !eventsMayBeAtFault
	}
	if cl.Len() == cl.uncounted && !slices.ContainsFunc(heads(sent), hopeful) {
		if s.keys == nil {
			s.keys, s.early = map[storeapi.Key]*deferredKey{}, map[storeapi.RowID]earlyRow{}
		}
		s.extend(sent)
		seen := map[storeapi.Key]bool{}
		for _, it := range sent {
			m := it.PassedOver()
			if it.Standing().Own { // later events of its key have passed it already
				m.After = max(m.After, cl.c.pace.leastWait())
				marks = append(marks, m)
				continue
			}
			marks, s.due = append(marks, s.hold(it, m.After)), instant.Later(s.due, time.Now().Add(m.After))
			if it.Row.Key.Key == "" {
				continue
			}
			if k := s.await(&it.Row); !seen[it.Row.Key] {
				k.first, seen[it.Row.Key] = it.Row.ID, true
			}
		}
	}
	for _, it := range behind {
		marks = append(marks, s.hold(it, max(time.Until(s.due), 0)))
		if !it.Standing().Own { // later events of its key have passed it already
			s.await(&it.Row)
		}
	}
	return marks
}
