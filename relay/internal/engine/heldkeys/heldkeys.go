package heldkeys

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
)

// HeldKeys owns the relay's work on keys that have held rows. The [Store] calls such a key closed.
//
// When an event must wait, one settlement marks its row as held, and marks the buffered later
// rows of its key as HeldBehind. From that commit on, every relay's fetches leave the key out,
// also after a restart. A fetch that meets a later row of the key has it marked too. No mark is
// ever removed: a held row leaves only by delivery, as a dead letter, or through an operator.
//
// When the key's first row is due, the lane's owner reads the key with a query of its own. It
// sends and settles those rows, and repeats until no held row is left:
//
//	Fetched.Due, a key scan, own work done
//	          │
//	          ▼                rows                    settled
//	       to read ──► read ─────────► queue, batches ────────► to read
//	                     │ waiting or blocked: forget it, the store knows
//	                     │ no held row: fetches bring its rows again
//
// The read stops before the lowest row of the key that is not held. That row is in flight or
// about to be marked, so the key is read again a moment later.
//
// Order does not rest on leases. A relay can freeze, lose its lease and resume sending, so two
// relays can briefly serve one lane. That causes duplicates, but three rules keep each key in
// order without a clock:
//
//  1. A failure is recorded in the table. Every fetch reads rows and marks from one snapshot,
//     and skips keys that have a held row.
//  2. Such a key is read oldest row first, and only up to the first row that is not held,
//     because another relay may be sending that row.
//  3. A held row stays held until it is delivered, dead-lettered or removed.
//
// Package modeltest checks these rules with three relays that each believe that they own every
// lane, under crashes and lost acknowledgements.
type HeldKeys struct {
	*env.Env
	Membership *membership.Membership
	Router     *destinations.Router
	Buffer     *buffer.Buffer
	Changes    *buffer.Changes
	Poller     *poll.Poller
	Settler    *settle.Settler
	Throttle   *destinations.Throttle
	Check      *branches.RecordCheck

	Keys    map[driver.Key]*state.HeldKey
	ToRead  []*state.HeldKey
	later   []laterRead
	reading bool
	lost    driver.Lanes // given up or lost since the read in flight was sent
}

type laterRead struct {
	key *state.HeldKey
	at  time.Time
}

const (
	keysPerRead = 200
)

func (h *HeldKeys) Reset() {
	h.Keys, h.ToRead, h.later, h.reading = map[driver.Key]*state.HeldKey{}, nil, nil, false
}

// Has reports whether fetched rows of a key must wait.
func (h *HeldKeys) Has(k driver.Key) bool { return len(h.Keys) > 0 && k.Key != "" && h.Keys[k] != nil }

// Busy reports whether some key waits for more than the delivery of its buffered rows.
func (h *HeldKeys) Busy() bool {
	for _, k := range h.Keys {
		if k.Items == 0 || k.Pending > 0 {
			return true
		}
	}
	return h.reading
}

func (h *HeldKeys) LoseLanes(lanes driver.Lanes) { h.lost = h.lost.Union(lanes) }

func (h *HeldKeys) get(key driver.Key) *state.HeldKey {
	if h.Keys[key] == nil {
		h.Keys[key] = &state.HeldKey{Key: key}
		h.Changes.Touch(key)
	}
	return h.Keys[key]
}

// decide keeps a key held until a settlement commits. The settler must then call committed.
func (h *HeldKeys) decide(key driver.Key) (k *state.HeldKey, committed func()) {
	k = h.get(key)
	k.Pending++
	return k, func() {
		k.Pending--
		h.Changes.Touch(key)
		h.advance(k)
	}
}

// Hold marks the first of some rows of one key with m, and all later buffered rows as behind it.
func (h *HeldKeys) Hold(rows []*state.Item, m driver.Mark) {
	head, rest, q := rows[0], rows[1:], rows[0].Queue
	if q.Key.Key == "" { // it holds back no other row
		h.Settler.Mark(head, m, nil)
		return
	}
	k, committed := h.decide(q.Key)
	k.WantRead = false // from the commit on, the store knows when
	h.Settler.Mark(head, m, committed)
	if q.Held {
		h.Buffer.Drop(q, rest)
		return
	}
	for _, it := range slices.Concat(rest, h.Buffer.Cut(q, 0)) {
		h.Settler.Mark(it, behind(it), nil)
	}
}

