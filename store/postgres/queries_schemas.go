package postgres

import "github.com/postrider/postrider/internal/contract/storeapi"

// queryHub tells whether the relay may use the table of notes; no row if there is none.
//
// $1 its name.
const queryHub = `
SELECT bool_and(has_table_privilege(to_regclass($1::text)::oid, r)) FROM unnest('{SELECT,INSERT,UPDATE,DELETE}'::text[]) r
HAVING to_regclass($1) IS NOT NULL`

// queryCensus lists the schemas that have an outbox, with its oid and whether it writes
// notes into this hub. Only catalogs are read, so no lock and no right is in the way.
//
// Index: pg_class by name. $1 the outbox's name, $2 the hub's function.
const queryCensus = `
SELECT n.nspname::text, c.oid::bigint, c.oid IN (
	SELECT t.tgrelid FROM pg_trigger t WHERE t.tgfoid = (SELECT to_regproc($2::text)::oid) AND t.tgenabled IN ('O', 'A'))
FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
WHERE c.relname = $1::text::name AND c.relkind IN ('r', 'p') AND c.relpersistence <> 't'`

// queryNotes lists the schemas that have notes, each with the ids of these, or with NULL
// where they are too many to list.
//
// Index: the notes' primary key, two descents per schema that has some. Locks: ACCESS
// SHARE on the notes.
//
// $1 true for notes of pending work, false for those of dead letters alone.
const queryNotes = `
WITH RECURSIVE noted(name) AS (
	(SELECT schema_name FROM {{outbox_note}} WHERE pending = $1::bool ORDER BY schema_name LIMIT 1)
	UNION ALL
	SELECT (SELECT schema_name FROM {{outbox_note}} WHERE pending = $1 AND schema_name > n.name ORDER BY schema_name LIMIT 1)
	FROM noted n WHERE n.name IS NOT NULL
)
SELECT n.name, (
	SELECT CASE WHEN count(*) < 32 THEN string_agg(id::text, ' ') END
	FROM (SELECT id FROM {{outbox_note}} WHERE pending = $1 AND schema_name = n.name ORDER BY id LIMIT 32) few
) FROM noted n WHERE n.name IS NOT NULL`

// queryHubStatus is what a fetch says of all schemas together, as in fetchStatus.
//
// Locks: ACCESS SHARE on the hub's pauses. setval writes the doorbell's sequence.
//
// $1 arm for so many milliseconds (0 not at all, -1 disarm).
func queryHubStatus(identity, bell string) string {
	return `
SELECT clock_timestamp(), json_build_object(
	'server', ` + identity + `,
	'primary', NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off',
	'paused', ` + fetchPaused(toldControls) + `,
	'armed', CASE
		WHEN $1::bigint < 0 THEN setval(` + bell + `::regclass, 0) <> 0
		WHEN $1 > 0 AND pg_notification_queue_usage() <= ` + queueLimit + `
		THEN setval(` + bell + `::regclass, (extract(epoch FROM clock_timestamp()) * 1000)::bigint + $1) > 0 END
	)::text`
}

// queryTidy replaces the notes of a schema by what is true: one note if it has events or
// pauses, one that is not pending if it has only dead letters, else none. The records and
// guards of branches are no pauses. One statement, hence one snapshot: it sees the rows of
// every transaction whose note it removes. A single note that is right is left alone, or
// relays would wake each other for ever; only then is no row returned.
//
// Index: primary keys. Locks: the notes that go, without waiting for another relay;
// ACCESS SHARE on the schema's tables.
//
// $1 the schema, $2 replace even a note that is right.
func queryTidy(notes string) string {
	return `
WITH truth AS MATERIALIZED (
	SELECT CASE WHEN (SELECT max(id) FROM {{outbox}}) IS NOT NULL
		OR EXISTS (SELECT FROM {{control}} WHERE by <> '` + storeapi.RecordAuthor + `') THEN true
		WHEN (SELECT max(id) FROM {{dead}}) IS NOT NULL THEN false END AS pending
),
seen AS MATERIALIZED (
	SELECT ctid AS place, pending FROM ` + notes + ` WHERE pending = ANY ('{f,t}') AND schema_name = $1::text
	LIMIT 20000 FOR UPDATE SKIP LOCKED
),
stale AS MATERIALIZED (
	SELECT FROM truth t WHERE $2::bool OR (SELECT count(*) <> 1 OR bool_or(s.pending IS DISTINCT FROM t.pending) FROM seen s)
),
gone AS (
	DELETE FROM ` + notes + ` WHERE ctid = ANY (ARRAY(SELECT place FROM seen, stale))
),
made AS (
	INSERT INTO ` + notes + ` (pending, schema_name) SELECT pending, $1 FROM truth, stale WHERE pending IS NOT NULL
)
SELECT true FROM stale`
}

// queryOrphans removes the notes of schemas that have no outbox any more.
//
// Index: the notes' primary key. Locks: the notes that go.
//
// $1 schemas, $2 the outbox's name.
const queryOrphans = `
DELETE FROM {{outbox_note}} WHERE ctid = ANY (ARRAY(
	SELECT ctid FROM {{outbox_note}} WHERE pending = ANY ('{f,t}') AND schema_name = ANY (ARRAY(
		SELECT name FROM unnest($1::text[]) name WHERE NOT EXISTS (
			SELECT FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
			WHERE n.nspname = name::name AND c.relname = $2::text::name AND c.relkind IN ('r', 'p'))))
	LIMIT 20000 FOR UPDATE SKIP LOCKED))`
