package retention

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
)

// # Dropping partitions (PostgreSQL)
//
// A partition goes when its range ended before the retention and all its rows have
// expired (retention.go). That is looked at first without a lock. But a transaction
// may yet commit a row into it, so the drop itself locks the table, which waits for
// every such writer, looks for unsent rows again, and drops, in one transaction.
//
// Writers queue behind that lock. So it is waited for only briefly, what runs under
// it is bounded, and all is sent as one text: a relay that freezes holds nothing.
//
//	outcome                        what happens
//	dropped                        the next partition is looked at soon
//	busy                           a finding; tried again with the next housekeeping
//	has undelivered rows           a finding; it stays, later ones may go
//	a view needs it, or not ours   likewise, and seen without the lock
//
// Partitions are made by the application. That the last one is in use is a finding too.

// queryPartitioned is whether table $1 is partitioned by ranges of one column of times,
// and whether the role may drop what its owner owns.
const queryPartitioned = `
SELECT EXISTS (SELECT FROM pg_partitioned_table p JOIN pg_attribute a ON a.attrelid = p.partrelid AND a.attnum = p.partattrs[0]
		WHERE p.partrelid = c.oid AND p.partstrat = 'r' AND p.partnatts = 1
			AND a.atttypid IN ('timestamptz'::regtype, 'timestamp'::regtype, 'date'::regtype)),
	pg_has_role(c.relowner, 'USAGE')
FROM pg_class c WHERE c.oid = CAST($1 AS text)::regclass`

// queryPartitions lists the partitions of table $1, the oldest first, with the ends of
// their ranges in seconds; NULL for one without an end and for the default one. The
// catalog has bounds as texts only, which are read in UTC and ISO style.
const queryPartitions = `
SELECT CAST(c.oid AS bigint), format('%I.%I', n.nspname, c.relname), CAST(greatest(c.reltuples, 0) AS bigint),
	CAST(ceil(extract(epoch FROM CAST(substring(pg_get_expr(c.relpartbound, 0) FROM ' TO [(]''([0-9][^'']*)''[)]$') AS timestamptz))) AS bigint) AS ends
FROM pg_inherits i JOIN pg_class c ON c.oid = i.inhrelid JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE i.inhparent = CAST($1 AS text)::regclass AND c.relkind IN ('r', 'p') ORDER BY ends`

// queryPinned is whether DROP would be refused for the partition of oid $1: neither it nor
// its schema is the role's, or something depends on it that would not go with it, as its
// own constraints and indexes do.
const queryPinned = `
SELECT NOT pg_has_role(c.relowner, 'USAGE') AND NOT pg_has_role(n.nspowner, 'USAGE') OR EXISTS (
	SELECT FROM pg_depend d
	WHERE d.deptype = 'n' AND (d.refclassid, d.refobjid) IN (('pg_class'::regclass, c.oid), ('pg_type'::regclass, c.reltype))
		AND (d.classid, d.objid) <> ('pg_class'::regclass, c.oid)
		AND NOT EXISTS (SELECT FROM pg_depend own WHERE own.classid = d.classid AND own.objid = d.objid
			AND own.refclassid = 'pg_class'::regclass AND own.refobjid = c.oid AND own.deptype <> 'n'))
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE c.oid = CAST(CAST($1 AS bigint) AS oid)`

// scriptDrop is one transaction, as all statements of one text are. In READ COMMITTED
// the check sees what those committed whom the lock waited for.
// Locks: ACCESS EXCLUSIVE on the table, then on the partition, as DROP takes them. Inserts wait for at
// most 100 ms while it asks for a lock, and for at most 1 s for each statement under the locks.
//
// table, partition, a block that raises an exception if it has to stay.
const scriptDrop = `
SET TRANSACTION ISOLATION LEVEL READ COMMITTED;
SET LOCAL lock_timeout = 100; SET LOCAL statement_timeout = 1000; SET LOCAL row_security = off; SET LOCAL jit = off;
LOCK TABLE ONLY %[1]s, %[2]s IN ACCESS EXCLUSIVE MODE;
DO %[3]s;
DROP TABLE %[2]s`

// blockCheck raises an exception if the name is no longer that of the partition which
// was looked at, as after a DETACH for an archive, or if a row is unsent.
//
// oid, name as a literal, table as a literal, name, condition.
const blockCheck = `BEGIN
	IF NOT EXISTS (SELECT FROM pg_inherits WHERE inhrelid = %d AND inhrelid = %s::regclass AND inhparent = %s::regclass)
		OR EXISTS (SELECT FROM %s t WHERE %s) THEN RAISE 'partition has changed'; END IF;
END`

// Partition is a partition of the table, by a range of time.
type Partition struct {
	oid  int64
	Name string // quoted
	rows int64  // as the statistics have it
	ends sql.NullInt64
}

// Obstacle is why a partition stays; the zero one is none.
type Obstacle struct{ what, hint string }

var pinned = Obstacle{"something depends on it, or it has another owner", "see its owner, and views and foreign keys that refer to it"}

func (pr *Pruner) checkPartitioned(ctx context.Context) error {
	var ranges, owner bool
	err := pr.pool.DB.QueryRowContext(ctx, queryPartitioned, pr.table.Name).Scan(&ranges, &owner)
	switch {
	case err != nil:
		return err
	case !ranges:
		return mapping.Refuse("say prune: rows", "not partitioned by ranges of one timestamp or date: there are no old partitions to drop")
	case !owner:
		return mapping.Refuse("make the relay's role a member of the table's owner (GRANT owner TO relay), or say prune: rows", "only its owner may drop a partition")
	}
	return nil
}

