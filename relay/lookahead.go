package relay

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/relay/internal/admit"
)

// lookahead owns the skipped rows: those that exceed a slow destination's allowance in a topic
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
type lookahead struct {
	*env
	router  *router
	pauses  *pauses
	buffer  *buffer
	changes *changes

	keys   map[skipName]*skippedKey
	lines  map[*destination][]*skippedKey // in the order of their turns, with some that are forgotten
	topics map[string]int                 // the number of keys of each
	rows   int
	added  int       // counts the rows that were ever skipped
	next   time.Time // of the next look

	failures int       // of the latest looks, one after the other
	limit    int       // a bound on rows that failures have set; 0 if there is none
	limited  time.Time // when they did
}

// skipName names a key, or a row without a key.
type skipName struct {
	Key
	id RowID
}

func skipNameOf(r *Row) skipName {
	if r.Key.Key == "" {
		return skipName{r.Key, r.ID}
	}
	return skipName{Key: r.Key}
}

type skippedKey struct {
	name     skipName
	route    *route // that gave its rows their destinations
	lane     uint8
	rows     []skippedRow // empty once it is forgotten
	recalled int          // how many of the first rows the look in flight has yet to bring
}

type skippedRow struct {
	Ref
	dest      *destination
	queued    int64 // in microseconds
	confirmed bool  // the last look has shown that it is in the table
}

