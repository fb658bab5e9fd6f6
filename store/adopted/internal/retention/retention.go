// Package retention prunes the sent rows of an adopted table.
//
// Sent rows are the application's, and stay unless the mapping says Sent.Prune. Then a row
// is removed once it has expired: it meets the application's condition, it is marked as sent,
// its time is a plausible one before the retention, and it is no dead letter, which is
// marked like a sent row but was never delivered.
//
// A batch is looked for without any lock, since without an index that reads the whole
// table. A short transaction then locks what nobody else has locked, checks it again,
// and deletes it by id. When nothing is left, the next look waits many times as long
// as the last one took.
package retention

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/internal/retention"
)

const (
	// PruneRows is the most rows that one Keep deletes.
	PruneRows = 2000
	// firstBatch is small, because the table's triggers and foreign keys can make each row slow.
	firstBatch = 16
	// pruneRest is how many times longer than a fruitless look the rest after it is.
	pruneRest = 20
	// plausible is the second, in 1973, before which a time is a placeholder.
	plausible = 100_000_000
)

// Pruner removes the expired rows or partitions of a table.
type Pruner struct {
	table     *query.Table
	pool      *pool.Pool
	retention time.Duration
	schedule  *Schedule
}

// NewPruner returns a pruner that does nothing unless the mapping asks for pruning.
func NewPruner(t *query.Table, p *pool.Pool, retention time.Duration, s *Schedule) *Pruner {
	return &Pruner{table: t, pool: p, retention: retention, schedule: s}
}

// Schedule keeps the outcome of the last pass until the next pass is due.
type Schedule struct {
	sync.Mutex
	Next     time.Time
	findings []driver.Finding
	err      error
	batch    retention.Batch
}

// Prune does a bounded piece of pruning.
func (pr *Pruner) Prune(ctx context.Context) (kept storeapi.Kept, err error) {
	how, p := pr.table.Mapping.Sent.Prune, pr.schedule
	if how == "" {
		return kept, nil
	}
	p.Lock()
	defer p.Unlock()
	began := time.Now()
	if began.Before(p.Next) {
		return storeapi.Kept{Findings: p.findings}, p.err
	}
	now, err := pr.pool.Now(ctx, pr.pool.DB)
	switch {
	case err != nil:
	case how == mapping.PrunePartitions:
		kept, err = pr.dropExpired(ctx, now)
	default:
		kept, err = pr.deleteExpired(ctx, now.Add(-pr.retention))
	}
	if errors.Is(err, context.DeadlineExceeded) && errclass.HintOf(err) == "" {
		err = errclass.Trouble(errclass.Hint(err, fmt.Sprintf("an index on %q finds old rows faster", pr.table.AgeColumn().Name)), "database: no answer in time")
	}
	p.findings, p.err = kept.Findings, pr.pool.Wrap("prune", err)
	if !kept.More {
		p.Next = time.Now().Add(pruneRest * time.Since(began))
	}
	return kept, p.err
}

// Check refuses a table that cannot be pruned as the mapping says.
func (pr *Pruner) Check(ctx context.Context) error {
	how, c := pr.table.Mapping.Sent.Prune, pr.table.AgeColumn()
	switch {
	case how == "":
		return nil
	case !dialect.IsTime(c.Kind) && (how == mapping.PrunePartitions || c.Kind != dialect.KindInt && !pr.table.Dialect.DynamicTypes):
		return mapping.Refuse("map a column of a type for times, or leave sent.prune out", "column %q does not tell the database how old a row is", c.Name)
	case how == mapping.PrunePartitions:
		return pr.checkPartitioned(ctx)
	}
	_, err := pr.pool.DB.ExecContext(ctx, pr.table.Dialect.DeleteFrom(pr.table.Name)+" WHERE 1 = 0")
	if pr.table.Dialect.IsDenied(err) {
		return errclass.Misconfigured(err)
	}
	return err
}

// deleteExpired deletes rows whose time is before the cut, in batches and for a bounded time.
func (pr *Pruner) deleteExpired(ctx context.Context, cut time.Time) (kept storeapi.Kept, err error) {
	old, err := pr.readRefs(ctx, pr.pool.DB, pr.selectExpired(cut).Add(fmt.Sprint(" LIMIT ", PruneRows)))
	if err != nil {
		return kept, err
	}
	cutShort, began := len(old) == PruneRows, time.Now()
	for err == nil && len(old) > 0 && time.Since(began) < retention.SlowBatch {
		err = pr.schedule.batch.Run(firstBatch, PruneRows, func(rows int) error {
			some := old[:min(rows, len(old))]
			removed, err := pr.deleteUnlocked(ctx, some, cut)
			if err == nil {
				kept.Removed, old = kept.Removed+removed, old[len(some):]
			}
			return err
		})
	}
	const hint = "see the table's triggers, and foreign keys that refer to it"
	switch d := pr.table.Dialect; {
	case d.RowFault(err):
		kept.Findings = []driver.Finding{{Problem: fmt.Sprintf("table %s is not pruned: %v", pr.table.Source, d.Reason(err)), Hint: hint}}
		return kept, nil
	case err != nil:
		return kept, errclass.Hint(err, hint)
	}
	kept.More = kept.Removed > 0 && (cutShort || len(old) > 0)
	return kept, nil
}

