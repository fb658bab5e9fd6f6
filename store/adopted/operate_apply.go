package adopted

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/internal/xslices"
)

// # Sending a row again
//
// Nothing is inserted into their table. A row is sent again by taking its mark off, so it
// becomes pending in its old place. A relay whose floor has passed it finds it when it next
// asks for floors from scratch. Its generation is noted among the held rows and forgotten
// when it is sent. A count from there would give 1 to each replay, and a broker would drop
// the second as a repeat; so the generation is the operation's id.

func (o *operated) Allows(a operate.Action) error {
	switch a {
	case operate.Retry, operate.Skip, operate.Cancel, operate.Discard:
		return nil
	case operate.Replay, operate.RetryDead, operate.Prune:
		if a == operate.Prune && o.cursor != nil {
			return operate.Refuse("delete old rows with the application's own means", "Postrider never changes table %s", o.table.Source)
		}
		return o.keepsSent()
	}
	return operate.Refuse(`change or delete the row with the application's own means; `+advice.DiscardAdoptedCopy,
		"%s: Postrider changes no payload in table %s", a, o.table.Source)
}

// keepsSent refuses a table that has no history.
func (o *operated) keepsSent() error {
	if sent := o.table.Mapping.Sent; sent.As == mapping.SentTime && !o.table.Column(sent.Column).Nullable {
		return operate.Refuse("let it be NULL until the event is sent", "column %q marks unsent rows by a zero date", sent.Column)
	}
	return nil
}

func (o *operated) Apply(ctx context.Context, tx *sql.Tx, op operate.Operation, refs []operate.Ref) (done []operate.Ref, err error) {
	if len(refs) == 0 {
		return nil, nil
	}
	for _, r := range refs {
		o.table.ID.Parse(r.Spelled) // remembers it: another process may have read the row
	}
	if err := o.cursor.Lock(ctx, tx); err != nil {
		return nil, o.pool.Wrap("change", err)
	}
	switch op.Action {
	case operate.Discard:
		return o.ours.Copies().Apply(ctx, tx, op, refs)
	case operate.Retry, operate.Skip:
		if err = o.lockHeld(ctx, tx, refs); err == nil {
			done, err = o.release(ctx, tx, op, refs)
		}
	case operate.Cancel: // it takes only the locks of a settlement, in the same order as the relays
		done, err = o.release(ctx, tx, op, refs)
	case operate.RetryDead:
		done, err = o.revive(ctx, tx, op, refs)
	case operate.Replay:
		if done, err = o.lockSent(ctx, tx, "1 = 1", refs); err == nil {
			err = o.unmark(ctx, tx, op, done)
		}
	case operate.Prune:
		if err = o.pruner.CheckCascade(ctx, tx); err != nil {
			break
		}
		if done, err = o.lockSent(ctx, tx, o.table.State.Prunable(), refs); err == nil {
			err = o.remove(ctx, tx, done)
		}
		if o.table.Dialect.IsDenied(err) {
			return nil, errclass.Hint(err, "pruning needs DELETE on "+o.table.Source+", which a relay does not")
		}
	default:
		err = o.Allows(op.Action)
	}
	return done, o.pool.Wrap("change", err)
}

func relayRefs(refs []operate.Ref) []storeapi.Ref {
	out := make([]storeapi.Ref, len(refs))
	for i, r := range refs {
		out[i] = storeapi.Ref{ID: r.ID, EventID: r.EventID, Generation: r.Generation, Created: time.UnixMicro(r.Created)}
	}
	return out
}

// lockHeld locks our notes of failed rows: the role may have no right to lock their rows.
func (o *operated) lockHeld(ctx context.Context, tx *sql.Tx, refs []operate.Ref) error {
	lock := o.table.Dialect.NewStmt().Add("SELECT 1 FROM ", o.table.HoldTable, " WHERE source = ", o.table.Dialect.Literal(o.table.Source), " AND id IN (NULL")
	for _, r := range refs {
		lock.Add(", ", lock.Arg(r.Spelled))
	}
	_, err := tx.ExecContext(ctx, lock.Add(")", o.table.Dialect.ForUpdate).String(), lock.Args...)
	return err
}

