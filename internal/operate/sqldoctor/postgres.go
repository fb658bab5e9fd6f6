package sqldoctor

import (
	"cmp"
	"context"
	"errors"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/operate/doctor"
)

var postgresChecks = []check{
	{name: "exposure", run: (*exam).postgresExposure},
	{name: "rights", run: (*exam).postgresRights, ofTables: true},
	{name: "indexes", run: (*exam).postgresIndexes, ofTables: true},
	{name: "vacuum", run: (*exam).postgresVacuum, ofTables: true},
	{name: "history", run: (*exam).postgresTruncation, ofTables: true},
	{name: "triggers", run: (*exam).postgresTriggers, ofTables: true},
	{name: "doorbell", run: (*exam).postgresDoorbell, ofTables: true},
	{name: "locks", run: (*exam).postgresLocks},
	{name: "outboxes", run: otherOutboxes(postgresOutboxes)},
	{name: "transactions", run: (*exam).postgresTransactions},
	{name: "slots", run: (*exam).postgresSlots},
	{name: "durability", run: (*exam).postgresDurability},
	{name: "replication", run: (*exam).postgresReplication},
	{name: "clock", run: clock(`SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint`)},
}

// postgresFamily begins a query with table $2 of schema $1 and its partitions. Unlike
// pg_partition_tree it locks none of them.
const postgresFamily = `
WITH RECURSIVE family(oid) AS (
	SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace WHERE n.nspname = $1 AND c.relname = $2
	UNION ALL
	SELECT i.inhrelid FROM pg_inherits i JOIN family f ON f.oid = i.inhparent
)`

// postgresRights looks at those without which a relay starts all the same.
func (e *exam) postgresRights(ctx context.Context) error {
	if err := cmp.Or(e.postgresOwners(ctx), e.postgresHandler(ctx)); err != nil {
		return err
	}
	const query = postgresFamily + `
SELECT current_user, current_setting('is_superuser')::bool,
	bool_and(relispartition OR has_table_privilege(oid, 'INSERT')),
	bool_and(has_table_privilege(oid, 'SELECT') AND (NOT relispartition OR has_table_privilege(oid, 'TRUNCATE')))
FROM family JOIN pg_class USING (oid)`
	var role string
	var super, fills, empties bool
	if err := e.DB.QueryRowContext(ctx, query, e.Names.Schema, e.Names.Prefix+"_delivered").Scan(&role, &super, &fills, &empties); err != nil {
		return err
	}
	if super {
		e.find(doctor.Note, "give the relay a role of its own, and "+grantHint, "role %q is a superuser: a relay needs far less", role)
	}
	if e.History && !fills {
		e.find(doctor.Action, grantHint, "role %q may not write the history: delivered events are not kept", role)
	}
	if e.History && !empties {
		e.find(doctor.Action, grantHint, "role %q may not empty the history: it grows without end", role)
	}
	return nil
}

// An index is bloated if it is large and has more bytes for each row than the longest
// topic and key could take in pages that are half full.
const (
	bloatBytes  = 64 << 20
	bloatPerRow = 4096
)

func (e *exam) postgresIndexes(ctx context.Context) error {
	err := requireIndexes(ctx, e, `SELECT indexname FROM pg_indexes WHERE schemaname = $1`, "hot", "held", "retry", "scheduled", "dead_died")
	if err != nil {
		return err
	}
	// Size and rows are both as of the last vacuum: they fit each other, and need no lock.
	const query = postgresFamily + `
SELECT x.oid::regclass::text, i.indisvalid, x.relname ~ '_cc(new|old)[0-9]*$',
	x.relpages * current_setting('block_size')::bigint, t.reltuples::bigint
FROM family JOIN pg_class t USING (oid) JOIN pg_index i ON i.indrelid = t.oid JOIN pg_class x ON x.oid = i.indexrelid ORDER BY 1`
	var name string
	var valid, leftover bool
	var size, rows int64
	err = e.each(ctx, query, []any{e.Names.Schema, e.table()}, []any{&name, &valid, &leftover, &size, &rows}, func() {
		switch {
		case !valid && leftover:
			e.find(doctor.Action, "unless that still runs: DROP INDEX CONCURRENTLY "+name, "index %s was left by a REINDEX that did not finish: writers may pay for it, no query uses it", name)
		case !valid:
			e.find(doctor.Action, "unless it is being built: REINDEX INDEX CONCURRENTLY "+name, "index %s is invalid: no query uses it", name)
		case rows >= 0 && size > max(bloatBytes, rows*bloatPerRow):
			e.find(doctor.Note, "its space is used again; to give it back: REINDEX INDEX CONCURRENTLY "+name, "index %s takes %s for %d rows", name, bytes(size), rows)
		}
	})
	if err != nil {
		return err
	}
	return e.postgresLookups(ctx)
}

func (e *exam) postgresVacuum(ctx context.Context) error {
	const query = postgresFamily + `
SELECT oid::regclass::text, pg_stat_get_dead_tuples(oid) FROM family JOIN pg_class USING (oid)
WHERE relkind = 'r' AND (NOT (current_setting('autovacuum')::bool AND current_setting('track_counts')::bool)
	OR NOT (SELECT option_value::bool FROM pg_options_to_table(reloptions) WHERE option_name = 'autovacuum_enabled'))
ORDER BY 2 DESC LIMIT 10`
	var table string
	var dead int64
	return e.each(ctx, query, []any{e.Names.Schema, e.table()}, []any{&table, &dead}, func() {
		e.find(doctor.Action, "switch autovacuum and track_counts on, and ALTER TABLE "+table+" RESET (autovacuum_enabled)",
			"autovacuum is off for table %s, where each delivered event leaves a dead row (%d now)", table, dead)
	})
}

