package heldkeys

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
)

const (
	keysPerRead = 200
	keysPerPage = 500
	// longestYield bounds what a slow fetch adds to the wait of held keys.
	longestYield = time.Second
)

type laterRead struct {
	key *heldKey
	at  time.Time
}

// RequestRead has a key read, if it is ours and may be sent.
func (h *HeldKeys) RequestRead(key storeapi.Key) {
	if h.mayRead(key) {
		k := h.get(key)
		k.wantRead = true
		h.advance(k)
	}
}

func (h *HeldKeys) mayRead(key storeapi.Key) bool {
	if h.buffer.Locked.HasKey(key) {
		return false
	}
	ours := key.Key == "" || h.lease.OwnsRow(&storeapi.Row{Key: key})
	return ours && !h.Loop.Stopping() && !h.router.Unread(h.router.Topic(key.Topic))
}

// YieldToFetch lets the next fetch return before held keys are read or scanned. A key that the scan
// finds meanwhile would lose the rows that the fetch brings for it.
func (h *HeldKeys) YieldToFetch() { h.yielded = time.Now() }

func (h *HeldKeys) yields(now time.Time) bool {
	return !h.poller.Schedule().FetchedSince(h.yielded) && !h.Loop.Reached(h.yielded.Add(longestYield), now)
}

// stepRead reads the next keys, as far as the buffer has room for their rows.
func (h *HeldKeys) stepRead() {
	if h.reading || len(h.toRead) == 0 || !h.buffer.HasRoomForHeld() {
		return
	}
	room, _ := h.buffer.Room()
	if rows := h.throttle.AdmitKeyRead(room > 0); rows > 0 {
		h.read(min(len(h.toRead), keysPerRead, rows), rows)
	}
}

// read sends the query for the first n keys of toRead.
func (h *HeldKeys) read(n, rows int) {
	held, keys := slices.Clone(h.toRead[:n]), make([]storeapi.Key, n)
	h.toRead = slices.Delete(h.toRead, 0, n)
	for i, k := range held {
		k.queued, k.reading, keys[i] = false, true, k.Key
	}
	h.reading, h.lost, h.unlocked = true, driver.Lanes{}, h.buffer.Locked.Ended()
	if ours := h.lease.LanesToFetch(); ours != nil { // the others may be ours by the time of the reply
		h.lost = storeapi.AllLanes.Minus(*ours)
	}
	h.Loop.Query(eventloop.FetchTimeout, func(ctx context.Context) func() {
		reads, err := h.store.ReadKeys(ctx, keys, rows/n)
		return func() {
			h.Health.Note("read keys", err)
			if err != nil {
				reads = nil
			}
			h.check.Admit(reads, func() { h.takeAll(held, reads) })
		}
	})
}

// takeAll ends a read. The keys for which it has no result are read again later.
func (h *HeldKeys) takeAll(held []*heldKey, reads []storeapi.KeyRead) {
	h.reading = false
	if h.unlocked != h.buffer.Locked.Ended() {
		reads = nil
	}
	for i, k := range held {
		if i >= len(reads) {
			h.readLater(k, time.Second)
			continue
		}
		k.reading = false
		h.take(k, &reads[i])
	}
}

// take puts the rows that were read of one key into the buffer.
func (h *HeldKeys) take(k *heldKey, r *storeapi.KeyRead) {
	defer h.advance(k)
	if !h.mayRead(k.Key) {
		return
	}
	keyed := k.Key.Key != ""
	// The rows may be stale: another relay had the lane, or a mark has not committed.
	if keyed && h.lost.Has(storeapi.LaneOf(k.Key.Key, [16]byte{})) || k.pending > 0 {
		k.wantRead = true
		return
	}
	t, more := h.router.Topic(k.Topic), r.More
	var taken []*buffer.Item
	for i := range r.Rows {
		row := &r.Rows[i]
		if h.buffer.Locked.Has(row) { // it has no key, so no other row waits for it
			continue
		}
		if h.buffer.Item(row.ID) != nil || h.buffer.Memory.Spare() <= 0 { // its outcome has not committed, or it does not fit
			more = true
			break
		}
		if keyed || h.lease.OwnsRow(row) && !h.lost.Has(storeapi.LaneOf("", row.EventID)) {
			it := new(buffer.NewItem(row, false))
			k.count(it)
			h.buffer.Add(it, t, true)
			taken = append(taken, it)
		}
	}
	h.buffer.NoteRead(k.Key, taken, more, r.Behind && !k.seen)
	k.seen = k.seen || len(taken) > 0
	switch {
	case k.items > 0:
		k.wantRead = true
	case more:
		h.readLater(k, cadence.RereadAfter)
	case r.Open:
		h.buffer.Unmarked.Remove(k.Key)
		h.poller.ReadAgain(cadence.KeyReopened)
	}
}

func (h *HeldKeys) readLater(k *heldKey, after time.Duration) {
	k.reading = true // so that nothing else reads it before then
	h.later = append(h.later, laterRead{k, time.Now().Add(after)})
}

func (h *HeldKeys) endLaterReads(now time.Time) {
	h.later = slices.DeleteFunc(h.later, func(l laterRead) bool {
		if !h.Loop.Reached(l.at, now) {
			return false
		}
		l.key.wantRead, l.key.reading = true, false
		h.advance(l.key)
		return true
	})
}

// stepScan pages through the store's held keys, and has those read that wait for nothing. An
// operator or a dying relay can leave a key without a first row that would fall due.
func (h *HeldKeys) stepScan(now time.Time) {
	scan := h.poller.Schedule().KeyScan()
	at, ok := scan.NextPage()
	if !ok || !h.Loop.Reached(at, now) || len(h.toRead) >= keysPerPage {
		return
	}
	scan.BeginPage()
	after := h.cursor
	h.Loop.Query(eventloop.FetchTimeout, func(ctx context.Context) func() {
		keys, next, err := h.store.HeldKeys(ctx, after, keysPerPage)
		return func() {
			h.Health.Note("held keys", err)
			if err != nil {
				scan.Failed(now, time.Now())
				return
			}
			for _, k := range keys {
				h.RequestRead(k)
			}
			h.cursor = next
			scan.Returned(next != storeapi.Key{}, now, time.Now())
		}
	})
}
