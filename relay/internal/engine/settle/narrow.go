package settle

import (
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// # Locks that the store cannot find
//
// A write can also wait for a gap in an index, or for a row of another table. If a settlement keeps
// timing out although none of its rows is locked, it is written key by key, and each key that fails
// alone waits. A success takes milliseconds and a failure seconds, so that is quicker than halving.

const (
	// narrowAfter is the number of such timeouts. After the first, the lock may just have ended.
	narrowAfter = 2
	// Only another write can show that such a lock has ended, and the other keys wait for that write.
	// So one key's outcomes are tried in each hiddenRest, and the next key's at once after a success. A key
	// that waits for a split rests for hiddenRest times the number of these keys, up to longestHiddenRest.
	hiddenRest        = 10 * time.Second
	longestHiddenRest = time.Minute
)

// BeginHidden makes the keys of some items wait whose write has timed out without any other key.
func (l *LockWaits) BeginHidden(items []*buffer.Item) {
	locks, rest := storeapi.Locks{}, hiddenRest
	for _, it := range items {
		locks[it.Row.ID] = ""
	}
	for _, w := range l.waits {
		if w.hidden() {
			rest = min(rest+hiddenRest, longestHiddenRest)
		}
	}
	l.Begin(items, locks)
	l.nextHidden = time.Now().Add(hiddenRest)
	for _, it := range items {
		l.waits[buffer.LockNameOf(&it.Row)].until = time.Now().Add(rest)
	}
}

func (w *lockWait) hidden() bool { return !w.until.IsZero() && !w.needsSpace() }

// retryHidden frees the key whose outcomes have waited longest for their next try, if that is due.
func (l *LockWaits) retryHidden(waits []*lockWait, now time.Time) {
	if len(waits) == 0 || now.Before(l.nextHidden) {
		return
	}
	first := slices.MinFunc(waits, func(a, b *lockWait) int { return a.until.Compare(b.until) })
	l.free, l.nextHidden = append(l.free, buffer.LockNameOf(&first.locked.Row)), now.Add(hiddenRest)
}

// byKey divides the outcomes that have an item.
func (p *pending) byKey() (parts []*pending) {
	byName, byRow := map[buffer.LockName]*pending{}, map[storeapi.RowID]*pending{}
	for _, it := range p.items() {
		name := buffer.LockNameOf(&it.Row)
		if byName[name] == nil {
			byName[name] = &pending{}
			parts = append(parts, byName[name])
		}
		byRow[it.Row.ID] = byName[name]
	}
	for _, it := range p.delivered {
		byRow[it.Row.ID].Deliver(it)
	}
	for _, it := range p.untaken {
		byRow[it.Row.ID].untaken = append(byRow[it.Row.ID].untaken, it)
	}
	for _, it := range p.others {
		byRow[it.Row.ID].others = append(byRow[it.Row.ID].others, it)
	}
	verdicts := pending{Outcomes: p.Outcomes}
	verdicts.moveVerdicts(byRow)
	return parts
}

// keyByKey returns the work that writes a settlement outside the loop, up to the first key that fails.
// Its result leaves the rest to be written again. Crash markers are given up.
func (s *Settler) keyByKey(p *pending, fence driver.Fence) func(context.Context) func() {
	parts := p.byKey()
	settlements := make([]storeapi.Settlement, len(parts))
	for i, part := range parts {
		settlements[i] = part.Settlement(fence)
	}
	return func(ctx context.Context) func() {
		var counts []func()
		var err error
		for i, settlement := range settlements {
			var count func()
			count, err = s.commit(ctx, parts[i], settlement)
			if err != nil {
				break
			}
			counts = append(counts, count)
		}
		return func() {
			*p = pending{then: p.then, timeouts: narrowAfter}
			for i, count := range counts {
				count()
				s.committed(parts[i])
			}
			for _, part := range parts[len(counts):] {
				p.join(part)
			}
			s.writeAgain(p)
			if errclass.IsLockTimeout(err) {
				s.locks.BeginHidden(parts[len(counts)].items())
			} else if err != nil {
				s.fail(p, err)
			}
		}
	}
}

func (p *pending) items() []*buffer.Item { return slices.Concat(p.delivered, p.untaken, p.others) }

func (p *pending) join(q *pending) {
	p.delivered, p.untaken = append(p.delivered, q.delivered...), append(p.untaken, q.untaken...)
	p.others, p.marks, p.dead = append(p.others, q.others...), append(p.marks, q.marks...), append(p.dead, q.dead...)
}