func behind(it *state.Item) driver.Mark {
	return driver.Mark{Ref: it.Row.Ref, Held: driver.HeldBehind, Keep: true}
}

// SettleFirst writes a dead letter, or a mark that holds nothing, for the first of some rows of
// one key. The later rows wait for the commit, because a crash before it would bring the first
// row back.
func (h *HeldKeys) SettleFirst(rows []*state.Item, v state.Verdict) {
	head, q := rows[0], rows[0].Queue
	if q.Key.Key == "" {
		h.Settler.Add(head, v, h.Poller.FetchWithinBudget)
		return
	}
	k, committed := h.decide(q.Key)
	k.WantRead = k.WantRead || q.Held
	fetch := h.Poller.FetchWithinBudget
	if len(rows) > 1 || len(q.Waiting) > 0 { // the key has a backlog
		fetch = h.Poller.FetchSoon
	}
	h.Settler.Add(head, v, func() { committed(); fetch() })
	h.Buffer.Drop(q, rows[1:])
}

// ReadAgain gives some rows of one key and all its later ones back to the table, which has an
// earlier row. The key waits for the outcomes so far, because no read brings that row if one is its own.
func (h *HeldKeys) ReadAgain(rows []*state.Item) {
	q := rows[0].Queue
	k, committed := h.decide(q.Key)
	k.WantRead = k.WantRead || q.Held
	h.Settler.AfterCommit(func() { committed(); h.Poller.FetchWithinBudget() })
	h.Buffer.Drop(q, rows)
}

// MarkBehind marks a row that a fetch met behind a held row, which removes it from the index
// that fetches scan.
func (h *HeldKeys) MarkBehind(it *state.Item) {
	h.Buffer.Track(it)
	_, committed := h.decide(it.Row.Key)
	h.Settler.Mark(it, behind(it), committed)
}

// holdOverflow holds the rows of a slow key beyond one batch, so that the key cannot fill the
// buffer and starve the others. A fast key is out of their way sooner if it is simply delivered.
// The buffer queues up to two batches, so the wait of a key's first row tells its speed.
func (h *HeldKeys) holdOverflow(now time.Time) {
	patience := min(2*time.Duration(h.DB.Batch)*time.Second/admit.FastRate, time.Second)
	late := func(first *state.Item) bool { return h.Loop.Reached(first.Added.Add(patience), now) }
	for _, q := range h.Buffer.TakeOverflow(late) {
		h.HoldBeyond(q, h.DB.Batch)
	}
}

// HoldBeyond leaves the first keep waiting rows of a key in the buffer, and the others to the
// store. The key is read again when those first rows have left.
func (h *HeldKeys) HoldBeyond(q *state.Queue, keep int) {
	excess := h.Buffer.Cut(q, keep)
	if q.Held {
		h.Changes.Touch(q.Key)
		h.Buffer.Release(excess)
		return
	}
	k, committed := h.decide(q.Key)
	h.readAfter(k, q)
	for _, it := range excess[1:] {
		h.Settler.Mark(it, behind(it), nil)
	}
	h.Settler.Mark(excess[0], behind(excess[0]), committed)
}

// HoldFrom is holdBeyond for a fetched row that may not enter the buffer. Fetches mark the rows
// between it and the buffered ones.
func (h *HeldKeys) HoldFrom(it *state.Item) {
	h.MarkBehind(it)
	h.readAfter(h.Keys[it.Row.Key], h.Buffer.Queues[it.Row.Key])
}

// readAfter has a key read when the waiting rows of its queue have left. The queue may be nil.
func (h *HeldKeys) readAfter(k *state.HeldKey, q *state.Queue) {
	if k.WantRead = true; q == nil {
		return
	}
	for _, it := range q.Waiting {
		if it.Held == nil {
			it.Held = k
			k.Items++
		}
	}
}

// Released is told that a row of a key has left the buffer.
func (h *HeldKeys) Released(it *state.Item) {
	k := it.Held
	it.Held = nil
	k.Items--
	h.advance(k)
}

