package inbox

// MySQL and MariaDB have no ON CONFLICT DO NOTHING. IGNORE would also cut what is
// too long for its column, which Process has refused before: a subject that was cut is
// not found again, and its later versions would all be stale. ON DUPLICATE KEY UPDATE
// would count a repeat as a new row for clients that ask for the rows found.
//
// IGNORE also skips a row that a CHECK or a foreign key refuses, so a skipped row counts as a
// repeat only once a plain insert has met the duplicate key.
//
// IGNORE takes a shared lock on the row of a repeat. If several copies wait for one
// that is rolled back, they get it together, and all but one are refused as a
// deadlock (error 1213): they were rolled back, and come again.
var mysql = statements{
	cuts: true, endsSilently: true,

	insert: statement{
		text:   "INSERT IGNORE INTO {{inbox}} (consumer, identity) VALUES (?, ?)",
		strict: "INSERT INTO {{inbox}} (consumer, identity) VALUES (?, ?)",
	},
	insertMany: statement{text: `INSERT IGNORE INTO {{inbox}} (consumer, identity)
SELECT ?, id FROM ` + mysqlIDs},

	begin: statement{
		text:   "INSERT IGNORE INTO {{inbox_version}} (consumer, topic, `key`, version) VALUES (?, ?, ?, ?)",
		strict: "INSERT INTO {{inbox_version}} (consumer, topic, `key`, version) VALUES (?, ?, ?, ?)",
	},
	advance: statement{text: `UPDATE {{inbox_version}} SET version = ?
WHERE consumer = ? AND topic = ? AND ` + "`key`" + ` = ? AND version = ?`},
	leap: statement{text: `UPDATE {{inbox_version}} SET version = ?
WHERE consumer = ? AND topic = ? AND ` + "`key`" + ` = ? AND version < ?`},

	forget: statement{text: mysqlForget},
	page: statement{text: `SELECT max(identity) FROM (
    SELECT identity FROM {{inbox}} WHERE consumer = ? AND identity > ? ORDER BY identity LIMIT 1000
) AS page`},
	anyOld: statement{text: `SELECT count(*) > 0 FROM {{inbox}}
WHERE consumer = ? AND identity > ? AND identity <= ?
  AND applied_at < UTC_TIMESTAMP(6) - INTERVAL (? * 1000) MICROSECOND`},
	// A DELETE of a range locks all of it, and waits for consumers that are at work there
	// while others wait for it. So the old rows are looked up first, and removed by name.
	old: statement{text: `SELECT identity FROM {{inbox}}
WHERE consumer = ? AND identity > ? AND identity <= ?
  AND applied_at < UTC_TIMESTAMP(6) - INTERVAL (? * 1000) MICROSECOND`},
	prune: statement{text: mysqlForget + ` WHERE i.applied_at < UTC_TIMESTAMP(6) - INTERVAL (? * 1000) MICROSECOND`},
}

// A join: a subquery in a DELETE is run for each row of the table.
const mysqlForget = `DELETE i FROM (SELECT CAST(? AS BINARY) AS consumer) AS c
STRAIGHT_JOIN ` + mysqlIDs + ` STRAIGHT_JOIN {{inbox}} AS i FORCE INDEX (PRIMARY) ON i.consumer = c.consumer AND i.identity = CAST(ids.id AS BINARY)`

// The character set is named, or MariaDB takes the database's, which may not have every
// letter: two identities became the same question marks.
const mysqlIDs = `JSON_TABLE(?, '$[*]' COLUMNS (id VARCHAR(1024) CHARACTER SET utf8mb4 PATH '$')) AS ids`