// look is what one such fetch has asked for.
type look struct {
	recalled []*skippedKey
	probed   []*skippedRow
	crowded  map[*destination]bool // some of their keys did not get a turn
	cut      bool                  // more rows would have been recalled
	found    bool                  // it has brought a new row of a topic that has skipped rows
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

func (l *lookahead) reset() {
	l.keys, l.lines, l.topics = map[skipName]*skippedKey{}, map[*destination][]*skippedKey{}, map[string]int{}
	l.rows = 0
	l.buffer.lend(-l.buffer.lent)
}

// due reports whether the next fetch must be a look. If one will be, the loop wakes then.
func (l *lookahead) due(now time.Time) bool { return l.rows > 0 && l.loop.reached(l.next, now) }

// without adds the topics that only a look may read.
func (l *lookahead) without(topics []string) []string {
	return slices.AppendSeq(topics, maps.Keys(l.topics))
}

// others adds the topics that a look leaves out. Ids are listed for one schema at a time, so the
// topics of other schemas add nothing to its cost.
func (l *lookahead) others(topics []string) []string {
	schemas := map[string]bool{}
	for name := range l.topics {
		schemas[l.router.topic(name).schema] = true
	}
	for name, t := range l.router.topics {
		if schemas[t.schema] && l.topics[name] == 0 && !l.router.unread(t) {
			topics = append(topics, name)
		}
	}
	return topics
}

// serves reports whether a destination's rows may be skipped. An outage can last for hours, so its
// rows are held instead. So are those of a Drain, which ends with a fetch that leaves nothing out.
func (l *lookahead) serves(d *destination) bool {
	return d.dynamic && d.isClosed() && !l.pauses.blocks(d) && !l.loop.once
}

// fits reports whether so many more rows may be skipped. They may use half of the buffer's memory.
func (l *lookahead) fits(rows int) bool {
	return l.rows+rows <= cmp.Or(l.limit, min(skippedFetches*l.db.Batch, mostSkipped)) && l.buffer.lent+int64(rows)*skippedRowBytes <= l.share.budget/2
}

// skipBeyond skips the waiting rows of a key except the first keep, and reports whether it could.
// No read may be in flight, and the key must have no held rows.
func (l *lookahead) skipBeyond(q *queue, keep int) bool {
	if !l.serves(q.dest) || !l.fits(len(q.waiting)-keep) {
		return false
	}
	items := l.buffer.cut(q, keep)
	rows := make([]skippedRow, len(items))
	for i, it := range items {
		rows[i] = skippedRow{Ref: it.row.Ref, dest: it.dest, queued: it.row.Queued.UnixMicro()}
	}
	k := l.key(&items[0].row, q.topic, q.dest)
	k.rows = append(rows, k.rows...)
	l.count(len(rows))
	l.buffer.release(items)
	return true
}

// key returns the list of a row's key. A new one gets the last turn of the destination.
func (l *lookahead) key(row *Row, t *topic, d *destination) *skippedKey {
	name := skipNameOf(row)
	if k := l.keys[name]; k != nil {
		return k
	}
	name = skipName{Key{t.name, strings.Clone(row.Key.Key)}, name.id} // a store's strings may share memory with payloads
	k := &skippedKey{name: name, route: t.route, lane: LaneOf(row.Key.Key, row.EventID)}
	l.keys[name], l.lines[d] = k, append(l.lines[d], k)
	l.topics[t.name]++
	l.buffer.lend(k.bytes())
	return k
}

func (k *skippedKey) bytes() int64 { return skippedKeyBytes + int64(len(k.name.Key.Key)) }

func (l *lookahead) count(rows int) {
	l.rows, l.added = l.rows+rows, l.added+max(rows, 0)
	l.buffer.lend(int64(rows) * skippedRowBytes)
}

// rowsOf returns the number of a key's skipped rows.
func (l *lookahead) rowsOf(key Key) int {
	if k := l.keys[skipName{Key: key}]; k != nil {
		return len(k.rows)
	}
	return 0
}

// touched is told of a key that was held, released or dropped from the buffer.
func (l *lookahead) touched(key Key) {
	if k := l.keys[skipName{Key: key}]; k != nil && key.Key != "" {
		l.forget(k)
	}
}

// forget lets reads bring the rows of a key again.
func (l *lookahead) forget(k *skippedKey) {
	l.count(-len(k.rows))
	l.buffer.lend(-k.bytes())
	k.rows, k.recalled = nil, 0
	delete(l.keys, k.name)
	if l.topics[k.name.Topic]--; l.topics[k.name.Topic] == 0 {
		delete(l.topics, k.name.Topic)
	}
	if len(l.keys) == 0 {
		l.reset() // a map keeps its largest size
	}
}

// begin turns a fetch into a look. Half of its rows stay free for those that are new.
func (l *lookahead) begin(q *FetchQuery, allowance func(*destination) int, now time.Time) *look {
	lk, room := &look{crowded: map[*destination]bool{}}, max(q.Rows/2, 1)
	l.next = now.Add(min(lookEvery, l.db.PollInterval))
	if now.Sub(l.limited) > limitLife {
		l.limit = 0
	}
	l.tidy(q.Lanes)
	for d := range l.lines {
		room -= l.recall(lk, d, d.flow.Refill(allowance(d), d.outlet.concurrency, d.load, now), room)
	}
	lk.cut = room == 0
	q.Peek, q.Arm = false, 0 // stores pass over rows fastest in an ordinary fetch
	q.Skip, q.Probe = slices.Concat(q.Skip, l.hide(lk)), slices.Clone(q.Probe)
	for _, row := range lk.probed {
		q.Probe = append(q.Probe, row.ID)
	}
	slices.SortFunc(q.Skip, RowID.compare)
	slices.SortFunc(q.Probe, RowID.compare)
	q.Skip, q.Probe = slices.Compact(q.Skip), slices.Compact(q.Probe)
	return lk
}

// tidy forgets the keys that may no longer be skipped, and puts each other key into the line of the
// destination that it waits for. No read is in flight, so none can bring a later row of a forgotten
// key. lanes is as [FetchQuery].Lanes.
func (l *lookahead) tidy(lanes *Lanes) {
	moved := map[*destination][]*skippedKey{}
	for d, line := range l.lines {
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
		if l.rows == 0 {
			return
		}
		if l.lines[d] = line; len(line) == 0 {
			delete(l.lines, d)
		}
	}
	for d, keys := range moved {
		l.lines[d] = append(l.lines[d], keys...)
	}
}

// awaited returns the destination of a key's next row. The rows of a key may go to several in turn.
func (l *lookahead) awaited(k *skippedKey) *destination {
	d := k.rows[0].dest
	if q := l.buffer.queues[k.name.Key]; q != nil && len(q.waiting) > 0 {
		d = q.waiting[0].dest
	}
	return cmp.Or(l.router.destinations[d.id], d) // the router may have pruned it and made it again
}

// current reports whether a key is still this relay's to send, and by the same route.
func (l *lookahead) current(k *skippedKey, lanes *Lanes) bool {
	t := l.router.topic(k.name.Topic)
	return t.route == k.route && !l.router.paused(t) && (lanes == nil || lanes.Has(k.lane))
}

// recall chooses up to most rows that fill a destination's allowance, and returns their number.
// Rows that wait behind a slow request take no turn from other keys, which could use a free slot.
func (l *lookahead) recall(lk *look, d *destination, allowance, most int) (rows int) {
	line, turns := l.lines[d], allowance-len(d.ready)
	each, at := admit.PerKey(allowance, len(line)), 0
	for ; at < len(line) && turns > 0 && rows < most; at++ {
		k, waiting := line[at], 0
		if q := l.buffer.queues[k.name.Key]; q != nil {
			waiting = len(q.waiting)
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
	l.lines[d] = append(line[at:], line[:at]...)
	return rows
}

// hide returns the ids that a look leaves out, and chooses those that it must look up. As in
// [exclusion], a topic's highest and newest rows are witnesses that no other id was reused.
func (l *lookahead) hide(lk *look) []RowID {
	type witnesses struct{ highest, newest *skippedRow }
	ids, topics := make([]RowID, 0, l.rows), map[string]witnesses{}
	for _, line := range l.lines {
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
				if w.highest == nil || row.ID.compare(w.highest.ID) > 0 {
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

// returned is told whether a look has failed. An ordinary fetch must succeed before the next look, so
// a second failure suggests that the store cannot take so many ids. From then on, only half are kept.
func (l *lookahead) returned(failed bool, now time.Time) {
	if l.failures++; !failed {
		l.failures = 0
	}
	if l.failures < 2 {
		return
	}
	l.failures, l.limit, l.limited = 0, max(l.rows/2, min(l.db.Batch, mostSkipped)), now
	l.reset()
	l.changes.gap()
}

// confirm takes in [Fetched].Probed, and reports whether a look has left out only the skipped
// rows. If that is not certain, all are forgotten.
func (l *lookahead) confirm(lk *look, probed map[RowID]Ref) bool {
	for _, row := range lk.probed {
		if ref, ok := probed[row.ID]; ok && !row.is(ref) {
			l.reset()
			return false
		}
		row.confirmed = true
	}
	return true
}

func (r *skippedRow) is(ref Ref) bool { return ref.ID == r.ID && (&Row{Ref: r.Ref}).isEvent(ref) }

// placement is where a row goes that was read.
type placement int

const (
	toBuffer placement = iota
	toSkipped
	toHeld  // it follows skipped rows of its key, and no more fit
	toTable // its key has changed in the table, and must be read again from its first row
)

// place decides about a row that was read, and skips it if that is the decision. lk is nil if the
// read was no look, and so has left out every topic with skipped rows.
func (l *lookahead) place(lk *look, row *Row, t *topic) placement {
	if lk == nil {
		return toBuffer
	}
	k := l.keys[skipNameOf(row)]
	if k != nil && k.recalled > 0 {
		return l.takeFirst(k, row)
	}
	lk.found = lk.found || l.topics[t.name] > 0
	d := l.router.destination(t, row)
	switch {
	case k == nil:
		if !lk.crowded[d] || !l.fits(1) || l.buffer.queues[row.Key] != nil {
			return toBuffer
		}
		k = l.key(row, t, d)
	case !l.fits(1):
		return toHeld
	}
	k.rows = append(k.rows, skippedRow{Ref: row.Ref, dest: d, queued: row.Queued.UnixMicro(), confirmed: true})
	l.count(1)
	return toSkipped
}

// takeFirst removes the first row of a list, if row is that one.
func (l *lookahead) takeFirst(k *skippedKey, row *Row) placement {
	if !k.rows[0].is(row.Ref) {
		l.forget(k)
		return toTable
	}
	k.rows, k.recalled = k.rows[1:], k.recalled-1
	if l.count(-1); len(k.rows) == 0 {
		l.forget(k)
	}
	return toBuffer
}

// end is told that the rows of a look are placed. dropped says that some must be read again. The
// next look follows soon, unless this one has brought all that it should. Except in a search through
// new rows, it leaves ordinary reads as much time as this one took.
func (l *lookahead) end(lk *look, f *Fetched, dropped bool, sent, now time.Time) {
	missing := false
	for _, k := range lk.recalled {
		if missing = missing || k.recalled > 0; k.recalled > 0 && !f.More { // its rows are gone, or no longer ours
			l.forget(k)
			l.changes.gap()
		}
	}
	closed := slices.ContainsFunc(f.Closed, func(r Row) bool { return l.topics[r.Topic] > 0 })
	switch {
	case f.More && (lk.found || closed && !dropped):
		l.next = now
		return
	case lk.cut || missing || f.More && dropped: // without a rest, it might only repeat this one
		l.next = earliest(l.next, now.Add(rereadAfter))
	}
	l.next = latest(l.next, now.Add(now.Sub(sent)))
}
