package settle

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/membership"
)

// LockWaits owns the outcomes that wait for a row which another session has locked.
//
// After a failure or a crash, and while any key waits, the settler asks the store for locked rows before it
// writes. It sets all outcomes of their keys aside, so that a crash leaves no row behind a settled
// one, and writes the others. The rows leave the buffer, and so hold up no fetch or stop.
// Instead, [buffer.Locked] keeps their keys from being read until those outcomes have committed,
// and the lanes of their deliveries stay with this relay.
//
//	a locked row ──► its key waits ── the row is free ──► a settlement of its own ──► the key is read again
//	                      ▲                                        │
//	                      └───────── another row is locked ────────┘
//
// Keys also wait here for a lock that the store cannot find (narrow.go), and for space (space.go).
type LockWaits struct {
	*env.Env
	store  *adapter.Store
	lease  *membership.Lease
	buffer *buffer.Buffer

	waits      map[buffer.LockName]*lockWait
	free       []buffer.LockName             // by the last check
	retried    map[buffer.LockName]*lockWait // those that takeFree has returned, until the commit
	checking   bool
	nextCheck  time.Time
	nextHidden time.Time
	lastFull   time.Time // when a settlement last lacked space
}

// lockWait is one key that waits. Its items are detached.
type lockWait struct {
	pending
	locked *buffer.Item
	holder string
	until  time.Time // the next try, unless the store can tell when the row is free
}

func (w *lockWait) lane() uint8 { return storeapi.LaneOf(w.locked.Row.Key.Key, w.locked.Row.EventID) }

func (w *lockWait) hasDelivery(broker string) bool {
	return slices.ContainsFunc(w.delivered, func(it *buffer.Item) bool { return it.Dest.BrokerName == broker })
}

// checkEvery is the time between two checks of the locked rows.
const checkEvery = 500 * time.Millisecond

func (l *LockWaits) reset() {
	l.waits, l.free, l.checking = map[buffer.LockName]*lockWait{}, nil, false
	l.retried = map[buffer.LockName]*lockWait{}
}

// Lanes returns those with a delivery that was set aside and has not committed, or with a failure that
// waits for space. Another relay would send those events again.
func (l *LockWaits) Lanes() (lanes driver.Lanes) {
	for _, waits := range []map[buffer.LockName]*lockWait{l.waits, l.retried} {
		for _, w := range waits {
			if len(w.delivered) > 0 || w.needsSpace() && !w.lapses() {
				lanes.Add(w.lane())
			}
		}
	}
	return lanes
}

// Begin makes the keys of those items wait that are locked.
func (l *LockWaits) Begin(items []*buffer.Item, locks storeapi.Locks) {
	var begun []*buffer.Item
	for _, it := range items {
		holder, locked := locks[it.Row.ID]
		w := l.waits[buffer.LockNameOf(&it.Row)]
		if !locked || w != nil && !w.needsSpace() {
			continue
		}
		w = cmp.Or(w, &lockWait{})
		w.locked, w.holder, w.until = it.Detached(), holder, time.Time{}
		l.waits[buffer.LockNameOf(&w.locked.Row)] = w
		begun = append(begun, w.locked)
	}
	if len(begun) == 0 {
		return
	}
	first := &begun[0].Row
	cause, hint := selfreport.ExplainLock(locks[first.ID])
	l.Log.Warn("key waits for a locked row", naming.TopicAttr(first.Topic), "key", l.Redact.Key(first.Key.Key), "event", first.EventID,
		"keys", len(begun), "cause", cause, errclass.HintAttr(hint))
	l.buffer.Locked.Begin(begun)
}

// setAside takes the outcomes of the keys that wait out of a settlement. What waits for its commit
// stays, and must ask [buffer.Locked] before it continues a key.
//
// What the outcomes say about crashes stays too. Otherwise a crash during the lock would count against
// an event that has long returned, and not against one that has caused it.
func (l *LockWaits) setAside(p *pending) {
	if len(l.waits) == 0 {
		return
	}
	byRow := map[storeapi.RowID]*pending{}
	crashes := map[storeapi.RowID]storeapi.Crashes{}
	for _, m := range p.marks {
		crashes[m.ID] = m.Failures.Crashes
	}
	var markers []storeapi.Mark
	move := func(deletes bool, list func(*pending) *[]*buffer.Item) (moved []*buffer.Item) {
		*list(p) = slices.DeleteFunc(*list(p), func(it *buffer.Item) bool {
			w := l.waits[buffer.LockNameOf(&it.Row)]
			if w == nil || deletes && w.needsSpace() {
				return false
			}
			if m, needed := it.MarkerAfter(crashes[it.Row.ID]); needed && w.until.IsZero() { // in the other waits, no mark can be written
				markers = append(markers, m)
			}
			*list(&w.pending) = append(*list(&w.pending), it.Detached())
			byRow[it.Row.ID], moved = &w.pending, append(moved, it)
			return true
		})
		return moved
	}
	l.buffer.Release(move(true, func(p *pending) *[]*buffer.Item { return &p.delivered }))
	l.buffer.Release(move(false, func(p *pending) *[]*buffer.Item { return &p.others }))
	move(true, func(p *pending) *[]*buffer.Item { return &p.untaken }) // their batch releases them
	p.moveVerdicts(byRow)
	p.marks = append(p.marks, markers...)
}

