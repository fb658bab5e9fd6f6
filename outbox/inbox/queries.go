package inbox

import (
	"fmt"
	"strings"

	"github.com/postrider/postrider/outbox"
)

// statements are the SQL texts of a dialect.
type statements struct {
	// insert and insertMany come first, before the consumer's own changes: they take
	// the lock on the identity's place in the primary key, so a second delivery waits
	// there and not in the middle of its work. No conflict target is named and nothing
	// is returned: both would need the right to SELECT. No sequence is drawn, so
	// repeats use nothing up.
	insert, insertMany statement
	// advance moves a subject's version from the one before, leap from any earlier
	// one, begin inserts the first. All find the row by the primary key.
	advance, begin, leap statement
	// cuts says that begin cuts a subject that is too long for the table.
	cuts bool
	// endsSilently says that a transaction may be over and its COMMIT succeed.
	endsSilently bool
	// forget, page, anyOld and prune walk the primary key. Where there is old, it lists what prune
	// is to remove.
	forget, page, anyOld, old, prune statement
}

func statementsOf(d outbox.Dialect, n outbox.Names) (statements, error) {
	var s statements
	switch d {
	case outbox.Postgres:
		s = postgres
	case outbox.MySQL:
		s = mysql
	case outbox.SQLite:
		s = sqlite
	default:
		return s, fmt.Errorf("inbox: no statements for sql dialect %q", string(d))
	}
	for _, of := range []struct {
		table, rights string
		statements    []*statement
	}{
		{n.Inbox, "INSERT", []*statement{&s.insert, &s.insertMany}},
		{n.Inbox + "_version", "SELECT, INSERT, UPDATE", []*statement{&s.begin, &s.advance, &s.leap}},
		{n.Inbox, "SELECT, DELETE", []*statement{&s.forget, &s.page, &s.anyOld, &s.old, &s.prune}},
	} {
		for _, one := range of.statements {
			table := strings.TrimPrefix(n.Schema+"."+of.table, ".") // MySQL's has no schema
			*one = statement{text: n.Expand(d, one.text), table: table, rights: of.rights, strict: n.Expand(d, one.strict)}
		}
	}
	return s, nil
}

var postgres = statements{
	insert: statement{text: `INSERT INTO {{inbox}} (consumer, identity) VALUES ($1::text, $2::text) ON CONFLICT DO NOTHING`},
	insertMany: statement{text: `INSERT INTO {{inbox}} (consumer, identity)
SELECT $1::text, id FROM json_array_elements_text($2::json) AS id ON CONFLICT DO NOTHING`},

	begin: statement{text: `INSERT INTO {{inbox_version}} (consumer, topic, key, version)
VALUES ($1::text, $2::text, $3::text, $4::bigint) ON CONFLICT DO NOTHING`},
	advance: statement{text: `UPDATE {{inbox_version}} SET version = $1::bigint
WHERE consumer = $2::text AND topic = $3::text AND key = $4::text AND version = $5::bigint`},
	leap: statement{text: `UPDATE {{inbox_version}} SET version = $1::bigint
WHERE consumer = $2::text AND topic = $3::text AND key = $4::text AND version < $5::bigint`},

	forget: statement{text: `DELETE FROM {{inbox}}
WHERE consumer = $1::text AND identity IN (SELECT json_array_elements_text($2::json))`},
	page: statement{text: `SELECT max(identity) FROM (
    SELECT identity FROM {{inbox}} WHERE consumer = $1::text AND identity > $2::text ORDER BY identity LIMIT 1000
) AS page`},
	anyOld: statement{text: `SELECT count(*) > 0 FROM {{inbox}}
WHERE consumer = $1::text AND identity > $2::text AND identity <= $3::text
  AND applied_at < clock_timestamp() - $4::bigint * interval '1 millisecond'`},
	prune: statement{text: `DELETE FROM {{inbox}}
WHERE consumer = $1::text AND identity > $2::text AND identity <= $3::text
  AND applied_at < clock_timestamp() - $4::bigint * interval '1 millisecond'`},
}

var sqlite = statements{
	insert: statement{text: `INSERT INTO {{inbox}} (consumer, identity) VALUES (?, ?) ON CONFLICT DO NOTHING`},
	insertMany: statement{text: `INSERT INTO {{inbox}} (consumer, identity)
SELECT ?, value FROM json_each(?) WHERE true ON CONFLICT DO NOTHING`}, // without WHERE, ON would belong to a join

	begin: statement{text: `INSERT INTO {{inbox_version}} (consumer, topic, key, version) VALUES (?, ?, ?, ?) ON CONFLICT DO NOTHING`},
	advance: statement{text: `UPDATE {{inbox_version}} SET version = ?
WHERE consumer = ? AND topic = ? AND key = ? AND version = ?`},
	leap: statement{text: `UPDATE {{inbox_version}} SET version = ?
WHERE consumer = ? AND topic = ? AND key = ? AND version < ?`},

	forget: statement{text: `DELETE FROM {{inbox}} WHERE consumer = ? AND identity IN (SELECT value FROM json_each(?))`},
	page: statement{text: `SELECT max(identity) FROM (
    SELECT identity FROM {{inbox}} WHERE consumer = ? AND identity > ? ORDER BY identity LIMIT 1000
) AS page`},
	anyOld: statement{text: `SELECT count(*) > 0 FROM {{inbox}}
WHERE consumer = ? AND identity > ? AND identity <= ?
  AND applied_at < CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) - ?`},
	prune: statement{text: `DELETE FROM {{inbox}}
WHERE consumer = ? AND identity > ? AND identity <= ?
  AND applied_at < CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) - ?`},
}
