package sqlite

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	sqlite3 "modernc.org/sqlite/lib"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/branches"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// The file's write lock keeps splits and changes of branches apart. The application's writers wait
// for that lock too, so one transaction makes no more copies than a settlement moves rows.
const (
	splitCopies = 2000
	splitBytes  = 8 << 20
)

// splitter replaces events by their copies, and keeps the records of branches.
type splitter struct {
	db    *client
	large *largeRows
}

// Split implements [relay.Splitter]. It is as durable as the settlement of a delivered event: a
// power cut may undo it, and the event is then split again.
func (s *Store) Split(ctx context.Context, split relay.Split) ([]error, error) {
	refused, err := branches.Split(split, splitCopies, func(part relay.Split) (done int, err error) {
		err = s.db.write(ctx, s.db.cfg.DurableSettle, func(tx transaction) (err error) {
			done, err = s.splitter.split(ctx, tx, part)
			return err
		})
		switch errorCode(err) & 0xff {
		case sqlite3.SQLITE_CONSTRAINT, sqlite3.SQLITE_TOOBIG:
			return 0, branches.Refused(err)
		}
		return done, err
	})
	return refused, s.db.explain("split events of outbox", err)
}

func (sp *splitter) split(ctx context.Context, tx transaction, part relay.Split) (done int, err error) {
	record, err := sp.record(ctx, tx, part.Topic)
	if err != nil {
		return 0, err
	}
	if record == "" || record != branches.Record(part.Branches) {
		return 0, relay.ErrOtherBranches
	}
	if err := sp.moveFence(ctx, tx); err != nil {
		return 0, err
	}
	if part.Rows, done, err = sp.choose(ctx, tx, part); err != nil {
		return 0, err
	}
	all := make([]int64, len(part.Rows))
	for i, row := range part.Rows {
		all[i] = row.ID.Int()
	}
	if err := sp.checkOrder(ctx, tx, part, all); err != nil {
		return 0, err
	}
	for _, copies := range branches.ByBranch(part) {
		ids := make([]int64, len(copies.Rows))
		for i, at := range copies.Rows {
			ids[i] = all[at]
		}
		if err := sp.changeEach(ctx, tx, insertCopies, ids, copies.Topic); err != nil {
			return 0, err
		}
	}
	return done, sp.changeEach(ctx, tx, deleteRows, all)
}

// choose looks at as many rows as one transaction may copy. It returns their number, and those
// that are as named.
func (sp *splitter) choose(ctx context.Context, tx transaction, part relay.Split) (rows []relay.SplitRow, looked int, err error) {
	ids := make([]int64, len(part.Rows))
	for i, row := range part.Rows {
		ids[i] = row.ID.Int()
	}
	found, err := sp.large.findIDs(ctx, tx, ids)
	if err != nil {
		return nil, 0, err
	}
	var bytes int64
	for i, row := range part.Rows {
		size := found[row.ID.Int()].size
		if found[row.ID.Int()].topic != part.Topic || !found.take(row.Ref) {
			continue
		}
		if bytes += size * int64(len(row.Branches)); bytes > splitBytes && len(rows) > 0 {
			return rows, i, nil
		}
		if size > limits.Rewritable(ctx) {
			return nil, 0, branches.Refused(fmt.Errorf("it has a part of %d bytes, too large for the relay's memory", size))
		}
		rows = append(rows, row)
	}
	return rows, len(part.Rows), nil
}

// checkOrder fails if a row of a part, which has the given ids, is behind an earlier one.
func (sp *splitter) checkOrder(ctx context.Context, tx transaction, part relay.Split, ids []int64) error {
	keys, earlier := branches.KeysOf(part), branches.Earlier{}
	if len(keys.Keys) == 0 {
		return nil
	}
	args := []any{part.Topic, intList(ids), keys.Highest.Int(), intList(rules.Integers(keys.Last))}
	_, err := collect(ctx, tx, sp.db.sql(selectEarlier), args, func(rows *sql.Rows) (key string, err error) {
		var id sql.NullInt64
		if err = rows.Scan(&key, &id); id.Valid {
			earlier.Note(key, id.Int64)
		}
		return key, err
	})
	if err != nil {
		return err
	}
	return earlier.Check(part.Rows)
}

// changeEach runs a statement that must change one row for each id.
func (sp *splitter) changeEach(ctx context.Context, tx transaction, query string, ids []int64, args ...any) error {
	n, err := execute(ctx, tx, sp.db.sql(query), append([]any{intList(ids)}, args...)...)
	if err == nil && n != int64(len(ids)) {
		return branches.Refused(branches.ErrSuppressed)
	}
	return err
}

// SetBranches implements [relay.Splitter].
func (s *Store) SetBranches(ctx context.Context, topic string, names []string) (waiting []string, err error) {
	err = s.db.write(ctx, true, func(tx transaction) (err error) {
		if waiting, err = s.splitter.waiting(ctx, tx, topic, names); err != nil || len(waiting) > 0 {
			return err
		}
		return s.splitter.setRecord(ctx, tx, topic, names)
	})
	if err != nil {
		return nil, s.db.explain("record branches in outbox", err)
	}
	return waiting, nil
}

// waiting returns the other branches whose copies must leave before a topic gets the given ones.
func (sp *splitter) waiting(ctx context.Context, tx transaction, topic string, names []string) ([]string, error) {
	record, err := sp.record(ctx, tx, topic)
	if err != nil || !branches.NeedsDrain(record, names) {
		return nil, err
	}
	above, below := branches.Range(topic)
	stored, err := readStrings(ctx, tx, sp.db.sql(selectTopicsBetween), above, below)
	return branches.Others(topic, names, stored), err
}

// record returns "" for a topic that has none.
func (sp *splitter) record(ctx context.Context, tx transaction, topic string) (reason string, err error) {
	err = tx.QueryRowContext(ctx, sp.db.sql(selectRecord), topic).Scan(&reason)
	if errors.Is(err, sql.ErrNoRows) {
		return "", nil
	}
	return reason, err
}

func (sp *splitter) setRecord(ctx context.Context, tx transaction, topic string, names []string) error {
	if len(names) == 0 {
		if _, err := tx.ExecContext(ctx, sp.db.sql(deleteRecord), topic); err != nil {
			return err
		}
		return sp.moveFence(ctx, tx)
	}
	if _, err := tx.ExecContext(ctx, sp.db.sql(upsertRecord), topic, branches.Record(names)); err != nil {
		return err
	}
	return sp.moveFence(ctx, tx)
}
