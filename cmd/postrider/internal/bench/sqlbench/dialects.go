package sqlbench

import (
	"context"
	"database/sql"
	"errors"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// statements are the SQL of a bench on one database.
type statements struct {
	// plainColumns defines the plain table.
	plainColumns string
	// accountColumns and orderColumns define the tables of the business transaction.
	accountColumns, orderColumns string
	// values ends a writer's INSERT, which takes a topic, a key and a payload.
	values string
	// empty removes all rows of a table.
	empty sqldialect.Template
	// fill writes the events $3 to $4, with $1 keys that begin with $5, and the payload $2.
	// Without it, an outbox.Writer writes the backlog.
	fill string
	// analyze updates the statistics of the outbox. It is optional.
	analyze string
	// walPosition returns how many bytes the server has written to its log.
	walPosition func(context.Context, *sql.DB) (float64, error)
	// process returns the main process of the connection's server, if that is on this machine.
	process func(context.Context, *sql.Conn) (pid int, err error)
}

var dialects = map[outbox.Dialect]statements{
	outbox.Postgres: {
		plainColumns:   " (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, topic text, key text, type text, payload bytea)",
		accountColumns: " (id integer PRIMARY KEY, balance bigint NOT NULL) WITH (fillfactor = 70)",
		orderColumns: ` (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, account integer NOT NULL, amount bigint NOT NULL,
			status text NOT NULL, created_at timestamptz NOT NULL DEFAULT now())`,
		values: " (topic, key, type, payload) VALUES ($1, $2, 'bench', $3)",
		empty:  "TRUNCATE {}",
		fill: `INSERT INTO {{outbox}} (topic, key, type, payload)
			SELECT '` + bench.Topic + `', $5::text || (n % $1::bigint), 'bench', coalesce($2::bytea, '')
			FROM generate_series($3::bigint, $4::bigint) n`,
		analyze:     "ANALYZE {{outbox}}",
		walPosition: postgresWAL,
		process:     postgresProcess,
	},
	outbox.MySQL: { // no fill: the server generates at most 1,000 numbers by itself
		plainColumns:   " (id BIGINT AUTO_INCREMENT PRIMARY KEY, topic TEXT, `key` TEXT, type TEXT, payload LONGBLOB)",
		accountColumns: " (id INT PRIMARY KEY, balance BIGINT NOT NULL)",
		orderColumns: ` (id BIGINT AUTO_INCREMENT PRIMARY KEY, account INT NOT NULL, amount BIGINT NOT NULL,
			status VARCHAR(20) NOT NULL, created_at DATETIME(6) NOT NULL DEFAULT CURRENT_TIMESTAMP(6))`,
		values:      " (topic, `key`, type, payload) VALUES (?, ?, 'bench', ?)",
		empty:       "TRUNCATE {}",
		analyze:     "ANALYZE TABLE {{outbox}}",
		walPosition: mysqlRedo,
		process:     mysqlProcess,
	},
	outbox.SQLite: {
		plainColumns:   " (id INTEGER PRIMARY KEY AUTOINCREMENT, topic TEXT, key TEXT, type TEXT, payload BLOB)",
		accountColumns: " (id INTEGER PRIMARY KEY, balance INTEGER NOT NULL)",
		orderColumns: ` (id INTEGER PRIMARY KEY AUTOINCREMENT, account INTEGER NOT NULL, amount INTEGER NOT NULL,
			status TEXT NOT NULL, created_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP)`,
		values: " (topic, key, type, payload) VALUES ($1, $2, 'bench', $3)",
		empty:  "DELETE FROM {}",
		fill: `WITH RECURSIVE s(n) AS (SELECT $3 UNION ALL SELECT n + 1 FROM s WHERE n < $4)
				INSERT INTO {{outbox}} (topic, key, type, payload)
				SELECT '` + bench.Topic + `', $5 || (n % $1), 'bench', coalesce($2, x'') FROM s`,
		walPosition: sqliteWAL,
		process:     sqliteProcess,
	},
}

func postgresWAL(ctx context.Context, db *sql.DB) (position float64, err error) {
	err = db.QueryRowContext(ctx, "SELECT (pg_current_wal_insert_lsn() - '0/0')::float8").Scan(&position)
	return position, err
}

// mysqlRedo reads InnoDB's log sequence number, which MariaDB and MySQL name differently.
func mysqlRedo(ctx context.Context, db *sql.DB) (position float64, err error) {
	var name string
	err = db.QueryRowContext(ctx,
		"SHOW GLOBAL STATUS WHERE Variable_name IN ('Innodb_lsn_current', 'Innodb_redo_log_current_lsn')").Scan(&name, &position)
	if errors.Is(err, sql.ErrNoRows) {
		return 0, errors.New("the server's status lacks the position of the redo log, which MySQL shows from 8.0.30 on")
	}
	return position, err
}

func sqliteWAL(context.Context, *sql.DB) (float64, error) {
	return 0, errors.New("SQLite does not count the bytes of its log")
}

func sqliteProcess(context.Context, *sql.Conn) (int, error) {
	return 0, errors.New("SQLite has no process of its own")
}
