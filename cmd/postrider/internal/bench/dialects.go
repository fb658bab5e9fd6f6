package bench

import (
	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// statements are the SQL of a bench on one database.
type statements struct {
	// plainColumns defines the plain table.
	plainColumns string
	// values ends a writer's INSERT, which takes a topic, a key and a payload.
	values string
	// empty removes all rows of a table.
	empty sqldialect.Template
	// fill writes the events $3 to $4, with $1 keys and $2 bytes each. Without it, an
	// outbox.Writer writes the backlog.
	fill string
	// analyze updates the statistics of the outbox. It is optional.
	analyze string
}

var dialects = map[outbox.Dialect]statements{
	outbox.Postgres: {
		plainColumns: " (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, topic text, key text, type text, payload bytea)",
		values:       " (topic, key, type, payload) VALUES ($1, $2, 'bench', $3)",
		empty:        "TRUNCATE {}",
		fill: `INSERT INTO {{outbox}} (topic, key, type, payload)
			SELECT '` + Topic + `', 'key-' || (n % $1::bigint), 'bench', convert_to(repeat('x', $2::int), 'UTF8')
			FROM generate_series($3::bigint, $4::bigint) n`,
		analyze: "ANALYZE {{outbox}}",
	},
	outbox.MySQL: { // no fill: the server generates at most 1,000 numbers by itself
		plainColumns: " (id BIGINT AUTO_INCREMENT PRIMARY KEY, topic TEXT, `key` TEXT, type TEXT, payload LONGBLOB)",
		values:       " (topic, `key`, type, payload) VALUES (?, ?, 'bench', ?)",
		empty:        "TRUNCATE {}",
		analyze:      "ANALYZE TABLE {{outbox}}",
	},
	outbox.SQLite: {
		plainColumns: " (id INTEGER PRIMARY KEY AUTOINCREMENT, topic TEXT, key TEXT, type TEXT, payload BLOB)",
		values:       " (topic, key, type, payload) VALUES ($1, $2, 'bench', $3)",
		empty:        "DELETE FROM {}",
		fill: `WITH RECURSIVE s(n) AS (SELECT $3 UNION ALL SELECT n + 1 FROM s WHERE n < $4)
				INSERT INTO {{outbox}} (topic, key, type, payload)
				SELECT '` + Topic + `', 'key-' || (n % $1), 'bench', CAST(substr(hex(zeroblob($2)), 1, $2) AS BLOB) FROM s`,
	},
}