// release retries, skips or cancels rows by a settlement, as a relay would make it. Skipping or cancelling
// a row can need up to five times its size in memory.
func (o *operated) release(ctx context.Context, tx *sql.Tx, op operate.Operation, refs []operate.Ref) (done []operate.Ref, err error) {
	w := &settlement{session: o.session, tx: tx}
	if err := w.read(ctx, relayRefs(refs)); err != nil {
		return nil, err
	}
	for _, ref := range refs {
		r := w.named(ref)
		if r == nil || r.Generation != ref.Generation || !op.Takes(operate.Event{Held: r.Held, Attempts: r.Attempts, Cause: r.LastError, Failures: r.Failures}) {
			continue
		}
		if op.Action == operate.Retry {
			w.batch.Marks = append(w.batch.Marks, storeapi.Mark{Ref: r.Ref, Held: storeapi.HeldRetry, Keep: true})
		} else {
			class, cause := op.Action.DeadLetter()
			w.batch.Dead = append(w.batch.Dead, storeapi.Death{Ref: r.Ref, Attempts: r.Attempts, Class: class, Cause: cmp.Or(r.LastError, cause)})
		}
		done = append(done, ref)
	}
	if len(done) == 0 {
		return nil, nil
	}
	// Dead letters that have no other order are retried in the order in which they were made.
	slices.SortStableFunc(w.batch.Dead, func(x, y storeapi.Death) int { return cmp.Compare(w.find(x.Ref).Place, w.find(y.Ref).Place) })
	if err = w.run(ctx, tx); w.stuck != nil {
		err = errUnchanged()
	}
	if op.Action != operate.Retry { // a relay may have settled a row while this waited for its lock
		done = slices.DeleteFunc(done, func(ref operate.Ref) bool {
			r := w.named(ref)
			return r == nil || !r.Dead
		})
	}
	return done, err
}

// named is find for an operator's reference, whose time has microseconds only.
func (w *settlement) named(ref operate.Ref) *settledRow {
	for _, r := range w.rows[ref.ID] {
		if r.EventID == ref.EventID && (!w.table.KnownByTime() || r.Created.UnixMicro() == ref.Created) {
			return r
		}
	}
	return nil
}

func errUnchanged() error { return errclass.Hint(errSilent, "see the triggers and rules of the table") }

// lockMarked locks and returns those of the rows that inState selects for the state
// and that meet a further condition.
func (o *operated) lockMarked(ctx context.Context, tx *sql.Tx, state operate.State, also string, refs []operate.Ref) (locked []operate.Event, err error) {
	if len(refs) == 0 {
		return nil, nil
	}
	st := o.selectEvents(state, " FROM "+o.table.Name+" t WHERE "+o.inState(state)).Add(" AND ", also)
	st.Add(" AND ", o.table.ID.Among(st, relayRefs(refs)))
	switch join := o.table.ID.JoinList("SELECT 1", relayRefs(refs)); {
	case o.cursor != nil: // the lock on the progress serves
	case join != nil: // locking by a list may scan the table, and wait for each open writer
		if _, err := tx.ExecContext(ctx, join.Add(o.table.Dialect.LockJoined.Of("t")).String(), join.Args...); err != nil {
			return nil, err
		}
	default:
		st.Add(o.table.Dialect.ForUpdate)
	}
	return o.events(ctx, tx, st, state, time.Time{})
}

// lockSent returns the rows that are still delivered as named, and keeps them so.
func (o *operated) lockSent(ctx context.Context, tx *sql.Tx, also string, refs []operate.Ref) (locked []operate.Ref, err error) {
	events, err := o.lockMarked(ctx, tx, operate.Delivered, also, refs)
	for _, e := range events {
		if e.State == operate.Delivered && slices.Contains(refs, e.Ref) {
			locked = append(locked, e.Ref)
		}
	}
	return locked, err
}