// postgresFiring reports which triggers of Postrider's own outbox are in effect.
func (e *exam) postgresFiring(ctx context.Context) (checks, rings, orders bool, err error) {
	query := postgresFamily + `
SELECT count(*) FILTER (WHERE tgname = $3::text || '_check') > 0, count(*) FILTER (WHERE ` + schema.Rings("$3") + `) > 0,
	count(*) FILTER (WHERE tgname = $3::text || '_commit_order') > 0
FROM family f JOIN pg_trigger t ON t.tgrelid = f.oid WHERE tgenabled IN ('O', 'A')`
	err = e.DB.QueryRowContext(ctx, query, e.Names.Schema, e.Names.Table, e.Names.Prefix).Scan(&checks, &rings, &orders)
	return checks, rings, orders, err
}

func (e *exam) postgresTriggers(ctx context.Context) error {
	const hint = `"postrider migrate up --triggers" restores the triggers`
	checks, rings, orders, err := e.postgresFiring(ctx)
	switch {
	case err != nil || e.Adopted != nil:
	case (checks || rings) && !orders && schema.OrdersCommits(e.Names):
		e.find(doctor.Action, hint, "the outbox has no order trigger: a key's events may not be delivered in the order of their commits")
	case checks:
	case rings || orders:
		e.find(doctor.Note, hint, "the outbox has no check trigger: an invalid row is held instead of refused")
	default:
		e.find(doctor.Note, hint, "the outbox has no triggers (--no-triggers): an invalid row is held instead of refused, no doorbell wakes an idle relay, "+
			"and a transaction must lock its row before it writes its event")
	}
	if err != nil || e.Adopted != nil || !orders {
		return err
	}
	return e.postgresOtherTriggers(ctx)
}

// postgresOtherTriggers names the application's triggers that fire when the order trigger moves an event.
func (e *exam) postgresOtherTriggers(ctx context.Context) error {
	const query = postgresFamily + `
SELECT t.tgname::text, p.oid::regprocedure::text FROM family f JOIN pg_trigger t ON t.tgrelid = f.oid JOIN pg_proc p ON p.oid = t.tgfoid
WHERE NOT t.tgisinternal AND t.tgenabled IN ('O', 'A') AND t.tgtype & 12 <> 0 AND NOT starts_with(p.proname, $3::text || '_')
ORDER BY 1` // 12 is INSERT or DELETE
	var trigger, function string
	return e.each(ctx, query, []any{e.Names.Schema, e.Names.Table, e.Names.Prefix}, []any{&trigger, &function}, func() {
		e.find(doctor.Note, "if its function uses tables outside its own schema and the outbox's: ALTER FUNCTION "+function+" SET search_path FROM CURRENT",
			"trigger %s also fires when a commit gives an overtaken event a new id; if it fails there, that key's order is not corrected", trigger)
	})
}

// postgresDoorbell listens as a relay does. That is what a pooler in transaction mode
// breaks, and the only thing.
func (e *exam) postgresDoorbell(ctx context.Context) error {
	if checks, rings, _, err := e.postgresFiring(ctx); err != nil || !checks && !rings { // postgresTriggers reports that
		return err
	}
	if waker, ok := e.Store.(storeapi.Waker); ok && e.Doorbell {
		listening, heard := context.WithCancel(ctx)
		defer heard()
		if err := waker.Listen(listening, heard); !errors.Is(listening.Err(), context.Canceled) {
			e.find(doctor.Note, cmp.Or(errclass.HintOf(err), `"postrider migrate print" has the trigger, "postrider grants" the right; or set doorbell: off`),
				"an idle relay is not woken, so events wait for its next poll: %v", err)
		}
	}
	query := postgresFamily + `
SELECT current_setting('max_prepared_transactions')::int > 0
	AND EXISTS (SELECT FROM family f JOIN pg_trigger t ON t.tgrelid = f.oid WHERE ` + schema.Rings("$3") + ` AND t.tgenabled <> 'D')`
	var twoPhase bool
	err := e.DB.QueryRowContext(ctx, query, e.Names.Schema, e.table(), e.Names.Prefix).Scan(&twoPhase)
	if twoPhase && e.Doorbell {
		e.find(doctor.Note, "if writers use it, set doorbell: off", "the server allows two-phase commit, and a transaction that rang the doorbell cannot be prepared")
	}
	if err != nil || !e.Doorbell {
		return err
	}
	return e.postgresDoorbellOwner(ctx)
}

// postgresDoorbellOwner finds a trigger function that cannot read its sequence, as after a
// change of owner that left the function out.
func (e *exam) postgresDoorbellOwner(ctx context.Context) error {
	query := postgresFamily + `
SELECT p.oid::regprocedure::text, p.proowner::regrole::text, s.relowner::regrole::text
FROM family f JOIN pg_class c USING (oid) JOIN pg_trigger t ON t.tgrelid = f.oid AND ` + schema.Rings("$3") + ` JOIN pg_proc p ON p.oid = t.tgfoid
	JOIN pg_class s ON s.relnamespace = c.relnamespace AND s.relname = $3::text || '_bell'
WHERE CASE WHEN s.relkind = 'S' THEN
	NOT (has_schema_privilege(p.proowner, s.relnamespace, 'USAGE') AND has_sequence_privilege(p.proowner, s.oid, 'SELECT, USAGE')) END`
	var function, owner, rightful string
	return e.each(ctx, query, []any{e.Names.Schema, e.table(), e.Names.Prefix}, []any{&function, &owner, &rightful}, func() {
		e.find(doctor.Action, "ALTER FUNCTION "+function+" OWNER TO "+rightful,
			"function %s runs as role %s, which cannot read the doorbell's sequence: an idle relay is not woken", function, owner)
	})
}
