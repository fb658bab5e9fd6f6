package engine

import (
	"fmt"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// written counts the outcomes of the settlements that succeed.
type written struct {
	err             error
	delivered, dead int
}

func (w *written) settle(s storeapi.Settlement) error {
	if w.err == nil {
		w.delivered += len(s.Delivered)
		w.dead += len(s.Dead)
	}
	return w.err
}

// queueOutcomes queues a delivery and then a dead letter of one key, and returns their rows.
func queueOutcomes(p *pump) []*buffer.Item {
	head := buffered(p, "aa")[0]
	items := p.buffer.Take(head.Dest, false, 0, 2, buffer.EventSet{})
	p.settler.Deliver(items[0])
	p.settler.Add(items[1], buffer.Verdict{Death: &storeapi.Death{Ref: items[1].Row.Ref}}, nil)
	return items
}

// waitForLock sets the outcomes of some rows aside, as if the first were locked.
func waitForLock(p *pump, items []*buffer.Item) {
	p.settler.Locks().Begin(items, storeapi.Locks{items[0].Row.ID: "a session"})
	commit(p)
}

// endWaits takes the steps in which the settler finds its rows free, and writes their outcomes.
func endWaits(t *testing.T, p *pump) {
	t.Helper()
	commit(p)
	commit(p)
	want(t, "a key waits", p.buffer.Locked.Any(), false)
}

// The lanes' new owner may be sending that event.
func TestSettler_WritesNoDeadLetterWithoutItsLease(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for name, happen := range map[string]func(*written){
			"it has none": func(w *written) {
				p := wired(t, &soleLeaser{Store: &stubStore{settle: w.settle}})
				queueOutcomes(p)
				commit(p)
			},
			"it is lost after a failure": func(w *written) {
				p := wired(t, &stubStore{settle: w.settle})
				queueOutcomes(p)
				w.err = errDown
				commit(p)
				p.settler.LeaseLost()
				w.err = nil
				commit(p)
			},
			"it is lost while the key waits": func(w *written) {
				p := wired(t, &stubStore{settle: w.settle})
				waitForLock(p, queueOutcomes(p))
				p.settler.LeaseLost()
				endWaits(t, p)
			},
		} {
			var w written
			happen(&w)
			want(t, name+": delivered and dead rows", fmt.Sprint(w.delivered, w.dead), "1 0")
		}
	})
}

// The resend reads the history, which lacks that event, so its row must stay in the outbox.
func TestSettler_ForgetsAWaitingDeliveryAfterItsBrokersSwitchover(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for broker, delivered := range map[string]int{"default": 0, "another": 1} {
			var w written
			p := wired(t, &stubStore{settle: w.settle})
			waitForLock(p, queueOutcomes(p))
			p.settler.Locks().SendAgain(broker)
			endWaits(t, p)
			want(t, "delivered rows after a switchover of "+broker, w.delivered, delivered)
		}
	})
}

func TestHeldKeys_TakesNoRowOfAReadDuringWhichALockHasEnded(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		row := testRow(1, "a")
		p := wired(t, &stubStore{readKeys: func([]storeapi.Key) []storeapi.KeyRead { return []storeapi.KeyRead{{Rows: []storeapi.Row{row}}} }})
		p.registry.Check().BeginFetch()
		p.registry.Check().Fetched()
		p.heldKeys.RequestRead(row.Key)
		p.heldKeys.Step(time.Now())
		p.buffer.Locked.Begin([]*buffer.Item{{Row: row}})
		p.buffer.Locked.End(buffer.LockNameOf(&row))
		finish(p)
		want(t, "buffered from the stale read", p.buffer.Len(), 0)
		p.heldKeys.Step(time.Now().Add(time.Minute))
		finish(p)
		want(t, "buffered from the next read", p.buffer.Len(), 1)
	})
}

// The lane's owner in between may have delivered that event.
func TestSettler_ForgetsAWaitingDeadLetterWithItsLane(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		for key, outcomes := range map[string]string{"a": "1 0", "b": "1 1"} {
			var w written
			var lost driver.Lanes
			p := wired(t, &stubStore{settle: w.settle})
			waitForLock(p, queueOutcomes(p))
			lost.Add(storeapi.LaneOf(key, [16]byte{}))
			events{p}.LanesLost(lost)
			endWaits(t, p)
			want(t, "delivered and dead rows without the lane of "+key, fmt.Sprint(w.delivered, w.dead), outcomes)
		}
	})
}

// The other server may have given those row numbers to other events.
func TestSettler_ForgetsWaitingOutcomesWithItsServer(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var w written
		p := wired(t, &stubStore{settle: w.settle})
		waitForLock(p, queueOutcomes(p))
		p.settler.Reset()
		p.buffer.Reset()
		endWaits(t, p)
		want(t, "outcomes", w, written{})
	})
}

func TestReader_TakesNoRowOfAKeyThatWaitsForALock(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		p := wired(t, &stubStore{fetched: &storeapi.Fetched{Rows: []storeapi.Row{testRow(2, "a"), testRow(3, "b")}}})
		p.buffer.Locked.Begin([]*buffer.Item{{Row: testRow(1, "a")}})
		p.reader.Step(time.Now())
		finish(p)
		want(t, "buffered", p.buffer.Len(), 1)
	})
}

func TestHeldKeys_TakesNoLockedRowWithoutAKey(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		rows := []storeapi.Row{testRow(1, ""), testRow(2, "")}
		p := wired(t, &stubStore{readKeys: func([]storeapi.Key) []storeapi.KeyRead { return []storeapi.KeyRead{{Rows: rows}} }})
		p.registry.Check().BeginFetch()
		p.registry.Check().Fetched()
		p.buffer.Locked.Begin([]*buffer.Item{{Row: rows[0]}})
		p.heldKeys.RequestRead(rows[0].Key)
		p.heldKeys.Step(time.Now())
		finish(p)
		want(t, "buffered", p.buffer.Len(), 1)
	})
}

func TestSettler_KeepsALaneOnlyForAnUnrecordedDelivery(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		var w written
		p := wired(t, &stubStore{settle: w.settle})
		items := queueOutcomes(p)
		unsent := &buffer.Item{Row: testRow(9, "b")}
		p.settler.Locks().Begin([]*buffer.Item{unsent}, storeapi.Locks{unsent.Row.ID: ""})
		waitForLock(p, items)
		want(t, "lanes during the locks", events{p}.LockedLanes().Len(), 1)
		w.err = errDown
		commit(p)
		commit(p)
		want(t, "lanes until the commit", events{p}.LockedLanes().Len(), 1)
		w.err = nil
		endWaits(t, p)
		want(t, "lanes after it", events{p}.LockedLanes().Len(), 0)
	})
}
