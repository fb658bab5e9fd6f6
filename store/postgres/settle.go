package postgres

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/internal/rowlock"
	"github.com/postrider/postrider/store/internal/rules"
	"github.com/postrider/postrider/store/internal/xslices"
)

// settleSettings force one look-up by primary key for each row: with the
// statistics of an empty table the planner reads all of a full one.
//
// They are not enough. "o.id = s.id" could serve a merge join, which makes a walk over
// the whole primary key a candidate, and for an empty table the best: each row of the
// backlog is then compared with each of the batch, for longer than a statement may take.
// So statements join by "o.id = ANY (ARRAY[s.id])", which nothing but a look-up serves, or
// by a range, which no merge join can use.
//
// lock_timeout keeps somebody's lock on a row or on the history from stopping the relay: see locks.go.
var settleSettings = []setting{
	{"enable_seqscan", "off"},
	{"enable_bitmapscan", "off"},
	{"enable_hashjoin", "off"},
	{"enable_mergejoin", "off"},
	{"enable_memoize", "off"},
	{"enable_sort", "off"}, // for claims, as in plannerSettings
	{"max_parallel_workers_per_gather", "0"},
	{"jit", "off"},
	{"lock_timeout", "2000"},
}

// asyncSettings are for settlements of nothing but delivered rows.
var asyncSettings = append(slices.Clip(settleSettings), setting{"synchronous_commit", "off"})

// bulkSettings replace asyncSettings from bulkRows rows on. The server marks a deleted row as
// dead only after the commit has reached the disk. Until then every fetch reads that row again,
// which costs more than one flush does. The commit does not wait for a standby.
var bulkSettings = append(slices.Clip(settleSettings), setting{"synchronous_commit", "local"})

const bulkRows = 1000

// settler records the outcomes of published events.
type settler struct {
	db         *client
	policies   *policyChecker
	late       schema.LateGap
	promotions rowlock.Promotions
}

// Settle implements storeapi.Store.
//
// If the history cannot be written (no rights, no space, locked by somebody),
// the same settlement is made once more without it: an event that was delivered
// and stays in the outbox is sent again for ever, which is worse than an event
// that is missing in the history. The same transaction records the gap.
func (s *Store) Settle(ctx context.Context, batch storeapi.Settlement) (storeapi.Settled, error) {
	s.db.pool.Settling(outcomes(&batch))
	return s.settler.settle(ctx, batch)
}

func (se *settler) settle(ctx context.Context, batch storeapi.Settlement) (storeapi.Settled, error) {
	se.recordLateGap(ctx)
	postponedDead := se.postponeLockedDead(ctx, &batch)
	history := se.db.cfg.Retention != NoRetention
	out, err := se.attempt(ctx, batch, history)
	if history && reconnect.MayHelp(err) { // the pool has reconnected, perhaps with a login that may write the history
		out, err = se.attempt(ctx, batch, history)
	}
	out.Postponed = postponedDead
	writesHistory := history && len(batch.Delivered) > 0
	if err == nil || !writesHistory || !se.historyAtFault(ctx, batch, err) {
		return out, wrap("settle", err)
	}
	without, again := se.attempt(ctx, batch, false, se.recordGap())
	postponed := se.late.Postpone(again)
	if postponed || schema.CannotRecordGap(sqldialect.Postgres, again) {
		without, again = se.attempt(ctx, batch, false)
	}
	if again != nil {
		return storeapi.Settled{}, wrap("settle", again)
	}
	without.Postponed = postponedDead
	without.History = fmt.Errorf("%w: %w", errclass.ErrNoHistory, redact(err))
	return without, nil
}

func (se *settler) recordGap() statement {
	return statement{sql: se.db.cfg.expand(schema.RecordGap(sqldialect.Postgres, se.db.cfg.Retention))}
}

func (se *settler) recordLateGap(ctx context.Context) {
	se.late.Record(se.db.cfg.Retention, func(sql string) error {
		return se.db.run(ctx, []setting{{"lock_timeout", "100"}}, statement{sql: se.db.cfg.expand(sql)})
	})
}

// postponeLockedDead keeps a settlement from waiting for a lock on the table of dead letters.
// The settlement itself reports any other error.
func (se *settler) postponeLockedDead(ctx context.Context, batch *storeapi.Settlement) (postponed int) {
	if len(batch.Dead) == 0 {
		return 0
	}
	err := se.db.run(ctx, []setting{{"lock_timeout", "100"}}, statement{sql: se.db.cfg.expand(queryTouchDead)})
	if sqlcode.Postgres(err) == sqlcode.LockTimeout {
		return rules.PostponeDead(batch)
	}
	return 0
}

// postponeClaimedDead does the same in a claim's transaction.
func (se *settler) postponeClaimedDead(ctx context.Context, pg *pgconn.PgConn, batch *storeapi.Settlement) (postponed int, err error) {
	if len(batch.Dead) == 0 {
		return 0, nil
	}
	lock := se.db.cfg.expand(sqldialect.Postgres.TryLock.Of("{{dead}}"))
	err = pipeline(ctx, pg, []statement{{sql: "SAVEPOINT dead"}, {sql: lock}, {sql: "RELEASE dead"}})
	if sqlcode.Postgres(err) == sqlcode.LockTimeout {
		return rules.PostponeDead(batch), pipeline(ctx, pg, []statement{{sql: "ROLLBACK TO dead"}, {sql: "RELEASE dead"}})
	}
	return 0, err
}

