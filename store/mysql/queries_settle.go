package mysql

// movedColumns are the outbox's columns that the history and the dead letters have
// too, but for what may be left out or changes on the way.
const movedColumns = "o.id, o.event_id, o.generation, o.topic, o.`key`, o.type, o.schema_version, o.subject_version, o.content_type, " +
	"o.created_at, o.queued_at, o.available_at, o.held, o.retry_at, o.first_delivered_at, o.first_id"

// historyPayload is the part of the event that history: head leaves out. The word in
// place of the headers keeps a replay from taking the event for a tombstone.
func historyPayload(h History) string {
	if h == HistoryHead {
		return `NULL, '"omitted"'`
	}
	return "o.payload, o.headers"
}

// named finds rows by all that names an event: one look-up by the primary key for each
// reference, whatever the server thinks of the table's size. A DELETE of `id IN (…)`
// reads a short table from end to end instead, with or without FORCE INDEX, and so
// waits for every row that a writer has not committed yet.
const named = `JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT PATH '$[0]', event_id VARCHAR(36) CHARACTER SET ascii PATH '$[1]', generation INT PATH '$[2]',
	digest VARCHAR(16) CHARACTER SET ascii PATH '$[3]')) s
STRAIGHT_JOIN {{outbox}} o FORCE INDEX (PRIMARY) ON o.id = s.id AND o.event_id = s.event_id AND o.generation = s.generation
	AND (s.digest IS NULL OR UNHEX(s.digest) = ` + topicDigest + `)`

// topicDigest is branches.Digest of a copy o, as bytes.
const topicDigest = `LEFT(UNHEX(SHA2(o.topic, 256)), 8)`

// queryKeep copies delivered rows into the history and locks them, so that no other
// relay settles them before queryDrop has removed them.
//
// Index: the primary key. Locks: the named rows.
//
// the time, the last error, refs.
const queryKeep = `
INSERT INTO {{delivered}} (delivered_at, /into/, payload, headers, attempts, last_error)
SELECT ?, /moved/, /payload/, o.attempts, ?
FROM ` + named + lockNamed

// queryDeliveryTime gives all rows of a settlement one time, so that the history has them in the order of their ids.
const queryDeliveryTime = "\nSET @postrider_delivered_at = UTC_TIMESTAMP(6)"

// queryDrop removes rows and says how many.
//
// Index: the primary key. Locks: the named rows.
//
// refs.
const queryDrop = `
DELETE o FROM ` + named + `;
SELECT ROW_COUNT()`

// queryMark sets the relay's own columns. An assignment may see those before it, so
// held, on which the others may rest, is the last.
//
// Index: the primary key. Locks: the named rows.
//
// refs, assignments.
const queryMark = `
UPDATE ` + named + ` SET ?;
SELECT ROW_COUNT()`

// queryBury copies rows to the dead letters and locks them. An entry that is there
// already is of another history of the server; the newer one counts.
//
// Index: the primary key. Locks: the named rows.
//
// the last four values, refs.
const queryBury = `
REPLACE INTO {{dead}} (/into/, payload, headers, attempts, last_error, cause_class, cause)
SELECT /moved/, o.payload, o.headers, ?
FROM ` + named + lockNamed

// The statements below are those of a rangeSettlement. Index: the primary key. Locks: the
// settled rows, without waiting.

// queryBeginRanges starts the count of the rows that are not locked yet. All rows get the same
// time, so that the history has them in the order of their ids.
//
// number of rows, time.
const queryBeginRanges = `SET @postrider_unlocked = ?, @postrider_delivered_at = ?`

const (
	countLocked = "\nSELECT @postrider_unlocked - COUNT(*) INTO @postrider_unlocked FROM "
	allLocked   = "@postrider_unlocked = 0"
	keepLocked  = `
INSERT INTO {{delivered}} (delivered_at, /into/, payload, headers, attempts, last_error)
SELECT @postrider_delivered_at, /moved/, /payload/, o.attempts, o.last_error FROM `
	ranged = "{{outbox}} o FORCE INDEX (PRIMARY) WHERE ?"
)

// range (inRange); for the lock also the event ids (eventIDs), the first id and hasDigest.
const (
	queryLockRange = countLocked + ranged + " AND o.event_id = SUBSTRING(?, (o.id - ?) * 36 + 1, 36) ? FOR UPDATE SKIP LOCKED"
	queryKeepRange = keepLocked + ranged + " AND " + allLocked
	queryDropRange = "\nDELETE o FROM " + ranged + " AND " + allLocked
)

// refs.
const (
	queryLockSingles = countLocked + named + lockNamed + " SKIP LOCKED"
	queryKeepSingles = keepLocked + named + " WHERE " + allLocked
	queryDropSingles = "\nDELETE o FROM " + named + " WHERE " + allLocked
)

// queryEndRanges says whether the rows were settled.
const queryEndRanges = "\nSELECT " + allLocked
