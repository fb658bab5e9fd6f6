package settle

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// # Outcomes on a full disk
//
// A deletion needs no space, and is the only thing that frees some. So a settlement that fails for
// lack of space is written again with its deliveries alone. The relay obeys the rest from memory:
//
//	a dead letter, a block or a used attempt   the key waits until that can be written
//	any other wait, as in an outage            the key waits for that time, and the mark is forgotten
//	a row behind a held one                    fetches leave the key out ([buffer.Unmarked])
//	a crash marker                             the event is sent without it
//
// A key is always read again from its first row, so none of this changes its order. After a restart,
// a failed event is sent once more.
//
// A key also waits if its later rows are held and its first row is not, as after a slow destination, because
// that row must first be marked too. If the server can commit nothing at all, the relay stops sending, and
// keeps its last deliveries in memory until it can record them. A restart forgets those, and their events
// are sent again.

// spaceEvery is the time between two tries to write what waits for space.
const spaceEvery = 2 * time.Second

// postpone takes the marks and dead letters out of a settlement.
func (l *LockWaits) postpone(p *pending, cause error) {
	now := time.Now()
	if now.Sub(l.lastFull) > time.Minute {
		l.Log.Warn("no space to record failed events: their keys wait, and the others are delivered",
			"error", errclass.SafeError(cause), errclass.HintAttr(errclass.HintOf(cause)))
	}
	l.lastFull = now
	l.dropBehind(p, l.buffer.Unmarked.Add)
	var begun []*buffer.Item
	for _, it := range p.others {
		if l.waits[buffer.LockNameOf(&it.Row)] == nil {
			w := &lockWait{locked: it.Detached(), holder: selfreport.FullDisk, until: now}
			l.waits[buffer.LockNameOf(&w.locked.Row)] = w
			begun = append(begun, w.locked)
		}
	}
	l.buffer.Locked.Begin(begun)
	l.setAside(p)
	p.marks, p.dead = nil, nil
	for _, it := range begun {
		l.waits[buffer.LockNameOf(&it.Row)].schedule(now)
	}
}

// dropBehind leaves the rows of some keys in the table, without marking them as behind.
func (l *LockWaits) dropBehind(p *pending, ofKey func(storeapi.Key) bool) {
	behind, dropped := map[storeapi.RowID]bool{}, map[storeapi.RowID]bool{}
	for _, m := range p.marks {
		behind[m.ID] = m.Held == storeapi.HeldBehind
	}
	p.others = slices.DeleteFunc(p.others, func(it *buffer.Item) bool {
		if !behind[it.Row.ID] || !ofKey(it.Row.Key) {
			return false
		}
		dropped[it.Row.ID] = true
		l.buffer.Release([]*buffer.Item{it})
		return true
	})
	p.marks = slices.DeleteFunc(p.marks, func(m storeapi.Mark) bool { return dropped[m.ID] })
}

func (w *lockWait) needsSpace() bool { return w.holder == selfreport.FullDisk }

// lapses reports whether the wait ends without a write.
func (w *lockWait) lapses() bool { return w.needsSpace() && w.Len() == 0 }

// schedule sets the end of a new wait for space, and forgets the marks that only ask for that wait.
func (w *lockWait) schedule(now time.Time) {
	decides := func(m storeapi.Mark) bool { return MustBeWritten(m, &w.locked.Row) }
	if len(w.dead) > 0 || slices.ContainsFunc(w.marks, decides) {
		w.until = now.Add(spaceEvery)
		return
	}
	for _, m := range w.marks {
		w.until = instant.Later(w.until, now.Add(m.After))
	}
	w.pending = pending{}
}

// MustBeWritten reports whether a row would be sent without end if its mark were forgotten.
func MustBeWritten(m storeapi.Mark, row *storeapi.Row) bool {
	return m.Held == storeapi.HeldBlocked || m.Attempts > row.Attempts
}
