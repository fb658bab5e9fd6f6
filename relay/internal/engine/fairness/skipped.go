package fairness

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// skippedRows remembers the ids of rows that exceed a slow destination's allowance, in a topic that has
// other destinations too. A store can leave a topic out, but not a destination, and holding the rows
// would write each of them.
//
//	buffer:  a1 a2        skipped:  a3 a4 a5        table only:  a6 …
//
// A key stays in order because its skipped rows are a list that follows its rows in the buffer.
// Only the first of the list may enter the buffer, and a new row joins its end. If anything else
// happens to the key, the list is forgotten. That is always safe, since the table has the rows.
type skippedRows struct {
	router *destinations.Router
	buffer *buffer.Buffer

	keys   map[skipName]*skippedKey
	turns  map[*destinations.Destination][]*skippedKey // the keys that wait for each, with some that are forgotten
	topics map[string]int                              // the number of keys of each
	rows   int
	total  int // counts the rows that were ever skipped

	lowered   int       // a bound on rows that failed looks have set; 0 if there is none
	loweredAt time.Time // when they did
}

// skipName names a key, or a row without a key.
type skipName struct {
	storeapi.Key
	id storeapi.RowID
}

func skipNameOf(r *storeapi.Row) skipName {
	if r.Key.Key == "" {
		return skipName{r.Key, r.ID}
	}
	return skipName{Key: r.Key}
}

// skippedKey is the list of one key.
type skippedKey struct {
	name     skipName
	route    *routing.Route // that gave its rows their destinations
	lane     uint8
	rows     []skippedRow // empty once the key is forgotten
	recalled int          // how many of the first rows the look in flight has yet to bring
}

type skippedRow struct {
	storeapi.Ref
	dest      *destinations.Destination
	queued    int64 // in microseconds
	confirmed bool  // the last look has shown that it is in the table
}

func (r *skippedRow) is(ref storeapi.Ref) bool {
	return ref.ID == r.ID && adapter.SameEvent(r.Ref, ref)
}

const (
	// skippedFetches bounds the skipped rows, in fetches, and thereby the cost of a look.
	skippedFetches = 64
	// mostSkipped bounds them for any batch size, because one statement lists them all.
	mostSkipped = 128_000
	// loweredFor is how long the bound that failed looks have set applies.
	loweredFor = time.Hour
	// These are the bytes in memory, beside the key's text. The buffer lends them.
	skippedKeyBytes, skippedRowBytes = 200, 112
)

func newSkippedRows(router *destinations.Router, b *buffer.Buffer) *skippedRows {
	s := &skippedRows{router: router, buffer: b}
	s.forgetAll()
	b.Changes.OnTouch(func(key storeapi.Key) {
		if k := s.keys[skipName{Key: key}]; k != nil && key.Key != "" {
			s.forget(k)
		}
	})
	return s
}

// serves reports whether a destination's rows may be skipped. An outage can last for hours, so its
// rows are held instead. So are those of a Drain, which ends with a fetch that leaves nothing out.
func (s *skippedRows) serves(d *destinations.Destination) bool {
	healthy := d.IsClosed() && !s.router.Pauses().Blocks(d)
	return d.Dynamic() && healthy && !s.router.Loop.IsDrain()
}

// fits reports whether so many more rows may be skipped.
func (s *skippedRows) fits(rows int) bool {
	most := cmp.Or(s.lowered, min(skippedFetches*s.buffer.Batch(), mostSkipped))
	return s.rows+rows <= most && s.buffer.Memory.CanLend(int64(rows)*skippedRowBytes)
}

// halve forgets all rows, and admits only half as many for a while.
func (s *skippedRows) halve(now time.Time) {
	s.lowered, s.loweredAt = max(s.rows/2, min(s.buffer.Batch(), mostSkipped)), now
	s.forgetAll()
}

// waitFor reports whether some keys wait for a turn at a destination.
func (s *skippedRows) waitFor(d *destinations.Destination) bool { return len(s.turns[d]) > 0 }

// rowsOf returns the number of a key's skipped rows.
func (s *skippedRows) rowsOf(key storeapi.Key) int {
	if k := s.keys[skipName{Key: key}]; k != nil {
		return len(k.rows)
	}
	return 0
}

// skipBeyond moves the waiting rows of a key, except the first keep, to the front of its list. No read
// may be in flight, and the key must have no held rows.
func (s *skippedRows) skipBeyond(q *buffer.Queue, keep int) {
	items := s.buffer.Cut(q, keep)
	rows := make([]skippedRow, len(items))
	for i, it := range items {
		rows[i] = skippedRow{Ref: it.Row.Ref, dest: it.Dest, queued: it.Row.Queued.UnixMicro()}
	}
	k := s.keyOf(&items[0].Row, q.Topic, q.Dest())
	k.rows = append(rows, k.rows...)
	s.count(len(rows))
	s.buffer.Release(items)
}