// blamesHistory reports whether a settle without the history may succeed where
// this one failed: the server refused the statement and is otherwise well. A
// deadlock, a cancelled statement and a lost connection say nothing
// about the history, and the caller repeats the whole settlement.
func blamesHistory(err error) bool {
	kind := sqlcode.Postgres(err)
	return !isStale(err) && !kind.In(sqlcode.None, sqlcode.Deadlock, sqlcode.Serialization, sqlcode.Conflict, sqlcode.Timeout, sqlcode.Interrupted)
}

func (se *settler) attempt(ctx context.Context, batch storeapi.Settlement, history bool, last ...statement) (storeapi.Settled, error) {
	open := se.db.opened.Load()
	if open == nil {
		return storeapi.Settled{}, errNotOpen
	}
	statements, done := se.statements(batch, history, open.utf8)
	if len(statements) == 0 {
		return storeapi.Settled{}, nil
	}
	settings := settleSettings
	if len(batch.Marks) == 0 && len(batch.Dead) == 0 && !se.db.cfg.DurableSettle {
		if settings = asyncSettings; len(batch.Delivered) >= bulkRows {
			settings = bulkSettings
		}
	}
	if err := se.db.run(ctx, settings, append(statements, last...)...); err != nil {
		return storeapi.Settled{}, err
	}
	missed := len(batch.Delivered) + len(batch.Marks) + len(batch.Dead)
	for _, n := range done {
		missed -= *n
	}
	if missed > 0 { // a policy may have kept the rows from being changed
		se.policies.suspect()
	}
	return storeapi.Settled{Missed: missed}, nil
}

// statements makes the statements of a settlement; done are the numbers
// of rows that they will have changed.
func (se *settler) statements(batch storeapi.Settlement, history, utf8 bool) (list []statement, done []*int) {
	add := func(sql string, params ...param) {
		n := new(int)
		list, done = append(list, statement{sql: sql, params: params, affected: n}), append(done, n)
	}
	if len(batch.Delivered) > 0 {
		if history {
			add(se.db.sql.keep, se.historyParams(batch)...)
		} else {
			add(se.db.sql.drop, runsOf(batch.Delivered).params()...)
		}
	}
	if rows := rules.LockOrder(batch.Marks, func(m *storeapi.Mark) *storeapi.Ref { return &m.Ref }); len(rows) > 0 {
		n := len(rows)
		add(se.db.sql.mark, append(refParams(n, func(i int) *storeapi.Ref { return &rows[i].Ref }),
			textArray(n, func(i int) string { return string(rows[i].Held) }),
			int8Array(n, func(i int) int64 { return max(rows[i].After.Microseconds(), 0) }),
			int4Array(n, func(i int) int32 { return rules.Saturate(rows[i].Attempts) }),
			boolArray(n, func(i int) bool { return rows[i].Keep }),
			textArray(n, func(i int) string { return sanitise(rows[i].Error, 1000, utf8) }),
			textArray(n, func(i int) string { return rows[i].Failures.Encode() }))...)
	}
	if rows := rules.LockOrder(batch.Dead, func(d *storeapi.Death) *storeapi.Ref { return &d.Ref }); len(rows) > 0 {
		n := len(rows)
		add(se.db.sql.bury, append(refParams(n, func(i int) *storeapi.Ref { return &rows[i].Ref }),
			int4Array(n, func(i int) int32 { return rules.Saturate(rows[i].Attempts) }),
			textArray(n, func(i int) string { return sanitise(rows[i].Class, 100, utf8) }),
			textArray(n, func(i int) string { return sanitise(rows[i].Cause, 1000, utf8) }),
			textParam(batch.Fence.Instance), int8Param(batch.Fence.Epoch))...)
	}
	return list, done
}

func refParams(n int, at func(int) *storeapi.Ref) []param {
	return []param{
		int8Array(n, func(i int) int64 { return at(i).ID.Int() }),
		uuidArray(n, func(i int) [16]byte { return at(i).EventID }),
		int4Array(n, func(i int) int32 { return rules.Saturate(at(i).Generation) }),
	}
}

// sanitise makes a text that no database refuses. One that is not in UTF-8 gets
// ASCII, because what its encoding lacks is an error.
func sanitise(s string, limit int, unicode bool) string {
	s = errclass.CleanText(s, limit)
	if unicode {
		return s
	}
	return strings.Map(func(r rune) rune {
		if r > 126 {
			return '?'
		}
		return r
	}, s)
}

