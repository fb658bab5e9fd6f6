package mysql

// The statements about floors take no row locks.

// inRangeOnly is always true, but needs a column that is in no index. If an index has all columns
// of a statement and the outbox is nearly empty, MySQL scans the whole index instead of a range.
const inRangeOnly = " AND LENGTH(o.event_id) >= 0"

// beginChecked begins a read whose first statement takes the snapshot, after it has opened the
// outbox. No TRUNCATE or swap of the table can then come between the snapshot and queryCounter.
const beginChecked = "SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION READ ONLY;\n"

// beginDirty begins a read that sees uncommitted rows.
const beginDirty = "SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; START TRANSACTION READ ONLY;\n"

// queryCounter returns the Table and Drawn of a horizon.Observation. A restart can set the counter
// back, and UUID_SHORT has the server's start time above its lowest 24 bits. An increment above 1
// means that other servers draw ids too. Without the SET, MySQL would answer from a cache.
//
// the server's identity, database or "", table.
const queryCounter = `
SET @postrider = 0 /*!80000 , SESSION information_schema_stats_expiry = 0 */;
SELECT CONCAT_WS(' ', ?, UUID_SHORT() >> 24, CREATE_TIME),
	IF(@@global.auto_increment_increment = 1, CAST(AUTO_INCREMENT AS SIGNED) - 1, 0)
FROM information_schema.TABLES WHERE TABLE_SCHEMA = COALESCE(NULLIF(?, ''), DATABASE()) AND TABLE_NAME = ?`

// queryEdge returns the Edge of a horizon.Observation. It includes the id 1, which the first row
// after a TRUNCATE gets, because a TRUNCATE need not change CREATE_TIME.
//
// Index: the primary key.
//
// the id below the edge, the horizon.
const queryEdge = `
SELECT o.event_id FROM {{outbox}} o FORCE INDEX (PRIMARY) WHERE o.id = 1 OR o.id > ? AND o.id <= ?`

// queryInUse returns the names of tables in its second column, and in its third how often statements
// have each open. The server applies LIKE while it walks its table cache, but WHERE only after it has
// copied every table of the database and checked the privileges on it.
//
// quoted database, tablePattern.
const queryInUse = "\nSHOW OPEN TABLES FROM ? LIKE ?"

// queryProcesses lists at least the user's own sessions: id, user, host, database, command, time,
// state and the start of the statement.
const queryProcesses = "\nSHOW PROCESSLIST"

// queryIDs lists the ids in a range. Index: the primary key.
//
// the id below the range, the last id, limit.
const queryIDs = `
SELECT o.id FROM {{outbox}} o FORCE INDEX (PRIMARY) WHERE o.id > ? AND o.id <= ?` + inRangeOnly + ` ORDER BY o.id LIMIT ?`

// queryFresh lists the rows above a horizon, and whether each is ready. Index: the primary key.
//
// lanes, the horizon, ids to leave out (notInFlight), limit.
const queryFresh = `
SELECT o.topic, o.id, o.state = 0 ? FROM {{outbox}} o FORCE INDEX (PRIMARY) WHERE o.id > ? ? ORDER BY o.id LIMIT ?`

// queryNewTopics finds each topic's first ready row between two horizons. Index: the primary key.
//
// the old horizon, the new one, lanes.
const queryNewTopics = `
SELECT o.topic, MIN(o.id) FROM {{outbox}} o FORCE INDEX (PRIMARY) WHERE o.id > ? AND o.id <= ? AND o.state = 0 ? GROUP BY o.topic`

// queryFirstReady finds a topic's first ready row up to a horizon. Index: outbox_hot.
//
// topic, floor (aboveFloor), the horizon, lanes.
const queryFirstReady = `
SELECT o.topic, o.id FROM {{outbox}} o FORCE INDEX ({{name:outbox_hot}})
WHERE o.topic = ? AND o.state = 0 AND o.held_key = '' ? AND o.id <= ? ? ORDER BY o.id LIMIT 1`

// queryReadyUpTo lists ready rows up to a horizon, and whether each is of some lanes.
//
// Index: outbox_retry, and the primary key for each row.
//
// lanes, the horizon, limit.
const queryReadyUpTo = `
SELECT o.topic, o.id, TRUE ? FROM {{outbox}} o FORCE INDEX ({{name:outbox_retry}})
WHERE o.state = 0 AND o.due_at IS NULL AND o.id <= ? LIMIT ?`

// queryFirstOfKey finds, for each of some rows, the first ready row of its key. It passes the
// deleted rows of these keys only. A range of ids below the floor would pass those of other keys
// too, because a range ends only at a live row. The order spells the whole index, as in headOfKey.
//
// Index: the primary key, and one descent of outbox_key for each row.
//
// closedKey or 0, ids (hasID).
const queryFirstOfKey = "\nSELECT o.id, " + firstReadyOfKey + ", ?\nFROM {{outbox}} o FORCE INDEX (PRIMARY) WHERE ?"

const firstReadyOfKey = "(SELECT k.id FROM {{outbox}} k FORCE INDEX ({{name:outbox_key}})\n" +
	"	WHERE k.`key` = o.`key` AND k.topic = o.topic AND k.state = 0 ORDER BY k.`key`, k.topic, k.state, k.id LIMIT 1)"

// queryNeedKeyIndex reads nothing, and fails if outbox_key is missing or invisible.
const queryNeedKeyIndex = `
SET @postrider = (SELECT 1 FROM {{outbox}} FORCE INDEX ({{name:outbox_key}}) WHERE FALSE)`

// queryHeldTopics returns the topics of some held rows. Index: outbox_retry.
//
// limit.
const queryHeldTopics = `
SELECT o.topic FROM {{outbox}} o FORCE INDEX ({{name:outbox_retry}}) WHERE o.state = 2 LIMIT ?`
