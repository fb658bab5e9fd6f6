package memory

import (
	"cmp"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/relay/driver"
)

// settle is one transaction. A row is touched only if it is as named in full.
func (t *tables) settle(b storeapi.Settlement, now time.Time) (out storeapi.Settled) {
	notes := b.Notes()
	t.settlements++
	for _, ref := range b.Delivered {
		r := t.find(ref)
		if r == nil {
			out.Missed++
			continue
		}
		t.remove(r)
		r.LastError = cmp.Or(notes[ref], r.LastError)
		// A simulated clock can stand still between two settlements, so their number goes before the id.
		first := cmp.Or(r.first, operate.FirstDelivery{At: stamp(now), Row: t.settlements<<32 + r.ID.Int()})
		t.delivered = append(t.delivered, Delivered{r.Row, now, first})
	}
	for _, m := range b.Marks {
		r := t.find(m.Ref)
		if r == nil {
			out.Missed++
			continue
		}
		r.mark(m, now)
	}
	fenced := b.Fence == (driver.Fence{}) || t.live(b.Fence)
	for _, death := range b.Dead {
		r := t.find(death.Ref)
		if r == nil || !fenced {
			out.Missed++
			continue
		}
		t.remove(r)
		r.Attempts = death.Attempts
		t.dead = append(t.dead, Dead{r.Row, death.Class, death.Cause, now, r.first})
	}
	return out
}

func (r *record) mark(m storeapi.Mark, now time.Time) {
	if !m.Keep {
		r.Attempts, r.LastError, r.Failures = m.Attempts, m.Error, storeapi.DecodeFailures(m.Error, m.Failures.Encode())
	}
	switch m.Held {
	case storeapi.HeldRetry:
		r.held, r.retryAt = m.Held, now.Add(m.After)
	case storeapi.HeldBlocked:
		r.held, r.retryAt = m.Held, time.Time{}
	case storeapi.HeldBehind:
		if r.held == "" {
			r.held = m.Held
		}
	}
}

// promote gives due scheduled rows their place in the order.
func (t *tables) promote(limit int, now time.Time) int {
	var rows []*record
	for _, r := range t.rows {
		if r.scheduled() && !r.Available.After(now) {
			rows = append(rows, r)
		}
	}
	slices.SortStableFunc(rows, func(a, b *record) int { return a.Available.Compare(b.Available) })
	rows = rows[:min(limit, len(rows))]
	for _, r := range rows {
		t.remove(r)
		r.ID, r.Queued = t.draw(), now
		t.add(r)
	}
	return len(rows)
}

// requeue makes a delivered or dead row pending, in its next generation.
func (t *tables) requeue(row storeapi.Row, first operate.FirstDelivery, now time.Time) {
	row.ID, row.Queued, row.Attempts, row.LastError, row.Failures = t.draw(), now, 0, "", storeapi.Failures{}
	row.Generation++
	t.add(&record{Row: row, first: first})
}

// Replay puts delivered events and dead letters back into the outbox, in the
// order of their old ids: a new id, the same event id, the next generation. It
// returns how many of those named it found.
func (d *Database) Replay(refs ...storeapi.Ref) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	t, now := &d.tables, time.Now()
	defer d.logAbove(t.sequence)
	slices.SortFunc(refs, func(a, b storeapi.Ref) int { return cmp.Compare(a.ID.Int(), b.ID.Int()) })
	n := 0
	again := func(row storeapi.Row, first operate.FirstDelivery) {
		t.requeue(row, first, now)
		n++
	}
	for _, ref := range refs {
		if slices.Contains(t.erased, ref) { // it would be sent as a tombstone
			continue
		}
		if i := slices.IndexFunc(t.delivered, func(r Delivered) bool { return r.Ref == ref }); i >= 0 {
			again(t.delivered[i].Row, t.delivered[i].first)
			t.delivered = slices.Delete(t.delivered, i, i+1)
		} else if i := slices.IndexFunc(t.dead, func(r Dead) bool { return r.Ref == ref }); i >= 0 {
			again(t.dead[i].Row, t.dead[i].first)
			t.dead = slices.Delete(t.dead, i, i+1)
		}
	}
	return n
}

const (
	// keepRows bounds one call of Keep.
	keepRows = 1000
	// memberRetention is how long a lease row that nobody renews is kept. It is
	// far beyond any lease: ending a lease is Evict's work.
	memberRetention = time.Hour
)

// keep removes the oldest rows that are past their retention.
func (d *Database) keep(now time.Time) (out storeapi.Kept) {
	t := &d.tables
	old := func(at time.Time, retention time.Duration) bool {
		return retention > 0 && now.Sub(at) > retention
	}
	for len(t.delivered) > 0 && old(t.delivered[0].At, d.cfg.Retention) {
		if out.Removed == keepRows {
			return storeapi.Kept{Removed: keepRows, More: true}
		}
		t.delivered = t.delivered[1:]
		out.Removed++
	}
	for len(t.dead) > 0 && old(t.dead[0].At, d.cfg.DeadRetention) {
		if out.Removed == keepRows {
			return storeapi.Kept{Removed: keepRows, More: true}
		}
		t.dead = t.dead[1:]
		out.Removed++
	}
	for _, m := range t.members {
		if old(m.beatAt, memberRetention) {
			t.end(m.Instance)
			out.Removed++
		}
	}
	return out
}