// deleteUnlocked deletes those of the rows that are still expired, and that nobody has locked.
func (pr *Pruner) deleteUnlocked(ctx context.Context, rows []storeapi.Ref, cut time.Time) (removed int64, err error) {
	err = pr.pool.Write(ctx, func(tx *sql.Tx) error {
		st := pr.selectExpired(cut)
		st.Add(" AND ", pr.table.ID.Among(st, rows))
		locked, err := pr.readRefs(ctx, tx, st.Add(pr.table.Dialect.SkipLocked))
		if err != nil || len(locked) == 0 {
			return err
		}
		removed, err = sqldialect.Affected(pr.deleteLocked(ctx, tx, locked, cut))
		return err
	})
	return removed, err
}

// deleteLocked repeats the condition: an id's other spellings may name another row.
func (pr *Pruner) deleteLocked(ctx context.Context, tx *sql.Tx, rows []storeapi.Ref, cut time.Time) (sql.Result, error) {
	st := pr.table.ID.Remove(rows)
	pr.addSentBefore(st.Add(" AND "), cut)
	return tx.ExecContext(ctx, st.String(), st.Args...)
}

// selectExpired begins a query for readRefs; conditions may follow.
func (pr *Pruner) selectExpired(cut time.Time) *dialect.Stmt {
	st := pr.table.Dialect.NewStmt()
	st.Add("SELECT ", pr.table.ID.Raw(), ", ", pr.table.TimeText(pr.table.Mapping.CreatedAt), " FROM ", pr.table.Name, " t WHERE ")
	pr.addSentBefore(st, cut)
	return st.Add(pr.table.AndWhere(), pr.table.AndValid(), " AND NOT (", pr.table.IsDead(), ")")
}

// readRefs reads ids and times of creation.
func (pr *Pruner) readRefs(ctx context.Context, q sqldialect.Querier, st *dialect.Stmt) ([]storeapi.Ref, error) {
	return sqldialect.Collect(ctx, q, st.String(), st.Args, func(scan func(...any) error) (storeapi.Ref, error) {
		var raw, created string
		err := scan(&raw, &created)
		id, _ := pr.table.ID.Parse(raw)
		return storeapi.Ref{ID: id, Created: pr.table.ParseCreated(created)}, err
	})
}

// addSentBefore adds the condition that a row has our mark, and its time is before the cut. A row whose
// time is a placeholder or in the future stays, because nothing shows that it is old enough.
func (pr *Pruner) addSentBefore(st *dialect.Stmt, cut time.Time) {
	d, c := pr.table.Dialect, pr.table.AgeColumn()
	st.Add(pr.table.State.Prunable(), " AND ")
	if pr.table.State.Values.Sent != "" {
		st.Add(pr.table.State.Has(pr.table.State.Values.Sent), " AND ")
	}
	switch at := pr.table.Ref(c.Name); {
	case dialect.IsTime(c.Kind):
		st.Add(at, " > ", d.TimeValue(c.Kind, st.Arg(int64(plausible*1e6))), " AND ", at, " < ", d.TimeValue(c.Kind, st.Arg(pr.table.Zone.Micros(c, cut))))
	case c.Kind == dialect.KindInt:
		st.Add(at, fmt.Sprint(" > ", plausible), " AND (", dialect.IsPastInt(at, cut.Add(-time.Second)), ")")
	default: // a text of SQLite, in any zone; comparing its date lets an index help
		seconds := fmt.Sprintf("CASE WHEN typeof(%[1]s) <> 'text' OR substr(%[1]s, 12) GLOB '*[Z+-]*' THEN %[2]d ELSE %[3]d END", at, cut.Unix()-1, pr.table.Zone.Wall(cut).Unix()-1)
		st.Add(at, " < ", st.Arg(cut.AddDate(0, 0, 2).Format(time.DateOnly)),
			fmt.Sprintf(" AND %s / 1000000 BETWEEN %d AND %s", dialect.SQLiteMicros(at), plausible, seconds))
	}
}

// CheckCascade refuses to delete from a table whose rows refer to each other with ON DELETE
// CASCADE, as an event may to the one that caused it: a sent row would take unsent ones along.
func (pr *Pruner) CheckCascade(ctx context.Context, q sqldialect.Querier) error {
	found, err := pr.table.Dialect.Cascades(ctx, q, pr.table.TableName, pr.table.Name)
	if slices.Contains(found, true) {
		return mapping.Refuse("make that foreign key ON DELETE SET NULL, or keep the sent rows",
			"its rows refer to each other with ON DELETE CASCADE: deleting a sent one could delete unsent ones")
	}
	return err
}
