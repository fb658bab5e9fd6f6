package mysql

// queryScheduled finds scheduled rows that fell due.
//
// Index: outbox_retry in its order. Locks: none. A lock would wait for a writer that has
// scheduled an event and not committed, and with it all that is due.
//
// limit.
const queryScheduled = `
SELECT o.id, o.event_id, o.generation FROM {{outbox}} o FORCE INDEX ({{name:outbox_retry}})
WHERE o.state = 1 AND o.due_at <= UTC_TIMESTAMP(6) ORDER BY o.due_at, o.id LIMIT ?`

// queryLockDue locks the rows to promote, and lists those that are still there.
//
// Index: the primary key. Locks: the named rows, in their order and without SKIP LOCKED: a
// second promoter that passed over the first one's rows could give the later event of a
// key the lower id.
//
// refs.
const queryLockDue = "\nSELECT o.id FROM " + named + lockNamed

// queryPromote copies one locked row to a new id.
//
// It is no INSERT … SELECT, for which InnoDB holds the table's AUTO-INC lock and so blocks
// every writer, unless innodb_autoinc_lock_mode is 2; MariaDB's default is 1. The row passes
// through session variables, so its payload stays on the server.
//
// Index: the primary key. Locks: the new row.
//
// id.
const queryPromote = "\nSELECT event_id, generation, topic, `key`, type, schema_version, subject_version, payload,\n" +
	"	content_type, headers, created_at, GREATEST(available_at, UTC_TIMESTAMP(6)), available_at, attempts, last_error\n" +
	"INTO " + promotedRow + " FROM {{outbox}} WHERE id = ?;\n" +
	"INSERT INTO {{outbox}} (event_id, generation, topic, `key`, type, schema_version, subject_version, payload,\n" +
	"	content_type, headers, created_at, queued_at, available_at, attempts, last_error)\n" +
	"VALUES (" + promotedRow + ")"

const promotedRow = "@event_id, @generation, @topic, @event_key, @type, @schema_version, @subject_version, @payload,\n" +
	"	@content_type, @headers, @created_at, @queued_at, @available_at, @attempts, @last_error"

// queryForgetPromoted frees the memory of the last row.
const queryForgetPromoted = `SET @payload = NULL, @headers = NULL`

// queryOldDelivered and queryOldDead look whether there is anything to remove, which
// takes no lock. Index: the history's primary key, outbox_dead_died.
//
// retention.
const (
	queryOldDelivered = `
SELECT EXISTS (SELECT 1 FROM {{delivered}} WHERE delivered_at < UTC_TIMESTAMP(6) - INTERVAL ? MICROSECOND)`
	queryOldDead = `
SELECT EXISTS (SELECT 1 FROM {{dead}} WHERE died_at < UTC_TIMESTAMP(6) - INTERVAL ? MICROSECOND)`
)

// queryPruneDelivered and queryPruneDead remove the oldest rows past the retention.
//
// Index: as above, in its order. Locks: the removed rows; what is settled meanwhile
// comes at the other end.
//
// retention, limit.
const (
	queryPruneDelivered = `
DELETE FROM {{delivered}} WHERE delivered_at < UTC_TIMESTAMP(6) - INTERVAL ? MICROSECOND ORDER BY delivered_at, id LIMIT ?;
SELECT ROW_COUNT()`
	queryPruneDead = `
DELETE FROM {{dead}} WHERE died_at < UTC_TIMESTAMP(6) - INTERVAL ? MICROSECOND ORDER BY died_at, id LIMIT ?;
SELECT ROW_COUNT()`
)

// queryOrphans finds owners that have no lease row, which only a hand that deletes
// lease rows leaves behind. It locks nothing: it nearly always finds none, and a lock
// on all lanes would make every renewal wait.
const queryOrphans = `
SELECT DISTINCT l.owner FROM {{lane}} l WHERE l.owner IS NOT NULL AND NOT EXISTS (SELECT 1 FROM {{relay}} r WHERE r.instance = l.owner)`
