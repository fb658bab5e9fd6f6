package sqlite

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/limits"
)

// A settlement is one transaction, under the write lock from its first
// statement:
//
//	read the named rows ─► sort out those that are not as named
//	delivered: copy to the history, delete     dead: copy to the dead letters, delete
//	marks: update
//
// Reading first is what guards: an id may have come back with another event
// after a restore. Nothing can come between the read and the writes, because
// nobody else can write. (DELETE … RETURNING cannot feed an INSERT in SQLite.)
//
// 2,000 rows of 300 bytes take about 11 ms, of which a writer of the
// application may have to wait.

// settler records the outcomes of published events.
type settler struct {
	db     *client
	large  *largeRows
	leaser *leaser
}

// errHistory is a failure of the history alone; the settlement is repeated
// without it. Keeping copies must never stop the delivery.
type errHistory struct{ error }

func (e errHistory) Unwrap() error { return e.error }

// Settle implements [storeapi.Store]. Where the lease of st.Fence is lost, the
// dead letters are left as they are and count as missed; the rest is settled.
func (s *Store) Settle(ctx context.Context, st storeapi.Settlement) (storeapi.Settled, error) {
	if len(st.Delivered)+len(st.Marks)+len(st.Dead) == 0 {
		return storeapi.Settled{}, nil
	}
	out, err := s.settler.settle(ctx, st, func(context.Context, transaction) (storeapi.Settlement, error) { return st, nil })
	if isFull(err) && len(st.Marks)+len(st.Dead) == 0 {
		if s.db.cfg.Retention != NoRetention {
			out.History = fmt.Errorf("%w: %w", errclass.ErrNoHistory, err)
		}
		out.Missed, err = s.settler.deleteInParts(ctx, st.Delivered)
	}
	return out, s.db.explain("settle events of outbox", err)
}

// settle calls only inside the transaction and settles its result, which must be a subset of st.
func (se *settler) settle(ctx context.Context, st storeapi.Settlement, only func(context.Context, transaction) (storeapi.Settlement, error)) (storeapi.Settled, error) {
	durable := se.db.cfg.DurableSettle || len(st.Marks)+len(st.Dead) > 0
	var out storeapi.Settled
	try := func(history bool) error {
		return se.db.write(ctx, durable, func(tx transaction) error {
			st, err := only(ctx, tx)
			if err != nil {
				return err
			}
			if history && len(st.Delivered) > 0 && se.db.wasFull() {
				return errHistory{errWasFull}
			}
			out, err = se.settleIn(ctx, tx, st, history)
			if err == nil && !history && se.db.cfg.Retention != NoRetention {
				return se.recordGap(ctx, tx)
			}
			return err
		})
	}
	err := try(se.db.cfg.Retention != NoRetention)
	failed, isHistory := errors.AsType[errHistory](err)
	if isHistory {
		err = try(false)
	}
	if err != nil {
		return storeapi.Settled{}, err
	}
	if isHistory {
		out.History = fmt.Errorf("%w: %w", errclass.ErrNoHistory, failed.error)
	}
	return out, nil
}

// recordGap records that the history misses the events of this transaction.
func (se *settler) recordGap(ctx context.Context, tx transaction) error {
	_, err := tx.ExecContext(ctx, se.db.sql(schema.RecordGap(sqldialect.SQLite, se.db.cfg.Retention)))
	if schema.CannotRecordGap(sqldialect.SQLite, err) {
		return nil
	}
	return err
}

// settleIn settles inside the caller's transaction.
func (se *settler) settleIn(ctx context.Context, tx transaction, st storeapi.Settlement, history bool) (out storeapi.Settled, err error) {
	found, err := se.find(ctx, tx, st)
	if err != nil {
		return out, err
	}
	dropped, ignored, delivered := found.takeAll(st.Dropped), found.takeAll(st.Ignored), found.takeAll(st.Delivered)
	byNote := map[string][]int64{"": delivered, storeapi.DroppedNote: dropped, storeapi.IgnoredNote: ignored}
	if err := se.deliver(ctx, tx, byNote, history); err != nil {
		return out, err
	}
	buried, err := se.deadLetter(ctx, tx, st, found)
	if err != nil {
		return out, err
	}
	marked, err := se.mark(ctx, tx, st.Marks, found)
	out.Missed = len(st.Delivered) - len(delivered) - len(dropped) - len(ignored) + len(st.Dead) - buried + len(st.Marks) - marked
	return out, err
}

// current is what a row is now.
type current struct {
	event      outbox.ID
	generation int
	topic      string
	size       int64 // of its largest part
}

type rowsFound map[int64]current

func (f rowsFound) has(ref storeapi.Ref) bool {
	c, ok := f[ref.ID.Int()]
	return ok && c.event == ref.EventID && c.generation == ref.Generation && (ref.Digest == 0 || ref.Digest == branches.Digest(c.topic))
}