// advance queues a key for a read or forgets it, once no work on it is left.
func (h *HeldKeys) advance(k *state.HeldKey) {
	switch {
	case k.Pending > 0 || k.Items > 0 || k.Reading || k.Queued || h.Keys[k.Key] != k:
	case !k.WantRead || h.Loop.Stopping:
		delete(h.Keys, k.Key)
		h.Changes.Touch(k.Key)
	default:
		k.Queued, k.WantRead = true, false
		h.ToRead = append(h.ToRead, k)
	}
}

// RequestRead has a key read, if it is ours and may be sent.
func (h *HeldKeys) RequestRead(key driver.Key) {
	if h.mayRead(key) {
		k := h.get(key)
		k.WantRead = true
		h.advance(k)
	}
}

func (h *HeldKeys) mayRead(key driver.Key) bool {
	return !h.Loop.Stopping && (key.Key == "" || h.Membership.OwnsRow(&driver.Row{Key: key})) && !h.Router.Unread(h.Router.Topic(key.Topic))
}

// Step holds slow backlogs, and reads the next keys as far as the buffer has room for their rows.
func (h *HeldKeys) Step(now time.Time) {
	h.holdOverflow(now)
	h.later = slices.DeleteFunc(h.later, func(l laterRead) bool {
		if !h.Loop.Reached(l.at, now) {
			return false
		}
		l.key.WantRead, l.key.Reading = true, false
		h.advance(l.key)
		return true
	})
	if h.Loop.Stopping || !h.Membership.Serves() || h.reading || len(h.ToRead) == 0 || len(h.Buffer.Items) >= 4*h.DB.Batch || h.Buffer.Spare() <= 0 {
		return
	}
	room, _ := h.Buffer.Room()
	if rows := h.Throttle.AdmitKeyRead(room > 0); rows > 0 {
		h.read(min(len(h.ToRead), keysPerRead, rows), rows)
	}
}

// read sends the query for the first n keys of toRead.
func (h *HeldKeys) read(n, rows int) {
	held, keys := slices.Clone(h.ToRead[:n]), make([]driver.Key, n)
	h.ToRead = slices.Delete(h.ToRead, 0, n)
	for i, k := range held {
		k.Queued, k.Reading, keys[i] = false, true, k.Key
	}
	h.reading, h.lost = true, driver.Lanes{}
	h.Loop.Query(eventloop.FetchTimeout, func(ctx context.Context) func() {
		reads, err := h.DB.Store.ReadKeys(ctx, keys, rows/n)
		return func() {
			if h.Health.Note("read keys", err); err != nil {
				reads = nil
			}
			h.Check.Admit(reads, func() { h.takeAll(held, reads) })
		}
	})
}

// takeAll ends a read. The keys for which it has no result are read again later.
func (h *HeldKeys) takeAll(held []*state.HeldKey, reads []driver.KeyRead) {
	h.reading = false
	for i, k := range held {
		if i >= len(reads) {
			h.readLater(k, time.Second)
			continue
		}
		k.Reading = false
		h.take(k, &reads[i])
	}
}

func (h *HeldKeys) readLater(k *state.HeldKey, after time.Duration) {
	k.Reading = true // so that nothing else reads it before then
	h.later = append(h.later, laterRead{k, time.Now().Add(after)})
}

// take puts the rows that were read of one key into the buffer.
func (h *HeldKeys) take(k *state.HeldKey, r *driver.KeyRead) {
	defer h.advance(k)
	if !h.mayRead(k.Key) {
		return
	}
	// The rows may be stale: another relay had the lane, or a mark has not committed.
	if k.Key.Key != "" && h.lost.Has(driver.LaneOf(k.Key.Key, [16]byte{})) || k.Pending > 0 {
		k.WantRead = true
		return
	}
	t, more := h.Router.Topic(k.Key.Topic), r.More
	for i := range r.Rows {
		row := &r.Rows[i]
		if h.Buffer.Items[row.ID] != nil || h.Buffer.Spare() <= 0 { // its outcome has not committed, or it does not fit
			more = true
			break
		}
		if k.Key.Key != "" || h.Membership.OwnsRow(row) && !h.lost.Has(driver.LaneOf("", row.EventID)) {
			k.Items++
			h.Buffer.Add(&state.Item{Row: *row, Held: k}, t, true)
		}
	}
	switch {
	case k.Items > 0:
		k.WantRead = true
	case more:
		h.readLater(k, buffer.RereadAfter)
	case r.Open:
		h.Poller.FetchWithinBudget()
	}
}
