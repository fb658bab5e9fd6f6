package fairness

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// look is a fetch of the topics that have skipped rows.
//
// It leaves their ids out, as every fetch does with the buffered ones. It therefore brings the lowest
// rows that the relay has not seen, wherever they lie in the backlog and whenever they committed. It
// also recalls the next skipped rows of each destination, by not leaving them out.
//
// A look costs time for each skipped row, in some stores once for each topic. So looks take turns with
// ordinary fetches, which read all other topics.
type look struct {
	skipped  *skippedRows
	recalled []*skippedKey
	probed   []*skippedRow
	crowded  map[*destinations.Destination]bool // some of their keys did not get a turn
	cut      bool                               // more rows would have been recalled
	found    bool                               // it has brought a new row of a topic that has skipped rows
}

// newLook turns a query into a look. Half of its rows stay free for those that are new.
func newLook(s *skippedRows, q *storeapi.FetchQuery, allowance func(*destinations.Destination) int, now time.Time) *look {
	l, room := &look{skipped: s, crowded: map[*destinations.Destination]bool{}}, max(q.Rows/2, 1)
	for d := range s.turns {
		room -= l.recall(d, d.Flow.Refill(allowance(d), d.Outlet.Concurrency(), d.Load, now), room)
	}
	l.cut = room == 0
	q.Peek, q.Arm = false, 0 // stores pass over rows fastest in an ordinary fetch
	q.Skip = sortedSet(slices.Concat(q.Skip, l.hide()))
	probe := slices.Clone(q.Probe)
	for _, row := range l.probed {
		probe = append(probe, row.ID)
	}
	q.Probe = sortedSet(probe)
	return l
}

func sortedSet(ids []storeapi.RowID) []storeapi.RowID {
	slices.SortFunc(ids, adapter.CompareIDs)
	return slices.Compact(ids)
}

// recall chooses up to most rows that fill a destination's allowance, and returns their number. The
// keys that have had their turn go to the end of the line.
func (l *look) recall(d *destinations.Destination, allowance, most int) (rows int) {
	b, line := l.skipped.buffer, l.skipped.turns[d]
	perKey, freePlaces := admit.PerKey(allowance, len(line)), allowance-b.Ready.FirstAttempts(d)
	served := 0
	for ; served < len(line) && freePlaces > 0 && rows < most; served++ {
		k, buffered := line[served], 0
		if q := b.Queue(k.name.Key); q != nil {
			buffered = q.Len()
		}
		if buffered == 0 { // rows that wait behind a slow request take no place from other keys
			freePlaces--
		}
		if n := min(perKey-buffered, len(k.rows), most-rows); n > 0 {
			k.recalled = n
			l.recalled = append(l.recalled, k)
			rows += n
		}
	}
	l.crowded[d] = served < len(line)
	l.skipped.turns[d] = append(line[served:], line[:served]...)
	return rows
}

// hide returns the ids that the look leaves out, and chooses those that it must look up. As in
// [buffer.Exclusion], an id may belong to another event by now. A row is looked up once, and is then
// covered by the witnesses of its topic.
func (l *look) hide() []storeapi.RowID {
	ids, topics := make([]storeapi.RowID, 0, l.skipped.rows), map[string]witnesses{}
	for _, line := range l.skipped.turns {
		for _, k := range line {
			w := topics[k.name.Topic]
			for i := range k.rows {
				switch row := &k.rows[i]; {
				case i < k.recalled:
					row.confirmed = false // unless it comes
				case row.confirmed:
					ids = append(ids, row.ID)
					w.consider(row)
				default:
					ids = append(ids, row.ID)
					l.probed = append(l.probed, row)
				}
			}
			if w.highest != nil {
				topics[k.name.Topic] = w
			}
		}
	}
	for _, w := range topics {
		l.probed = append(l.probed, w.highest, w.newest)
	}
	return ids
}

// witnesses are the two rows of a topic that show, while they are in the table, that no id was reused.
type witnesses struct{ highest, newest *skippedRow }

func (w *witnesses) consider(row *skippedRow) {
	if w.highest == nil || adapter.CompareIDs(row.ID, w.highest.ID) > 0 {
		w.highest = row
	}
	if w.newest == nil || row.queued >= w.newest.queued {
		w.newest = row
	}
}

// confirm reports whether the look has left out only the skipped rows. If that is not certain, all
// are forgotten.
func (l *look) confirm(probed map[storeapi.RowID]storeapi.Ref) bool {
	for _, row := range l.probed {
		if ref, ok := probed[row.ID]; ok && !row.is(ref) {
			l.skipped.forgetAll()
			return false
		}
		row.confirmed = true
	}
	return true
}

// Placement is where a row goes that was read.
type Placement int

// The placements. Only a look has others than ToBuffer.
const (
	ToBuffer  Placement = iota
	ToSkipped           // it has joined its key's list
	ToHeld              // it follows skipped rows of its key, and no more fit
	ToTable             // its key has changed in the table, and must be read again from its first row
)

// place decides about a row of the reply, and skips it if that is the decision.
func (l *look) place(row *storeapi.Row, t *destinations.Topic) Placement {
	s := l.skipped
	k := s.keys[skipNameOf(row)]
	if k != nil && k.recalled > 0 {
		return l.placeRecalled(k, row)
	}
	l.found = l.found || s.topics[t.Name] > 0
	d := s.router.Destination(t, row)
	if k != nil && !s.fits(1) {
		return ToHeld
	}
	if k == nil && !l.waitsForTurn(row, d) {
		return ToBuffer
	}
	s.skip(row, t, d)
	return ToSkipped
}

// waitsForTurn reports whether a new key lines up behind the skipped keys of its destination.
func (l *look) waitsForTurn(row *storeapi.Row, d *destinations.Destination) bool {
	return l.crowded[d] && l.skipped.fits(1) && l.skipped.buffer.Queue(row.Key) == nil
}

func (l *look) placeRecalled(k *skippedKey, row *storeapi.Row) Placement {
	if !k.rows[0].is(row.Ref) {
		l.skipped.forget(k)
		return ToTable
	}
	l.skipped.removeFirst(k)
	return ToBuffer
}

// end is told that the rows of the reply are placed. dropped says that some must be read again.
// forgot says that recalled rows were gone or no longer ours, so that their keys were forgotten.
func (l *look) end(f *storeapi.Fetched, dropped bool) (outcome cadence.LookOutcome, forgot bool) {
	missing := false
	for _, k := range l.recalled {
		if k.recalled == 0 {
			continue
		}
		missing = true
		if !f.More {
			l.skipped.forget(k)
			forgot = true
		}
	}
	closed := slices.ContainsFunc(f.Closed, func(r storeapi.Row) bool { return l.skipped.topics[r.Topic] > 0 })
	advanced := l.found || closed && !dropped
	switch {
	case f.More && advanced:
		return cadence.LookSearching, forgot
	case l.cut, missing, f.More && dropped:
		return cadence.LookIncomplete, forgot
	}
	return cadence.LookComplete, forgot
}
