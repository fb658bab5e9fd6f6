package mysql

// The statements of the stream take no locks.

// queryChecked begins a list of committed rows. It sums up the payloads of the rows from the log only.
//
// the server's identity, the ids from the log.
const queryChecked = "\nSELECT UTC_TIMESTAMP(6), ?, @@global.read_only, EXISTS (SELECT 1 FROM {{control}} c WHERE NOT " + isGuard + "),\n" +
	"o.id, o.event_id, o.topic, o.`key`, o.state, o.generation, o.attempts, CAST(IF(o.id IN (?), CRC32(o.payload), NULL) AS SIGNED) FROM {{outbox}} o "

// queryCheckKeys lists the rows of some keys. Index: outbox_key.
//
// the values of queryChecked, keys, topics, limit.
const queryCheckKeys = queryChecked + "FORCE INDEX ({{name:outbox_key}}) WHERE o.`key` IN (?) AND o.topic IN (?) LIMIT ?"

// queryCheckIDs lists rows without a key. Index: the primary key.
//
// the values of queryChecked, ids.
const queryCheckIDs = queryChecked + "FORCE INDEX (PRIMARY) WHERE o.id IN (?)"

// queryLayout lists the outbox's columns, and marks those whose bytes would be misread.
//
// database or "", table.
const queryLayout = `
SELECT GROUP_CONCAT(COLUMN_NAME, IF(CHARACTER_SET_NAME NOT IN ('ascii', 'utf8mb4') OR COLUMN_TYPE LIKE '%unsigned%', '!', '') ORDER BY ORDINAL_POSITION)
FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = COALESCE(NULLIF(?, ''), DATABASE()) AND TABLE_NAME = ?`
