package buffer

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Lookahead owns the skipped rows: those that exceed a slow destination's allowance in a topic
// that has other destinations too.
//
// A store can leave a topic out, but not a destination, and holding the rows would write each of
// them. So the relay keeps only their ids, and reads such a topic with a special fetch, a look.
// A look leaves those ids out as it does the buffered ones. It therefore brings the lowest rows
// that the relay has not seen, wherever they lie in the backlog and whenever they committed. It
// also recalls the next skipped rows of each destination, by not leaving them out. A look costs
// time for each skipped row, in some stores once for each topic. So looks read only the topics that
// have skipped rows, and take turns with ordinary reads, which leave those topics out.
//
// A key stays in order because its skipped rows are a list that follows its rows in the buffer.
// Only the first of the list may enter the buffer, and a new row joins its end. If anything else
// happens to the key, the list is forgotten. That is always safe, since the table has the rows.
type Lookahead struct {
	*env.Env
	Router  *destinations.Router
	Pauses  *destinations.Pauses
	Buffer  *Buffer
	Changes *Changes

	keys   map[skipName]*skippedKey
	Lines  map[*state.Destination][]*skippedKey // in the order of their turns, with some that are forgotten
	topics map[string]int                       // the number of keys of each
	Rows   int
	Added  int       // counts the rows that were ever skipped
	next   time.Time // of the next look

	failures int       // of the latest looks, one after the other
	limit    int       // a bound on rows that failures have set; 0 if there is none
	limited  time.Time // when they did
}

// skipName names a key, or a row without a key.
type skipName struct {
	driver.Key
	id driver.RowID
}

func skipNameOf(r *driver.Row) skipName {
	if r.Key.Key == "" {
		return skipName{r.Key, r.ID}
	}
	return skipName{Key: r.Key}
}

type skippedKey struct {
	name     skipName
	route    *routing.Route // that gave its rows their destinations
	lane     uint8
	rows     []skippedRow // empty once it is forgotten
	recalled int          // how many of the first rows the look in flight has yet to bring
}

type skippedRow struct {
	driver.Ref
	dest      *state.Destination
	queued    int64 // in microseconds
	confirmed bool  // the last look has shown that it is in the table
}

// Look is what one such fetch has asked for.
type Look struct {
	recalled []*skippedKey
	probed   []*skippedRow
	crowded  map[*state.Destination]bool // some of their keys did not get a turn
	cut      bool                        // more rows would have been recalled
	found    bool                        // it has brought a new row of a topic that has skipped rows
}

const (
	// lookEvery lets a destination get its next rows when it has sent half of its allowance.
	lookEvery = admit.Horizon / 2
	// skippedFetches bounds the skipped rows, in fetches, and thereby the cost of a look.
	skippedFetches = 64
	// mostSkipped bounds them for any batch size, because one statement lists them all.
	mostSkipped = 128_000
	// limitLife is how long the lower bound that failed looks have set applies.
	limitLife = time.Hour
	// These are the bytes in memory, beside the key's text.
	skippedKeyBytes, skippedRowBytes = 200, 112
)

func (l *Lookahead) Reset() {
	l.keys, l.Lines, l.topics = map[skipName]*skippedKey{}, map[*state.Destination][]*skippedKey{}, map[string]int{}
	l.Rows = 0
	l.Buffer.lend(-l.Buffer.lent)
}

// Due reports whether the next fetch must be a look. If one will be, the loop wakes then.
func (l *Lookahead) Due(now time.Time) bool { return l.Rows > 0 && l.Loop.Reached(l.next, now) }

// Without adds the topics that only a look may read.
func (l *Lookahead) Without(topics []string) []string {
	return slices.AppendSeq(topics, maps.Keys(l.topics))
}

// Others adds the topics that a look leaves out. Ids are listed for one schema at a time, so the
// topics of other schemas add nothing to its cost.
func (l *Lookahead) Others(topics []string) []string {
	schemas := map[string]bool{}
	for name := range l.topics {
		schemas[l.Router.Topic(name).Schema] = true
	}
	for name, t := range l.Router.Topics {
		if schemas[t.Schema] && l.topics[name] == 0 && !l.Router.Unread(t) {
			topics = append(topics, name)
		}
	}
	return topics
}