// moveVerdicts gives the marks and dead letters of some rows to other settlements.
func (p *pending) moveVerdicts(byRow map[storeapi.RowID]*pending) {
	marks, dead := p.marks, p.dead
	p.marks, p.dead = nil, nil
	owner := func(id storeapi.RowID) *pending { return cmp.Or(byRow[id], p) }
	for _, m := range marks {
		owner(m.ID).marks = append(owner(m.ID).marks, m)
	}
	for _, d := range dead {
		owner(d.ID).dead = append(owner(d.ID).dead, d)
	}
}

// step checks whether the rows are still locked, at most a settlement's worth at a time.
func (l *LockWaits) step(now time.Time) {
	busy := l.checking || len(l.free) > 0
	if busy || len(l.waits) == 0 || !l.Loop.Reached(l.nextCheck, now) {
		return
	}
	var asked, hidden []*lockWait
	for name, w := range l.waits { // in random order, so each gets a turn
		switch {
		case w.until.IsZero():
			asked = append(asked, w)
		case w.hidden() && w.Len() > 0:
			hidden = append(hidden, w)
		case !now.Before(w.until):
			l.free = append(l.free, name)
		}
	}
	l.retryHidden(hidden, now)
	asked = asked[:min(len(asked), settleRows)]
	rows := make([]storeapi.Ref, len(asked))
	for i, w := range asked {
		rows[i] = w.locked.Row.Ref
	}
	l.checking = true
	l.Loop.Query(eventloop.SettleTimeout, func(ctx context.Context) func() {
		locks, _ := l.store.SearchLocks(ctx, rows)
		return func() {
			l.checking, l.nextCheck = false, time.Now().Add(checkEvery)
			for _, w := range asked {
				if holder, locked := locks[w.locked.Row.ID]; locked {
					w.holder = holder
				} else {
					l.free = append(l.free, buffer.LockNameOf(&w.locked.Row))
				}
			}
		}
	})
}

// takeFree returns the outcomes of keys whose row is free. It must be written before any later
// outcome, and its commit ends their waits.
func (l *LockWaits) takeFree() *pending {
	p := &pending{}
	for len(l.free) > 0 && p.Len() < settleRows {
		name := l.free[0]
		w := l.waits[name]
		l.free = l.free[1:]
		delete(l.waits, name)
		if !l.lease.OwnsRow(&w.locked.Row) { // the lane's new owner decides about failed events
			w.others, w.marks, w.dead = nil, nil, nil
		}
		if w.hidden() {
			p.timeouts = narrowAfter
		}
		p.join(&w.pending)
		l.retried[name] = w
		p.then = append(p.then, func() {
			delete(l.retried, name)
			if l.waits[name] == nil && w.hidden() {
				l.nextHidden, l.nextCheck = time.Time{}, time.Time{}
			}
			if l.waits[name] == nil {
				l.buffer.Unmarked.Remove(name.Key)
				l.buffer.Locked.End(name)
			}
		})
	}
	return p
}

// LoseLanes forgets the verdicts on failed events, even if their lane returns: its owner in between
// may have delivered them.
func (l *LockWaits) LoseLanes(lanes driver.Lanes) {
	for _, w := range l.waits {
		if lanes.Has(w.lane()) {
			w.others, w.marks, w.dead = nil, nil, nil
		}
	}
}

func (l *LockWaits) forgetDead() {
	for _, w := range l.waits {
		w.forgetDead()
	}
}

// SendAgain forgets the outcomes of the keys that have a delivery to a broker. The history lacks
// those events, so a resend after a switchover would miss them.
func (l *LockWaits) SendAgain(broker string) {
	for _, w := range l.waits {
		if w.hasDelivery(broker) {
			w.pending = pending{}
		}
	}
}

// HasDelivery reports whether a delivery to a broker is set aside.
func (l *LockWaits) HasDelivery(broker string) bool {
	for _, w := range l.waits {
		if w.hasDelivery(broker) {
			return true
		}
	}
	return false
}

// lasting returns the waits that only an operator or another session can end.
func (l *LockWaits) lasting() map[buffer.LockName]*lockWait {
	all := maps.Clone(l.retried)
	maps.Copy(all, l.waits)
	maps.DeleteFunc(all, func(_ buffer.LockName, w *lockWait) bool { return w.lapses() })
	return all
}

// Report lists the waits by topic and session.
func (l *LockWaits) Report() (all []selfreport.Lock) {
	keys := map[selfreport.Lock]int{}
	for name, w := range l.lasting() {
		keys[selfreport.Lock{Topic: name.Topic, Holder: w.holder}]++
	}
	for lock, n := range keys {
		lock.Keys = n
		all = append(all, lock)
	}
	slices.SortFunc(all, func(a, b selfreport.Lock) int {
		return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Holder, b.Holder))
	})
	return all
}
