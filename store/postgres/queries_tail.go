package postgres

// queryTailFacts asks what may be in the way of tailing. %s is the publication's problem.
// Locks: none on tables.
//
// $1 the name of the slot.
const queryTailFacts = `
SELECT json_build_object(
	'primary', NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off',
	'wal_level', current_setting('wal_level'),
	'standbys', current_setting('synchronous_standby_names'),
	'publication', (%s),
	'slot', EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1::text AND database = current_database())
)::text`

// queryTailSession prepares the replication connection. A relay that is frozen or cut off
// loses its slot after %s milliseconds, whatever the server's own setting is. A slot waits for
// old transactions as for a lock, and does not notice meanwhile that its relay was killed.
const queryTailSession = `
SET wal_sender_timeout = %[1]s; SET idle_session_timeout = %[1]s; SET lock_timeout = '1min'; SET statement_timeout = 0`

// queryTailWatch lets it notice sooner than by that time-out. Only SQL starts the server's
// timer, no replication command does, hence the SELECT. A server on Windows refuses it.
const queryTailWatch = `SET client_connection_check_interval = '1s'; SELECT`

// queryLookUp says what has become of rows of the stream, and in its last row which
// transactions its snapshot sees. It sends no payload and walks over no settled row. The
// last column is what digest makes of the row.
//
// Index: outbox_pkey; outbox_held for closed keys. Locks: ACCESS SHARE.
//
// $1 ids.
const queryLookUp = `
SELECT o.id, o.event_id, o.held IS NOT NULL, ` + closedKey + `, o.attempts, o.last_error, NULL::timestamptz,
	sha256(record_send(ROW(o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
		o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at)))
FROM {{outbox}} o WHERE o.id = ANY ($1::bigint[])
UNION ALL
SELECT NULL, NULL, NULL, NULL, NULL, json_build_object(
	'primary', NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off',
	'snapshot', pg_current_snapshot()::text,
	'paused', ` + fetchPaused + `)::text, clock_timestamp(), NULL`
