package sqldialect

import (
	"errors"
	"strings"

	"github.com/postrider/postrider/outbox"
)

// sqliteNow is the clock in milliseconds since 1970, the unit of all times in Postrider's tables.
const sqliteNow = "(julianday('now') - 2440587.5) * 86400000"

// SQLite is the dialect of SQLite. It has no row locks and no isolation levels.
var SQLite = &Dialect{
	Name: outbox.SQLite,

	Bind:        bindSQLite,
	placeholder: "?{}",
	quoteMark:   `"`,
	Literal:     sqliteLiteral,

	Now:          "CAST(" + sqliteNow + " AS INTEGER)",
	Micros:       "CAST({} * 1000 AS INTEGER)",
	Seconds:      "{} / 1000",
	SecondsUntil: "(({} - " + sqliteNow + ") / 1000.0)",

	Integer:        "CAST({} AS INTEGER)",
	Length:         "octet_length({})",
	Concat:         concatWithPipes,
	JSONText:       "{}",
	Header:         "coalesce(headers ->> '{}', '')",
	HeadersOmitted: `headers = '"omitted"'`,
	Failures:       "(SELECT failures FROM {{outbox_failure}} WHERE failed_id = id)",
	FirstDelivery:  "(SELECT {} FROM {{outbox_first_delivery}} WHERE of_event = event_id AND of_generation = generation AND of_topic = topic)",
	OrderedByTime:  "delivered_at > coalesce((SELECT first_delivered_at FROM {{outbox_first_delivery}} WHERE of_event = ''), 0)",
	InQuery:        " IN ({})",
	FromListed:     "{{outbox}} WHERE id IN ({}) AND ",
	States:         partialIndexes,
	SessionUser:    "''",

	InsertIgnore: "INSERT {} ON CONFLICT DO NOTHING",
	Upsert:       onConflict,

	HeldTopics: heldTopics,

	ListTables: `
SELECT m.name, CASE WHEN m.type = 'table' AND m.sql NOT LIKE 'CREATE VIRTUAL%'
	THEN (SELECT group_concat(name) FROM (SELECT p.name FROM pragma_table_info(m.name) p ORDER BY p.name)) ELSE '' END
FROM main.sqlite_master m WHERE m.type IN ('table', 'view') AND ? <> ''`,
	AppliedAt: "TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP",
	Lanes:     1,

	SingleWriter: true, DynamicTypes: true, TransactionalDDL: true,

	IsLockTimeout: func(error) bool { return false },
	IsDenied:      func(err error) bool { code := SQLiteCode(err); return code == 3 || code == 8 }, // SQLITE_PERM, SQLITE_READONLY
	classify:      classifySQLite,
}

// SQLiteCode returns the primary result code of an error, or 0 if it has none.
func SQLiteCode(err error) int {
	var coded interface{ Code() int }
	if errors.As(err, &coded) {
		return coded.Code() & 0xff
	}
	return 0
}

func classifySQLite(err error) (class Class, known bool) {
	switch code := SQLiteCode(err); code {
	case 5, 6: // busy, locked
		return Busy, true
	case 8, 9, 10, 13, 14: // read-only, interrupted, I/O error, full, cannot open
		return Unavailable, true
	default:
		return Refused, code != 0
	}
}

// sqliteLiteral escapes NUL, at which SQLite would end the statement. A concatenation could exceed
// the depth that it allows an expression.
func sqliteLiteral(text string) string {
	if !strings.Contains(text, "\x00") {
		return quote("'", text)
	}
	escaped := strings.NewReplacer("\x00", `\0`, `\`, `\1`).Replace(text)
	return "replace(replace(" + quote("'", escaped) + `, '\0', char(0)), '\1', '\')`
}

// SQLiteHistoryTime selects the delivered_at for a settlement, under the write lock: the first
// millisecond from now on that no settlement has used. The history's key is the time and the
// id, and the ids of adopted tables and of their replays repeat.
//
// Index: the history's primary key.
const SQLiteHistoryTime = `WITH RECURSIVE free(at) AS (
	SELECT CAST(` + sqliteNow + ` AS INTEGER)
	UNION ALL
	SELECT at + 1 FROM free WHERE EXISTS (SELECT 1 FROM {{delivered}} WHERE delivered_at = free.at)
) SELECT max(at) FROM free`

// bindSQLite writes each placeholder $n as ?n.
func bindSQLite(text string, args []any) (string, []any) {
	return rewrite(text, func(t string) string {
		if _, isPlaceholder := placeholderNumber(t); isPlaceholder {
			return "?" + t[1:]
		}
		return t
	}), args
}
