package heldkeys

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/admit"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// decide keeps a key held until a settlement commits. The settler must then call committed.
func (h *HeldKeys) decide(key storeapi.Key) (k *heldKey, committed func()) {
	k = h.get(key)
	k.pending++
	return k, func() {
		k.pending--
		k.wantRead = k.wantRead || k.reading // that read may have missed the marks
		h.buffer.Changes.Touch(key)
		h.advance(k)
	}
}

// Hold marks the first of some rows of one key with m, and all later buffered rows as behind it.
func (h *HeldKeys) Hold(rows []*buffer.Item, m storeapi.Mark) {
	head, rest, q := rows[0], rows[1:], rows[0].Queue
	if q.Key.Key == "" { // it holds back no other row
		h.settler.Mark(head, m, nil)
		return
	}
	k, committed := h.decide(q.Key)
	k.wantRead = false // from the commit on, the store knows when
	h.settler.Mark(head, m, committed)
	if q.Held() {
		h.buffer.Drop(q, rest)
		return
	}
	for _, it := range slices.Concat(rest, h.buffer.Cut(q, 0)) {
		h.settler.Mark(it, behind(it), nil)
	}
}

func behind(it *buffer.Item) storeapi.Mark {
	return storeapi.Mark{Ref: it.Row.Ref, Held: storeapi.HeldBehind, Keep: true}
}

// SettleFirst writes a dead letter, or a mark that holds nothing, for the first of some rows of
// one key. The later rows wait for the commit, because a crash before it would bring the first
// row back.
func (h *HeldKeys) SettleFirst(rows []*buffer.Item, v buffer.Verdict) {
	head, q, cause := rows[0], rows[0].Queue, cadence.KeyReopened
	if q.Key.Key == "" {
		h.settler.Add(head, v, func() { h.poller.ReadAgain(cause) })
		return
	}
	if len(rows) > 1 || q.Len() > 0 { // the key has a backlog
		cause = cadence.RowsReturned
	}
	h.settler.Add(head, v, h.reopenAfterCommit(q, cause))
	h.buffer.Drop(q, rows[1:])
}

// GiveBack returns some rows of one key and all its later ones to the table, which has an earlier
// row. The key waits for the outcomes so far, because no read brings that row if one is its own.
func (h *HeldKeys) GiveBack(rows []*buffer.Item) {
	q := rows[0].Queue
	h.settler.AfterCommit(h.reopenAfterCommit(q, cadence.KeyReopened))
	h.buffer.Drop(q, rows)
}

// reopenAfterCommit is decide for a key that is read again from its first row afterwards.
func (h *HeldKeys) reopenAfterCommit(q *buffer.Queue, cause cadence.Cause) func() {
	k, committed := h.decide(q.Key)
	k.wantRead = k.wantRead || q.Held()
	return func() {
		committed()
		h.poller.ReadAgain(cause)
	}
}

// MarkBehind marks a row that a fetch met behind a held row, which removes it from the index
// that fetches scan.
func (h *HeldKeys) MarkBehind(it *buffer.Item) {
	h.buffer.Track(it)
	_, committed := h.decide(it.Row.Key)
	h.settler.Mark(it, behind(it), committed)
}

// holdOverflow holds the rows of a slow key beyond one batch, so that the key cannot fill the
// buffer and starve the others. A fast key is out of their way sooner if it is simply delivered.
// The buffer queues up to two batches, so the wait of a key's first row tells its speed.
func (h *HeldKeys) holdOverflow(now time.Time) {
	batch := h.buffer.Batch()
	patience := min(2*time.Duration(batch)*time.Second/admit.FastRate, time.Second)
	late := func(first *buffer.Item) bool { return h.Loop.Reached(first.Added().Add(patience), now) }
	for _, q := range h.buffer.TakeOverflow(late) {
		h.HoldBeyond(q, batch)
	}
}

// HoldBeyond leaves the first keep waiting rows of a key in the buffer, and the others to the
// store. The key is read again when those first rows have left.
func (h *HeldKeys) HoldBeyond(q *buffer.Queue, keep int) {
	excess := h.buffer.Cut(q, keep)
	if q.Held() {
		h.buffer.Changes.Touch(q.Key)
		h.buffer.Release(excess)
		return
	}
	k, committed := h.decide(q.Key)
	k.readAfter(q)
	for _, it := range excess[1:] {
		h.settler.Mark(it, behind(it), nil)
	}
	h.settler.Mark(excess[0], behind(excess[0]), committed)
}

// HoldFrom is HoldBeyond for a fetched row that may not enter the buffer. Fetches mark the rows
// between it and the buffered ones.
func (h *HeldKeys) HoldFrom(it *buffer.Item) {
	h.MarkBehind(it)
	h.keys[it.Row.Key].readAfter(h.buffer.Queue(it.Row.Key))
}

// readAfter has a key read when the waiting rows of its queue have left. The queue may be nil.
func (k *heldKey) readAfter(q *buffer.Queue) {
	k.wantRead = true
	if q == nil {
		return
	}
	for _, it := range q.Waiting() {
		k.count(it)
	}
}