// skip adds a row that a look has brought to the end of its key's list.
func (s *skippedRows) skip(row *storeapi.Row, t *destinations.Topic, d *destinations.Destination) {
	k := s.keyOf(row, t, d)
	k.rows = append(k.rows, skippedRow{Ref: row.Ref, dest: d, queued: row.Queued.UnixMicro(), confirmed: true})
	s.count(1)
}

// keyOf returns the list of a row's key. A new one gets the last turn of the destination.
func (s *skippedRows) keyOf(row *storeapi.Row, t *destinations.Topic, d *destinations.Destination) *skippedKey {
	name := skipNameOf(row)
	if k := s.keys[name]; k != nil {
		return k
	}
	name.Key = storeapi.Key{Topic: t.Name, Key: strings.Clone(row.Key.Key)} // a store's strings may share memory with payloads
	k := &skippedKey{name: name, route: t.Route, lane: storeapi.LaneOf(row.Key.Key, row.EventID)}
	s.keys[name] = k
	s.turns[d] = append(s.turns[d], k)
	s.topics[t.Name]++
	s.buffer.Memory.Lend(k.bytes())
	return k
}

func (k *skippedKey) bytes() int64 { return skippedKeyBytes + int64(len(k.name.Key.Key)) }

// removeFirst is told that the first row of a list has come back to the buffer.
func (s *skippedRows) removeFirst(k *skippedKey) {
	k.rows, k.recalled = k.rows[1:], k.recalled-1
	s.count(-1)
	if len(k.rows) == 0 {
		s.forget(k)
	}
}

func (s *skippedRows) count(rows int) {
	s.rows += rows
	s.total += max(rows, 0)
	s.buffer.Memory.Lend(int64(rows) * skippedRowBytes)
}

// forget lets reads bring the rows of a key again. The key leaves its turn with the next tidy.
func (s *skippedRows) forget(k *skippedKey) {
	s.count(-len(k.rows))
	s.buffer.Memory.Lend(-k.bytes())
	k.rows, k.recalled = nil, 0
	delete(s.keys, k.name)
	s.topics[k.name.Topic]--
	if s.topics[k.name.Topic] == 0 {
		delete(s.topics, k.name.Topic)
	}
	if len(s.keys) == 0 {
		s.forgetAll() // a map keeps its largest size
	}
}

func (s *skippedRows) forgetAll() {
	s.keys, s.turns, s.topics = map[skipName]*skippedKey{}, map[*destinations.Destination][]*skippedKey{}, map[string]int{}
	s.rows = 0
	s.buffer.Memory.EndLoans()
}

// tidy prepares a look. It forgets the keys that may no longer be skipped, and gives each other key a
// turn at the destination that it waits for. No read is in flight, so none can bring a later row of a
// forgotten key. lanes is as in [storeapi.FetchQuery].
func (s *skippedRows) tidy(lanes *driver.Lanes, now time.Time) {
	if now.Sub(s.loweredAt) > loweredFor {
		s.lowered = 0
	}
	for _, k := range s.keys {
		k.recalled = 0
		if !s.stillOurs(k, lanes) || !s.serves(s.awaited(k)) {
			s.forget(k)
		}
	}
	moved := map[*destinations.Destination][]*skippedKey{}
	for d, keys := range s.turns {
		s.turns[d] = slices.DeleteFunc(keys, func(k *skippedKey) bool {
			if len(k.rows) == 0 {
				return true
			}
			next := s.awaited(k)
			if next != d {
				moved[next] = append(moved[next], k)
			}
			return next != d
		})
		if !s.waitFor(d) {
			delete(s.turns, d)
		}
	}
	for d, keys := range moved {
		s.turns[d] = append(s.turns[d], keys...)
	}
}

// stillOurs reports whether a key is still this relay's to send, and by the same route.
func (s *skippedRows) stillOurs(k *skippedKey, lanes *driver.Lanes) bool {
	t := s.router.Topic(k.name.Topic)
	ownsLane := lanes == nil || lanes.Has(k.lane)
	return ownsLane && t.Route == k.route && !s.router.Paused(t)
}

// awaited returns the destination of a key's next row. The rows of a key may go to several in turn.
func (s *skippedRows) awaited(k *skippedKey) *destinations.Destination {
	if q := s.buffer.Queue(k.name.Key); q != nil && q.Len() > 0 {
		return s.router.Current(q.First().Dest)
	}
	return s.router.Current(k.rows[0].dest)
}