// serves reports whether a destination's rows may be skipped. An outage can last for hours, so its
// rows are held instead. So are those of a Drain, which ends with a fetch that leaves nothing out.
func (l *Lookahead) serves(d *state.Destination) bool {
	return d.Dynamic && d.IsClosed() && !l.Pauses.Blocks(d) && !l.Loop.Once
}

// fits reports whether so many more rows may be skipped. They may use half of the buffer's memory.
func (l *Lookahead) fits(rows int) bool {
	return l.Rows+rows <= cmp.Or(l.limit, min(skippedFetches*l.DB.Batch, mostSkipped)) && l.Buffer.lent+int64(rows)*skippedRowBytes <= l.Share.Budget/2
}

// SkipBeyond skips the waiting rows of a key except the first keep, and reports whether it could.
// No read may be in flight, and the key must have no held rows.
func (l *Lookahead) SkipBeyond(q *state.Queue, keep int) bool {
	if !l.serves(q.Dest) || !l.fits(len(q.Waiting)-keep) {
		return false
	}
	items := l.Buffer.Cut(q, keep)
	rows := make([]skippedRow, len(items))
	for i, it := range items {
		rows[i] = skippedRow{Ref: it.Row.Ref, dest: it.Dest, queued: it.Row.Queued.UnixMicro()}
	}
	k := l.key(&items[0].Row, q.Topic, q.Dest)
	k.rows = append(rows, k.rows...)
	l.count(len(rows))
	l.Buffer.Release(items)
	return true
}

// key returns the list of a row's key. A new one gets the last turn of the destination.
func (l *Lookahead) key(row *driver.Row, t *state.Topic, d *state.Destination) *skippedKey {
	name := skipNameOf(row)
	if k := l.keys[name]; k != nil {
		return k
	}
	name = skipName{driver.Key{t.Name, strings.Clone(row.Key.Key)}, name.id} // a store's strings may share memory with payloads
	k := &skippedKey{name: name, route: t.Route, lane: driver.LaneOf(row.Key.Key, row.EventID)}
	l.keys[name], l.Lines[d] = k, append(l.Lines[d], k)
	l.topics[t.Name]++
	l.Buffer.lend(k.bytes())
	return k
}

func (k *skippedKey) bytes() int64 { return skippedKeyBytes + int64(len(k.name.Key.Key)) }

func (l *Lookahead) count(rows int) {
	l.Rows, l.Added = l.Rows+rows, l.Added+max(rows, 0)
	l.Buffer.lend(int64(rows) * skippedRowBytes)
}

// RowsOf returns the number of a key's skipped rows.
func (l *Lookahead) RowsOf(key driver.Key) int {
	if k := l.keys[skipName{Key: key}]; k != nil {
		return len(k.rows)
	}
	return 0
}

// Touched is told of a key that was held, released or dropped from the buffer.
func (l *Lookahead) Touched(key driver.Key) {
	if k := l.keys[skipName{Key: key}]; k != nil && key.Key != "" {
		l.forget(k)
	}
}

// forget lets reads bring the rows of a key again.
func (l *Lookahead) forget(k *skippedKey) {
	l.count(-len(k.rows))
	l.Buffer.lend(-k.bytes())
	k.rows, k.recalled = nil, 0
	delete(l.keys, k.name)
	if l.topics[k.name.Topic]--; l.topics[k.name.Topic] == 0 {
		delete(l.topics, k.name.Topic)
	}
	if len(l.keys) == 0 {
		l.Reset() // a map keeps its largest size
	}
}

// Begin turns a fetch into a look. Half of its rows stay free for those that are new.
func (l *Lookahead) Begin(q *driver.FetchQuery, allowance func(*state.Destination) int, now time.Time) *Look {
	lk, room := &Look{crowded: map[*state.Destination]bool{}}, max(q.Rows/2, 1)
	l.next = now.Add(min(lookEvery, l.DB.PollInterval))
	if now.Sub(l.limited) > limitLife {
		l.limit = 0
	}
	l.tidy(q.Lanes)
	for d := range l.Lines {
		room -= l.recall(lk, d, d.Flow.Refill(allowance(d), d.Outlet.Concurrency, d.Load, now), room)
	}
	lk.cut = room == 0
	q.Peek, q.Arm = false, 0 // stores pass over rows fastest in an ordinary fetch
	q.Skip, q.Probe = slices.Concat(q.Skip, l.hide(lk)), slices.Clone(q.Probe)
	for _, row := range lk.probed {
		q.Probe = append(q.Probe, row.ID)
	}
	slices.SortFunc(q.Skip, state.CompareIDs)
	slices.SortFunc(q.Probe, state.CompareIDs)
	q.Skip, q.Probe = slices.Compact(q.Skip), slices.Compact(q.Probe)
	return lk
}

