package buffer

import (
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// Buffer owns the rows in memory, their order within each key, and the memory budget.
//
//	fetched ──► queued ──► in a batch ──► outcome ──► settled
//	               │            │
//	               └── dropped ─┘   (destination down, lane given up, stop)
//
// A row is in the buffer from its fetch until its outcome has committed or it is dropped.
// No fetch asks for it during that time. Dropping writes nothing: the table still has the row.
type Buffer struct {
	*env.Env
	Router   *destinations.Router
	Rotation *Rotation
	Changes  *Changes
	Screen   *Screen
	// ReleasedHeld is called when a row of a held key leaves the buffer.
	ReleasedHeld func(*state.Item)

	Items    map[driver.RowID]*state.Item
	Listed   []driver.RowID // the ids of items, nearly in order, and of some that have left
	Queues   map[driver.Key]*state.Queue
	Queued   int            // items that wait in a queue
	overflow []*state.Queue // those that have grown beyond a batch
	spilled  driver.Key     // the last of those that was dropped
	stopped  []*state.Queue // those whose first row the screen stops

	Bytes    int64
	Reserved int64 // for the batches in flight that resolve their payloads (resolve.go)
	lent     int64 // for the ids of skipped rows (lookahead.go)
}

func (b *Buffer) Reset() {
	b.Items, b.Queues = map[driver.RowID]*state.Item{}, map[driver.Key]*state.Queue{}
	b.Bytes, b.Queued, b.overflow, b.stopped, b.Listed = 0, 0, nil, nil, nil
	for _, d := range b.Router.Destinations {
		d.Ready, d.Retries, d.Queued = nil, nil, 0
	}
}

// rowOverhead is what a row costs in memory beside its contents.
const rowOverhead = 512

func rowBytes(r *driver.Row) int64 {
	n := rowOverhead + len(r.Payload) + len(r.Key.Key) + len(r.Topic) + len(r.Type)
	for k, v := range r.Headers {
		n += len(k) + len(v) + 64
	}
	return int64(n)
}

// lend takes bytes out of the budget, or returns them if they are negative.
func (b *Buffer) lend(bytes int64) { b.lent += bytes }

func (b *Buffer) Budget() int64 { return b.Share.Budget - b.lent }

// Spare is the unused part of the budget.
func (b *Buffer) Spare() int64 {
	return b.Budget() - b.Bytes - max(0, b.Reserved-b.Share.ResolveRoom)
}

// Room returns how much a fetch may bring. It is zero until a good part of a full fetch
// fits, which keeps the queries few and large under load.
func (b *Buffer) Room() (rows int, bytes int64) {
	rows, bytes = min(b.DB.Batch, 4*b.DB.Batch-len(b.Items), 2*b.DB.Batch-b.Queued), b.Spare()
	if len(b.Items) > 0 && (rows < b.DB.Batch/2 || bytes < b.Budget()/4) {
		return 0, 0
	}
	return max(rows, 1), max(bytes, 1)
}

// CanResolve reports whether another batch may resolve its payloads.
func (b *Buffer) CanResolve() bool { return b.Reserved == 0 || b.Spare() >= b.Share.ResolveRoom }

// Reserve sets the memory that a batch has for its resolved payloads.
func (b *Buffer) Reserve(batch *state.Batch, bytes int64) {
	b.Reserved += bytes - batch.Reserved
	batch.Reserved = bytes
}

// IDs lists the rows in the buffer, in ascending order.
func (b *Buffer) IDs() []driver.RowID {
	b.tidyList()
	return slices.Clone(b.Listed)
}

// tidyList costs far less than sorting the keys of items. A map also stays as slow to walk as
// it was at its largest.
func (b *Buffer) tidyList() {
	b.Listed = slices.DeleteFunc(b.Listed, func(id driver.RowID) bool { return b.Items[id] == nil })
	slices.SortFunc(b.Listed, state.CompareIDs)
	b.Listed = slices.Compact(b.Listed)
}

// Topics returns the names of the topics that have rows in the buffer.
func (b *Buffer) Topics() map[string]bool {
	used := map[string]bool{}
	for _, it := range b.Items {
		used[it.Row.Topic] = true
	}
	return used
}

// IdleLanes returns those of the lanes that have no row in the buffer, except for some.
func (b *Buffer) IdleLanes(lanes driver.Lanes, except map[*state.Item]bool) driver.Lanes {
	for _, it := range b.Items {
		if !except[it] {
			lanes.Remove(driver.LaneOf(it.Row.Key.Key, it.Row.EventID))
		}
	}
	return lanes
}

// Track keeps fetches from returning a row that only waits to be marked.
func (b *Buffer) Track(it *state.Item) {
	if len(b.Listed) > 2*len(b.Items)+b.DB.Batch {
		b.tidyList()
	}
	b.Items[it.Row.ID], b.Listed = it, append(b.Listed, it.Row.ID)
}

// Add queues a row behind the others of its key. held says that it is held in the store.
func (b *Buffer) Add(it *state.Item, t *state.Topic, held bool) {
	b.Track(it)
	it.Bytes, it.Dest = rowBytes(&it.Row), b.Router.Destination(t, &it.Row)
	b.Bytes += it.Bytes
	it.Added = time.Now()
	key := it.Row.Key
	q := b.Queues[key]
	if q == nil {
		q = &state.Queue{Key: key, Topic: t, Dest: it.Dest}
		if key.Key != "" {
			b.Queues[key] = q
		}
	}
	it.Queue, q.Held = q, q.Held || held
	q.Waiting = append(q.Waiting, it)
	if q.Dest.Queued == 0 && !q.Dest.Evicted {
		q.Dest.Flow.Begin(it.Added)
	}
	b.countQueued(q, 1)
	if len(q.Waiting) == b.DB.Batch+1 && !slices.Contains(b.overflow, q) {
		b.overflow = append(b.overflow, q)
	}
	b.makeReady(q)
}

func (b *Buffer) countQueued(q *state.Queue, n int) {
	b.Queued += n
	q.Dest.Queued += n
}

// makeReady offers a queue to the next batch, if it may be sent.
func (b *Buffer) makeReady(q *state.Queue) {
	if q.Ready || q.Sending > 0 || len(q.Waiting) == 0 {
		return
	}
	if b.Router.Paused(q.Topic) {
		b.Drop(q, nil)
		return
	}
	if b.Screen.Stops(q.Waiting[0]) {
		b.stopped = append(b.stopped, q)
		return
	}
	if d := q.Waiting[0].Dest; d != q.Dest {
		q.Dest.Queued -= len(q.Waiting)
		d.Queued += len(q.Waiting)
		q.Dest = d
	}
	if q.Ready = true; q.Waiting[0].IsRetry() {
		q.Dest.Retries = append(q.Dest.Retries, q)
	} else {
		q.Dest.Ready = append(q.Dest.Ready, q)
	}
	b.Rotation.Add(q.Dest)
}

// Take removes up to n rows from a ready queue of a destination, for a batch. It stops at a row
// for another destination, because the events of one key may go to several in turn. It also
// stops at a row that the screen stops or whose event is in the batch, so it may return none.
func (b *Buffer) Take(d *state.Destination, retries bool, at, n int, inBatch state.EventSet) []*state.Item {
	q := d.Line(retries)[at]
	if retries {
		d.Retries = withoutQueue(d.Retries, at)
	} else {
		d.Ready = withoutQueue(d.Ready, at)
	}
	taken := q.Waiting[:min(n, len(q.Waiting))]
	if end := slices.IndexFunc(taken, func(it *state.Item) bool { return it.Dest != d || b.Screen.Stops(it) || !inBatch.Add(it) }); end >= 0 {
		taken = taken[:end]
	}
	q.Ready, q.Waiting = false, q.Waiting[len(taken):]
	q.Sending += len(taken)
	b.countQueued(q, -len(taken))
	d.Flow.Sent(len(taken), time.Now())
	if len(taken) == 0 {
		b.makeReady(q)
	}
	return taken
}

func withoutQueue(line []*state.Queue, at int) []*state.Queue {
	switch {
	case len(line) == 1 && cap(line) > 64:
		return nil // slicing forward would keep the old array alive
	case at == 0:
		return line[1:]
	}
	return slices.Delete(line, at, at+1)
}

// Returned records that n rows of a queue are no longer in a batch.
func (b *Buffer) Returned(q *state.Queue, n int) { q.Sending -= n }

// Advance lets a key continue after its batch was accepted.
func (b *Buffer) Advance(q *state.Queue) {
	b.makeReady(q)
	b.removeIfEmpty(q)
}

// Cut removes the waiting rows of a queue beyond the first keep, and returns them. They stay
// in the buffer until they are released.
func (b *Buffer) Cut(q *state.Queue, keep int) []*state.Item {
	rest := q.Waiting[keep:]
	if q.Waiting = q.Waiting[:keep:keep]; keep == 0 {
		q.Waiting = nil
	}
	b.countQueued(q, -len(rest))
	b.removeIfEmpty(q)
	return rest
}

func (b *Buffer) removeIfEmpty(q *state.Queue) {
	if q.Sending == 0 && len(q.Waiting) == 0 && b.Queues[q.Key] == q {
		delete(b.Queues, q.Key)
	}
}

// TakeOverflow returns the queues that are longer than a batch, are not held, and have a late
// first row. A key that was dropped with such a queue counts as late when it is fetched again.
func (b *Buffer) TakeOverflow(late func(first *state.Item) bool) (queues []*state.Queue) {
	b.overflow = slices.DeleteFunc(b.overflow, func(q *state.Queue) bool {
		if q.Held || len(q.Waiting) <= b.DB.Batch {
			return true
		}
		if q.Key != b.spilled && !late(q.Waiting[0]) {
			return false
		}
		queues, b.spilled = append(queues, q), driver.Key{}
		return true
	})
	return queues
}

// TakeStopped returns the queues whose first row the screen has stopped since the last call.
// A queue may be listed twice, or have changed since.
func (b *Buffer) TakeStopped() []*state.Queue {
	queues := b.stopped
	b.stopped = nil
	return queues
}

// NoteSettling records that a settlement has begun to remove some rows from the table.
func (b *Buffer) NoteSettling(items []*state.Item) {
	for _, it := range items {
		it.Settling = true
	}
}

// FreeContent lets go of the payload and headers of a row that will not be sent again. The
// items of a fetch are allocated together, and live as long as the last of them.
func (b *Buffer) FreeContent(it *state.Item) { it.Row.Payload, it.Row.Headers = nil, nil }

// Release removes rows that are settled or dropped.
func (b *Buffer) Release(items []*state.Item) {
	for _, it := range items {
		delete(b.Items, it.Row.ID)
		b.Bytes -= it.Bytes
		b.FreeContent(it)
		if it.Held != nil {
			b.ReleasedHeld(it)
		}
	}
}

// Drop removes the waiting rows of a key, and unsent rows that came back from a batch. It
// also drops the key's rows from the read in flight, or they would overtake these.
func (b *Buffer) Drop(q *state.Queue, unsent []*state.Item) {
	b.Release(unsent)
	b.DropBeyond(q, 0)
}

// DropBeyond drops the waiting rows of a key except the first keep.
func (b *Buffer) DropBeyond(q *state.Queue, keep int) {
	if slices.Contains(b.overflow, q) {
		b.spilled = q.Key
	}
	b.Release(b.Cut(q, keep))
	b.Changes.Touch(q.Key)
}

// Unready withdraws those ready queues of a destination that match, and passes each to then.
func (b *Buffer) Unready(d *state.Destination, match func(*state.Queue) bool, then func(*state.Queue)) {
	withdraw := func(q *state.Queue) bool {
		if !match(q) {
			return false
		}
		q.Ready = false
		then(q)
		return true
	}
	d.Ready, d.Retries = slices.DeleteFunc(d.Ready, withdraw), slices.DeleteFunc(d.Retries, withdraw)
}

func EveryQueue(*state.Queue) bool { return true }

// DropReady drops those ready queues of a destination that match.
func (b *Buffer) DropReady(d *state.Destination, match func(*state.Queue) bool) {
	b.Unready(d, match, func(q *state.Queue) { b.Drop(q, nil) })
}

// DropWhere drops the waiting rows of all queues that match, also behind a batch in flight.
func (b *Buffer) DropWhere(match func(*state.Queue) bool) {
	for _, d := range b.Router.Destinations {
		b.DropReady(d, match)
	}
	for _, q := range b.Queues {
		if match(q) {
			b.Drop(q, nil)
		}
	}
}

// DropLanes drops the waiting rows of some lanes.
func (b *Buffer) DropLanes(lanes driver.Lanes) {
	b.DropWhere(func(q *state.Queue) bool {
		if q.Key.Key != "" {
			return lanes.Has(driver.LaneOf(q.Key.Key, [16]byte{}))
		}
		return len(q.Waiting) > 0 && lanes.Has(driver.LaneOf("", q.Waiting[0].Row.EventID))
	})
}