// Partitions lists the table's partitions, the oldest first.
func (pr *Pruner) Partitions(ctx context.Context) (all []Partition, err error) {
	err = pr.pool.Read(ctx, func(tx *sql.Tx) error {
		if _, err := tx.ExecContext(ctx, "SET LOCAL timezone = 'UTC'; SET LOCAL datestyle = 'ISO'"); err != nil {
			return err
		}
		all, err = sqldialect.Collect(ctx, tx, queryPartitions, []any{pr.table.Name}, func(scan func(...any) error) (p Partition, err error) {
			err = scan(&p.oid, &p.Name, &p.rows, &p.ends)
			return p, err
		})
		return err
	})
	return all, err
}

// dropExpired drops the oldest partition that may go.
func (pr *Pruner) dropExpired(ctx context.Context, now time.Time) (kept storeapi.Kept, err error) {
	all, err := pr.Partitions(ctx)
	if err != nil {
		return kept, err
	}
	endsBy := func(at time.Time) int { // how many of them do
		return len(slices.DeleteFunc(slices.Clone(all), func(p Partition) bool {
			return !p.ends.Valid || p.ends.Int64 > min(at.Unix(), pr.table.Zone.Wall(at).Unix())
		}))
	}
	if left := all[endsBy(now):]; len(left) == 0 || len(left) == 1 && left[0].ends.Valid {
		kept.Findings = append(kept.Findings, driver.Finding{
			Problem: "table " + pr.table.Source + " has no partition for the time ahead: inserts fail after the last one", Hint: "make partitions ahead, or a default one",
		})
	}
	stays := func(p Partition, o Obstacle) {
		kept.Findings = append(kept.Findings, driver.Finding{Problem: "partition " + p.Name + " is not dropped: " + o.what, Hint: o.hint})
	}
	for _, p := range all[:endsBy(now.Add(-pr.retention))] {
		expired, o, err := pr.expired(ctx, p, now)
		if expired {
			o, err = pr.Drop(ctx, p)
		}
		switch {
		case err != nil:
			return kept, err
		case o != Obstacle{}:
			stays(p, o)
		case expired:
			kept.Removed, kept.More = p.rows, true
		}
		if expired {
			break // writers wait for one lock at a time
		}
	}
	return kept, nil
}

// expired reports whether a partition can be dropped and all its rows have expired. Each
// condition has a query of its own, so that an index can answer it. A row that is still
// young is no obstacle to speak of.
func (pr *Pruner) expired(ctx context.Context, p Partition, now time.Time) (bool, Obstacle, error) {
	var stays bool
	if err := pr.pool.DB.QueryRowContext(ctx, queryPinned, p.oid).Scan(&stays); err != nil || stays {
		return false, pinned, err
	}
	c := pr.table.AgeColumn()
	since := func(at time.Time) string {
		return pr.table.Ref(c.Name) + " >= " + pr.table.Dialect.TimeValue(c.Kind, fmt.Sprint(pr.table.Zone.Micros(c, at)))
	}
	odd := since(now.AddDate(0, 0, 2)) + " OR NOT " + since(time.Unix(plausible, 0))
	sent := pr.table.Mapping.Sent
	if sent.As != mapping.SentTime {
		odd += " OR " + pr.table.Ref(c.Name) + " IS NULL"
	}
	if sent.As == mapping.SentFlag {
		odd += " OR " + pr.table.Ref(sent.Column) + " <> " + pr.table.Dialect.TrueValue(pr.table.Column(sent.Column).Kind)
	}
	for _, check := range []struct {
		row string
		Obstacle
	}{
		{pr.table.State.Undelivered(), Obstacle{"it has unsent rows", `"postrider status" says what they wait for`}},
		{pr.table.IsDead(), Obstacle{"it has rows that are dead letters", advice.DeadLetters}},
		{odd, Obstacle{"it has rows with a time or a flag that no relay writes", "correct or delete them"}},
		{row: since(now.Add(-pr.retention))},
	} {
		var found bool
		if err := pr.pool.DB.QueryRowContext(ctx, "SELECT EXISTS (SELECT FROM "+p.Name+" t WHERE "+check.row+")").Scan(&found); err != nil || found {
			return false, check.Obstacle, err
		}
	}
	return true, Obstacle{}, nil
}

// Drop drops a partition unless a last check under its lock finds an obstacle.
func (pr *Pruner) Drop(ctx context.Context, p Partition) (Obstacle, error) {
	literal := pr.table.Dialect.Literal
	check := fmt.Sprintf(blockCheck, p.oid, literal(p.Name), literal(pr.table.Name), p.Name, pr.table.State.Undelivered())
	_, err := pr.pool.DB.ExecContext(ctx, fmt.Sprintf(scriptDrop, pr.table.Name, p.Name, literal(check)))
	switch sqlcode.Postgres(err) {
	case sqlcode.LockTimeout, sqlcode.Timeout, sqlcode.Deadlock:
		return Obstacle{"the table is busy", "it is tried again; if this lasts, look for long transactions, and see that unsent rows have an index"}, nil
	case sqlcode.Raised:
		return Obstacle{"it has changed meanwhile", "it is looked at again"}, nil
	case sqlcode.Dependents, sqlcode.Denied:
		return pinned, nil
	}
	return Obstacle{}, err
}