// settleClaimed settles in the claim's transaction and commits it, without the history if
// that cannot be written.
//
// Only the copy into the history is inside a savepoint. A row that the transaction locks and
// a subtransaction deletes gets a multixact as its xmax. Scans cannot mark the index entries
// of such a row as dead, so each claim would visit all of them until the next vacuum.
func (se *settler) settleClaimed(ctx context.Context, pg *pgconn.PgConn, settled storeapi.Settlement, utf8 bool) error {
	statements, _ := se.statements(settled, false, utf8)
	var history []statement
	copied := -1
	if se.db.cfg.Retention != NoRetention && len(settled.Delivered) > 0 {
		keep := se.copyStatement(settled)
		keep.affected = &copied
		history = []statement{{sql: "SAVEPOINT history"}, keep, {sql: "RELEASE history"}}
	}
	var err error
	if len(statements) > 0 {
		err = pipeline(ctx, pg, append(history, statements...))
	}
	if history != nil && copied < 0 && blamesHistory(err) {
		undo, release := statement{sql: "ROLLBACK TO history"}, statement{sql: "RELEASE history"}
		err = pipeline(ctx, pg, []statement{undo, se.recordGap(), release})
		postponed := se.late.Postpone(err)
		if postponed || schema.CannotRecordGap(sqldialect.Postgres, err) {
			err = pipeline(ctx, pg, []statement{undo, release})
		}
		if err == nil {
			err = pipeline(ctx, pg, statements)
		}
	}
	if err != nil {
		return err
	}
	return pipeline(ctx, pg, []statement{commit})
}

// copyStatement copies rows into the history, each once however often it is named.
func (se *settler) copyStatement(batch storeapi.Settlement) statement {
	return statement{sql: se.db.sql.copy, params: se.historyParams(batch)}
}

// historyParams makes the parameters of queryKeep.
func (se *settler) historyParams(batch storeapi.Settlement) []param {
	return append(runsOf(batch.Delivered).params(), float8Param(se.db.cfg.slotWidth().Seconds()), boundsParam(batch.Dropped), boundsParam(batch.Ignored))
}

func boundsParam(refs []storeapi.Ref) param {
	ids := xslices.Map(refs, func(ref storeapi.Ref) storeapi.RowID { return ref.ID })
	bounds := runBounds(ids)
	return int8Array(len(bounds), func(i int) int64 { return bounds[i] })
}

// longestGap is the most ids that a run may pass over. Reading a few rows in vain costs less
// than another descent of the index.
const longestGap = 4

// runs groups rows into ranges of nearly consecutive ids, the form that the SQL of inRuns takes.
type runs struct {
	first, last []int64
	at          []int32
	guards      []*storeapi.Ref // nil for a gap
}

// runsOf arranges rows in ascending order of id, so that two settles never lock the same rows
// in different orders. A row that is named twice appears once.
func runsOf(refs []storeapi.Ref) *runs {
	rows := make([]*storeapi.Ref, len(refs))
	for i := range refs {
		rows[i] = &refs[i]
	}
	compare := func(a, b *storeapi.Ref) int {
		if a.ID.Lo != b.ID.Lo {
			return cmp.Compare(a.ID.Int(), b.ID.Int())
		}
		return cmp.Or(slices.Compare(a.EventID[:], b.EventID[:]), cmp.Compare(rules.Saturate(a.Generation), rules.Saturate(b.Generation)),
			cmp.Compare(a.Digest, b.Digest))
	}
	slices.SortFunc(rows, compare)
	r := &runs{guards: make([]*storeapi.Ref, 0, len(rows))}
	for _, row := range slices.CompactFunc(rows, func(a, b *storeapi.Ref) bool { return compare(a, b) == 0 }) {
		r.add(row)
	}
	return r
}

func (r *runs) add(row *storeapi.Ref) {
	id, step := row.ID.Int(), uint64(0)
	if len(r.last) > 0 {
		step = uint64(id - r.last[len(r.last)-1])
	}
	if step == 0 || step > longestGap+1 { // an id can come back with another event
		r.first, r.last, r.at = append(r.first, id), append(r.last, id), append(r.at, int32(len(r.guards)+1))
	} else {
		r.last[len(r.last)-1] = id
		r.guards = append(r.guards, make([]*storeapi.Ref, step-1)...)
	}
	r.guards = append(r.guards, row)
}

// params makes the parameters of inRuns.
func (r *runs) params() []param {
	var digests int
	if slices.ContainsFunc(r.guards, func(ref *storeapi.Ref) bool { return ref != nil && ref.Digest != 0 }) {
		digests = len(r.guards)
	}
	return []param{
		int8Array(len(r.first), func(i int) int64 { return r.first[i] }),
		int8Array(len(r.last), func(i int) int64 { return r.last[i] }),
		int4Array(len(r.at), func(i int) int32 { return r.at[i] }),
		uuidArray(len(r.guards), func(i int) (id [16]byte) {
			if r.guards[i] != nil {
				id = r.guards[i].EventID
			}
			return id
		}),
		int4Array(len(r.guards), func(i int) int32 {
			if r.guards[i] == nil {
				return -1
			}
			return rules.Saturate(r.guards[i].Generation)
		}),
		int8Array(digests, func(i int) int64 {
			if r.guards[i] == nil {
				return 0
			}
			return int64(r.guards[i].Digest)
		}),
	}
}