// revive trades dead letters for their rows. One whose row is gone stays: it is the last
// copy of its event.
func (o *operated) revive(ctx context.Context, tx *sql.Tx, op operate.Operation, letters []operate.Ref) ([]operate.Ref, error) {
	var named operate.Filter
	for _, l := range letters {
		switch {
		case o.table.ID.Integers():
			named.Rows = append(named.Rows, l.ID.Int())
		case l.Spelled != "":
			named.Texts = append(named.Texts, l.Spelled)
		default:
			named.EventIDs = append(named.EventIDs, l.EventID)
		}
	}
	// Without a lock: a search by event id may read the whole table.
	seen, err := o.search(ctx, tx, operate.Search{State: operate.Dead, Filter: named})
	if err != nil {
		return nil, err
	}
	refs := xslices.Map(seen, func(e operate.Event) operate.Ref { return e.Ref })
	sent, err := o.lockMarked(ctx, tx, operate.Dead, "1 = 1", refs)
	if err != nil {
		return nil, err
	}
	rowOf := func(l operate.Ref) int {
		return slices.IndexFunc(sent, func(e operate.Event) bool {
			// SQLite's dead letters have milliseconds.
			return o.letterID(e) == l.EventID && (!o.table.KnownByTime() || e.Created.IsZero() || e.Ref.Created/1000 == l.Created/1000)
		})
	}
	letters = slices.DeleteFunc(slices.Clone(letters), func(l operate.Ref) bool { return rowOf(l) < 0 })
	done, err := o.ours.Copies().Apply(ctx, tx, operate.Operation{Action: operate.Discard}, letters)
	if err != nil {
		return nil, err
	}
	var rows []operate.Ref
	for _, l := range done {
		if row := sent[rowOf(l)].Ref; !slices.Contains(rows, row) {
			rows = append(rows, row)
		}
	}
	return done, o.unmark(ctx, tx, op, rows)
}

// unmark makes locked rows pending, with a new generation and no attempts.
func (o *operated) unmark(ctx context.Context, tx *sql.Tx, op operate.Operation, refs []operate.Ref) error {
	if len(refs) == 0 {
		return nil
	}
	if err := o.makePending(ctx, tx, relayRefs(refs)); err != nil {
		return err
	}
	w := &settlement{session: o.session, tx: tx}
	if err := w.read(ctx, relayRefs(refs)); err != nil {
		return err
	}
	var notes []*settledRow
	for _, ref := range refs {
		r := w.named(ref)
		if r == nil {
			return errUnchanged()
		}
		if slices.ContainsFunc(notes, func(other *settledRow) bool { return other.ID == r.ID }) {
			return errclass.Hint(errors.New("two rows have the id "+r.RawID), "send them one after the other, selected by time")
		}
		r.Held, r.RetryAt, r.Attempts, r.LastError, r.Generation = "", 0, 0, "", int(op.ID)
		notes = append(notes, r)
	}
	if err := w.saveHolds(ctx, notes); err != nil {
		return err
	}
	// A migration may have respelled the rows since their delivery, and they are still the same events.
	return o.namer.End(ctx, tx, foundOf(notes))
}

func (o *operated) makePending(ctx context.Context, tx *sql.Tx, refs []storeapi.Ref) error {
	if o.cursor != nil {
		return o.cursor.Record(ctx, tx, o.table.ID, refs, time.Time{})
	}
	now, err := o.pool.Now(ctx, tx)
	if err != nil {
		return err
	}
	st := o.backlog.Update(now).Pending()
	_, err = tx.ExecContext(ctx, st.Add(" AND ", o.table.ID.Among(st, refs)).String(), st.Args...)
	return err
}

// remove deletes locked rows.
func (o *operated) remove(ctx context.Context, tx *sql.Tx, refs []operate.Ref) error {
	if len(refs) == 0 {
		return nil
	}
	st := o.table.ID.Remove(relayRefs(refs))
	removed, err := sqldialect.Affected(tx.ExecContext(ctx, st.String(), st.Args...))
	if err == nil && removed != int64(len(refs)) {
		err = errclass.Hint(fmt.Errorf("%d rows would be removed in place of %d", removed, len(refs)), "see the triggers and rules of the table")
	}
	return err
}
