package memory

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/driver"
)

// Pending returns the rows of the outbox, by id: held and scheduled ones too.
func (d *Database) Pending() []storeapi.Row {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []storeapi.Row
	for _, r := range d.tables.rows {
		out = append(out, r.copy())
	}
	return out
}

// Held returns the held rows, by id.
func (d *Database) Held() []Held {
	d.mu.Lock()
	defer d.mu.Unlock()
	var out []Held
	for _, r := range d.tables.rows {
		if r.held != "" {
			out = append(out, Held{r.copy(), r.held, r.retryAt})
		}
	}
	return out
}

// Delivered returns the history, in the order of settling.
func (d *Database) Delivered() []Delivered {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.tables.delivered)
}

// Dead returns the dead letters, in the order of dying.
func (d *Database) Dead() []Dead {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.tables.dead)
}

// Members returns the lease rows with their lanes, by instance.
func (d *Database) Members() []driver.Member {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.tables.list("")
}

// Pause writes a row of the control table, as an operator's command does. A
// second one of the same kind and name takes its place.
func (d *Database) Pause(c storeapi.Control) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tables.setPause(c.Kind, c.Name, c)
}

// Resume removes a row of the control table.
func (d *Database) Resume(kind, name string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tables.setPause(kind, name)
}

// Controls returns the rows of the control table.
func (d *Database) Controls() []storeapi.Control {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.tables.controls)
}

// Backup is the content of a database at one moment.
type Backup struct{ tables tables }

// Backup copies all that is committed.
func (d *Database) Backup() Backup {
	d.mu.Lock()
	defer d.mu.Unlock()
	return Backup{d.tables.clone()}
}

// Restore puts the content of a backup in place of the present one: later
// commits are lost and their ids will be drawn again, as after the promotion of
// a standby that lagged. The server gets the given identity, which may be its old one.
func (d *Database) Restore(b Backup, identity string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tables, d.identity = b.tables.clone(), identity
	d.rewritten()
}

// Rewrite changes the ids of the outbox as an administrator does. Uncommitted rows keep theirs.
// Each pending row gets the id that renumber returns for it, or is removed if that is 0. The
// next id to be drawn is the one after sequence.
func (d *Database) Rewrite(sequence int64, renumber func(storeapi.Row) int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	rows := d.tables.rows
	d.tables.rows, d.tables.sequence = nil, sequence
	for _, r := range rows {
		if id := renumber(r.Row); id != 0 {
			r.ID = storeapi.IntID(id)
			d.tables.add(r)
		}
	}
	d.rewritten()
}

// rewritten invalidates all floors. The log does not have the rows in their new places, so
// streams have a gap, unless the table is empty.
func (d *Database) rewritten() {
	if d.rewrites++; len(d.tables.rows) == 0 {
		return
	}
	for st := range d.streams {
		st.overflow()
	}
}

func (t *tables) clone() tables {
	out := *t
	out.rows = make([]*record, len(t.rows))
	for i, r := range t.rows {
		c := *r
		c.claimed = false
		out.rows[i] = &c
	}
	out.members = maps.Clone(t.members)
	for k, m := range out.members {
		c := *m
		out.members[k] = &c
	}
	out.delivered, out.dead = slices.Clone(t.delivered), slices.Clone(t.dead)
	out.controls, out.erased, out.journal = slices.Clone(t.controls), slices.Clone(t.erased), t.journal.clone()
	return out
}

// Report implements [storeapi.Reporter]. It counts everything.
func (s *Store) Report(ctx context.Context) (driver.Report, error) {
	return call(ctx, s, "Report", func() (driver.Report, error) { return s.tables.report(time.Now()), nil })
}

func (t *tables) report(now time.Time) (out driver.Report) {
	topics := storeapi.Topics{}
	for _, r := range t.rows {
		c := topics.Of(r.Topic)
		if r.Available.After(now) {
			c.ScheduledEvents++
			continue
		}
		age := now.Sub(instant.Later(r.Queued, r.Available)).Seconds()
		c.PendingEvents++
		c.OldestPendingSeconds = max(c.OldestPendingSeconds, age)
		if r.held != "" {
			c.HeldEvents++
		}
	}
	for _, r := range t.heads() {
		if r.held == storeapi.HeldBlocked {
			out.BlockedKeys++
		}
	}
	for _, r := range t.dead {
		topics.Of(r.Topic).DeadEvents++
		if r.Class == "cancelled" {
			topics.Of(r.Topic).CancelledEvents++
		}
	}
	return topics.AddTo(out)
}