// take is has for a row that leaves the outbox: it is there once.
func (f rowsFound) take(ref storeapi.Ref) bool {
	ok := f.has(ref)
	if ok {
		delete(f, ref.ID.Int())
	}
	return ok
}

// takeAll returns the ids of the rows that it could take.
func (f rowsFound) takeAll(refs []storeapi.Ref) []int64 {
	ids := make([]int64, 0, len(refs))
	for _, ref := range refs {
		if f.take(ref) {
			ids = append(ids, ref.ID.Int())
		}
	}
	return ids
}

func (se *settler) find(ctx context.Context, tx transaction, st storeapi.Settlement) (rowsFound, error) {
	ids := make([]int64, 0, len(st.Delivered)+len(st.Marks)+len(st.Dead))
	for _, ref := range st.Delivered {
		ids = append(ids, ref.ID.Int())
	}
	for _, m := range st.Marks {
		ids = append(ids, m.ID.Int())
	}
	for _, d := range st.Dead {
		ids = append(ids, d.ID.Int())
	}
	return se.large.findIDs(ctx, tx, ids)
}

// deliver moves rows to the history, with their note in place of their last error unless it is empty.
func (se *settler) deliver(ctx context.Context, tx transaction, byNote map[string][]int64, history bool) error {
	ids := slices.Concat(slices.Collect(maps.Values(byNote))...)
	if len(ids) == 0 {
		return nil
	}
	if history {
		if err := se.keepHistory(ctx, tx, byNote); err != nil {
			if isBusy(err) || ctx.Err() != nil {
				return err
			}
			return errHistory{err}
		}
	}
	_, err := tx.ExecContext(ctx, se.db.sql(deleteRows), intList(ids))
	return err
}

// keepHistory gives all rows one time, so that the history has them in the order of their ids.
func (se *settler) keepHistory(ctx context.Context, tx transaction, byNote map[string][]int64) error {
	copyRows := insertHistory
	if se.db.cfg.History == HistoryHead {
		copyRows = insertHistoryHead
	}
	var at int64
	if err := tx.QueryRowContext(ctx, se.db.sql(sqldialect.SQLiteHistoryTime)).Scan(&at); err != nil {
		return err
	}
	for note, ids := range byNote {
		if len(ids) == 0 {
			continue
		}
		if _, err := tx.ExecContext(ctx, se.db.sql(copyRows), intList(ids), at, nullable(note)); err != nil {
			return err
		}
	}
	return nil
}

func (se *settler) mark(ctx context.Context, tx transaction, marks []storeapi.Mark, found rowsFound) (done int, err error) {
	tx, release := prepareOnce(tx)
	defer release()
	run := func(query string, args ...any) error {
		_, err := tx.ExecContext(ctx, se.db.sql(query), args...)
		return err
	}
	for _, m := range marks {
		if !found.has(m.Ref) {
			continue
		}
		done++
		id, held := m.ID.Int(), string(m.Held)
		var after any // NULL
		if m.Held == storeapi.HeldRetry {
			after = ceilMillis(m.After)
		}
		switch {
		case m.Held == "" && m.Keep:
		case found[id].size > limits.Rewritable(ctx):
			err = se.large.park(ctx, tx, id, found[id], m.Error, 0) // no row is about to be promoted
		case m.Held == "":
			err = run(updateTried, id, m.Attempts, nullable(errclass.CleanText(m.Error, maxError)))
		case m.Keep && m.Held == storeapi.HeldBehind:
			err = run(updateBehind, id, held, after)
		case m.Keep:
			err = run(updateHeld, id, held, after)
		default:
			err = run(updateMark, id, held, after, m.Attempts, nullable(errclass.CleanText(m.Error, maxError)))
		}
		if err == nil && !m.Keep {
			err = run(replaceFailures, id, m.Failures.Encode())
		}
		if err != nil {
			return 0, err
		}
	}
	return done, nil
}

// deadLetter moves rows to the dead letters, unless the relay has lost its lease: those
// rows may be in flight in the relay that took over.
func (se *settler) deadLetter(ctx context.Context, tx transaction, st storeapi.Settlement, found rowsFound) (done int, err error) {
	if len(st.Dead) == 0 {
		return 0, nil
	}
	if lost, err := se.leaser.lost(ctx, tx, st.Fence); err != nil || lost {
		return 0, err
	}
	tx, release := prepareOnce(tx)
	defer release()
	insert, remove := se.db.sql(insertDead), se.db.sql(deleteRow)
	for _, d := range st.Dead {
		if !found.take(d.Ref) {
			continue
		}
		done++
		if _, err := tx.ExecContext(ctx, insert, d.ID.Int(), d.Attempts, d.Class, errclass.CleanText(d.Cause, maxError)); err != nil {
			return 0, err
		}
		if _, err := tx.ExecContext(ctx, remove, d.ID.Int()); err != nil {
			return 0, err
		}
	}
	return done, nil
}

// maxError is the length of an error text in the tables, in bytes.
const maxError = 1000

func nullable(text string) any {
	if text == "" {
		return nil
	}
	return text
}