// tidy forgets the keys that may no longer be skipped, and puts each other key into the line of the
// destination that it waits for. No read is in flight, so none can bring a later row of a forgotten
// key. lanes is as [FetchQuery].Lanes.
func (l *Lookahead) tidy(lanes *driver.Lanes) {
	moved := map[*state.Destination][]*skippedKey{}
	for d, line := range l.Lines {
		line = slices.DeleteFunc(line, func(k *skippedKey) bool {
			if k.recalled = 0; len(k.rows) == 0 {
				return true
			}
			next := l.awaited(k)
			switch {
			case !l.current(k, lanes) || !l.serves(next):
				l.forget(k)
			case next != d:
				moved[next] = append(moved[next], k)
			default:
				return false
			}
			return true
		})
		if l.Rows == 0 {
			return
		}
		if l.Lines[d] = line; len(line) == 0 {
			delete(l.Lines, d)
		}
	}
	for d, keys := range moved {
		l.Lines[d] = append(l.Lines[d], keys...)
	}
}

// awaited returns the destination of a key's next row. The rows of a key may go to several in turn.
func (l *Lookahead) awaited(k *skippedKey) *state.Destination {
	d := k.rows[0].dest
	if q := l.Buffer.Queues[k.name.Key]; q != nil && len(q.Waiting) > 0 {
		d = q.Waiting[0].Dest
	}
	return cmp.Or(l.Router.Destinations[d.ID], d) // the router may have pruned it and made it again
}

// current reports whether a key is still this relay's to send, and by the same route.
func (l *Lookahead) current(k *skippedKey, lanes *driver.Lanes) bool {
	t := l.Router.Topic(k.name.Topic)
	return t.Route == k.route && !l.Router.Paused(t) && (lanes == nil || lanes.Has(k.lane))
}

// recall chooses up to most rows that fill a destination's allowance, and returns their number.
// Rows that wait behind a slow request take no turn from other keys, which could use a free slot.
func (l *Lookahead) recall(lk *Look, d *state.Destination, allowance, most int) (rows int) {
	line, turns := l.Lines[d], allowance-len(d.Ready)
	each, at := admit.PerKey(allowance, len(line)), 0
	for ; at < len(line) && turns > 0 && rows < most; at++ {
		k, waiting := line[at], 0
		if q := l.Buffer.Queues[k.name.Key]; q != nil {
			waiting = len(q.Waiting)
		}
		if waiting == 0 {
			turns--
		}
		if n := min(each-waiting, len(k.rows), most-rows); n > 0 {
			k.recalled, lk.recalled = n, append(lk.recalled, k)
			rows += n
		}
	}
	lk.crowded[d] = at < len(line)
	l.Lines[d] = append(line[at:], line[:at]...)
	return rows
}

// hide returns the ids that a look leaves out, and chooses those that it must look up. As in
// [exclusion], a topic's highest and newest rows are witnesses that no other id was reused.
func (l *Lookahead) hide(lk *Look) []driver.RowID {
	type witnesses struct{ highest, newest *skippedRow }
	ids, topics := make([]driver.RowID, 0, l.Rows), map[string]witnesses{}
	for _, line := range l.Lines {
		for _, k := range line {
			w := topics[k.name.Topic]
			for i := range k.rows {
				row := &k.rows[i]
				if i < k.recalled {
					row.confirmed = false // unless it comes
					continue
				}
				if ids = append(ids, row.ID); !row.confirmed {
					lk.probed = append(lk.probed, row)
					continue
				}
				if w.highest == nil || state.CompareIDs(row.ID, w.highest.ID) > 0 {
					w.highest = row
				}
				if w.newest == nil || row.queued >= w.newest.queued {
					w.newest = row
				}
			}
			if w.highest != nil {
				topics[k.name.Topic] = w
			}
		}
	}
	for _, w := range topics {
		lk.probed = append(lk.probed, w.highest, w.newest)
	}
	return ids
}

// Returned is told whether a look has failed. An ordinary fetch must succeed before the next look, so
// a second failure suggests that the store cannot take so many ids. From then on, only half are kept.
func (l *Lookahead) Returned(failed bool, now time.Time) {
	if l.failures++; !failed {
		l.failures = 0
	}
	if l.failures < 2 {
		return
	}
	l.failures, l.limit, l.limited = 0, max(l.Rows/2, min(l.DB.Batch, mostSkipped)), now
	l.Reset()
	l.Changes.Gap()
}

// Confirm takes in [Fetched].Probed, and reports whether a look has left out only the skipped
// rows. If that is not certain, all are forgotten.
func (l *Lookahead) Confirm(lk *Look, probed map[driver.RowID]driver.Ref) bool {
	for _, row := range lk.probed {
		if ref, ok := probed[row.ID]; ok && !row.is(ref) {
			l.Reset()
			return false
		}
		row.confirmed = true
	}
	return true
}

func (r *skippedRow) is(ref driver.Ref) bool {
	return ref.ID == r.ID && state.IsEvent((&driver.Row{Ref: r.Ref}), ref)
}

// placement is where a row goes that was read.
type placement int

const (
	ToBuffer placement = iota
	ToSkipped
	ToHeld  // it follows skipped rows of its key, and no more fit
	ToTable // its key has changed in the table, and must be read again from its first row
)

// Place decides about a row that was read, and skips it if that is the decision. lk is nil if the
// read was no look, and so has left out every topic with skipped rows.
func (l *Lookahead) Place(lk *Look, row *driver.Row, t *state.Topic) placement {
	if lk == nil {
		return ToBuffer
	}
	k := l.keys[skipNameOf(row)]
	if k != nil && k.recalled > 0 {
		return l.takeFirst(k, row)
	}
	lk.found = lk.found || l.topics[t.Name] > 0
	d := l.Router.Destination(t, row)
	switch {
	case k == nil:
		if !lk.crowded[d] || !l.fits(1) || l.Buffer.Queues[row.Key] != nil {
			return ToBuffer
		}
		k = l.key(row, t, d)
	case !l.fits(1):
		return ToHeld
	}
	k.rows = append(k.rows, skippedRow{Ref: row.Ref, dest: d, queued: row.Queued.UnixMicro(), confirmed: true})
	l.count(1)
	return ToSkipped
}

// takeFirst removes the first row of a list, if row is that one.
func (l *Lookahead) takeFirst(k *skippedKey, row *driver.Row) placement {
	if !k.rows[0].is(row.Ref) {
		l.forget(k)
		return ToTable
	}
	k.rows, k.recalled = k.rows[1:], k.recalled-1
	if l.count(-1); len(k.rows) == 0 {
		l.forget(k)
	}
	return ToBuffer
}

// End is told that the rows of a look are placed. dropped says that some must be read again. The
// next look follows soon, unless this one has brought all that it should. Except in a search through
// new rows, it leaves ordinary reads as much time as this one took.
func (l *Lookahead) End(lk *Look, f *driver.Fetched, dropped bool, sent, now time.Time) {
	missing := false
	for _, k := range lk.recalled {
		if missing = missing || k.recalled > 0; k.recalled > 0 && !f.More { // its rows are gone, or no longer ours
			l.forget(k)
			l.Changes.Gap()
		}
	}
	closed := slices.ContainsFunc(f.Closed, func(r driver.Row) bool { return l.topics[r.Topic] > 0 })
	switch {
	case f.More && (lk.found || closed && !dropped):
		l.next = now
		return
	case lk.cut || missing || f.More && dropped: // without a rest, it might only repeat this one
		l.next = backoff.Earliest(l.next, now.Add(RereadAfter))
	}
	l.next = backoff.Latest(l.next, now.Add(now.Sub(sent)))
}

// RereadAfter is the wait before a key is read again whose next row was not held yet.
const RereadAfter = 20 * time.Millisecond
