package outboxsql

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "modernc.org/sqlite"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// database is one way to reach a fresh database with the tables in it.
type database struct {
	dialect outbox.Dialect
	names   outbox.Names
	url     string // PostgreSQL's
	sql     *sql.DB
	// begin starts a transaction as the driver under test does.
	begin func(t *testing.T) *transaction
}

// transaction is what a test does with one, whatever its driver.
type transaction struct {
	outbox.Tx
	commit, rollback func() error
	exec             func(query string) error
}

// drivers are all that can be tested here; lib/pq is in examples/orm.
var drivers = map[string]func(t *testing.T, n outbox.Names) *database{
	"pgx": func(t *testing.T, n outbox.Names) *database {
		return openPgx(t, n, pgx.QueryExecModeCacheStatement)
	},
	"pgx with the exec mode": func(t *testing.T, n outbox.Names) *database {
		return openPgx(t, n, pgx.QueryExecModeExec)
	},
	"pgx with the describe cache": func(t *testing.T, n outbox.Names) *database {
		return openPgx(t, n, pgx.QueryExecModeCacheDescribe)
	},
	"pgx with the simple protocol": func(t *testing.T, n outbox.Names) *database {
		return openPgx(t, n, pgx.QueryExecModeSimpleProtocol)
	},
	"pgx stdlib": openStdlib,
	"mariadb":    openMariaDB,
	"mysql":      openMySQL,
	"mysql with interpolated parameters": func(t *testing.T, n outbox.Names) *database {
		return openMySQLServer(t, n, testenv.MySQL(t), true)
	},
	"sqlite": openSQLite,
}

// servers are one driver for each kind of database.
var servers = map[string]func(t *testing.T, n outbox.Names) *database{
	"postgres": drivers["pgx stdlib"], "sqlite": drivers["sqlite"],
	"mariadb": drivers["mariadb"], "mysql": drivers["mysql with interpolated parameters"],
}

// onEach runs a test with each driver and default names.
func onEach(t *testing.T, test func(t *testing.T, db *database)) {
	t.Helper()
	each(t, drivers, test)
}

func each(t *testing.T, open map[string]func(*testing.T, outbox.Names) *database, test func(t *testing.T, db *database)) {
	t.Helper()
	t.Parallel()
	for name, open := range open {
		t.Run(name, func(t *testing.T) {
			if strings.Contains(name, " with ") || name == "mysql" || name == "pgx stdlib" { // another mode or server of a driver that CI runs
				tier.Full(t)
			}
			t.Parallel()
			test(t, open(t, outbox.Names{}))
		})
	}
}

func openPgx(t *testing.T, n outbox.Names, mode pgx.QueryExecMode) *database {
	t.Helper()
	db := openStdlib(t, n)
	conn := connect(t, db.url, mode)
	db.begin = func(t *testing.T) *transaction { return beginPgx(t, conn) }
	return db
}

func openStdlib(t *testing.T, n outbox.Names) *database {
	t.Helper()
	db := &database{dialect: outbox.Postgres, names: n, url: testenv.Postgres(t).Database(t, testenv.Migrated(n))}
	db.openPool(t, "pgx", db.url)
	return db
}

func openMariaDB(t *testing.T, n outbox.Names) *database {
	t.Helper()
	return openMySQLServer(t, n, testenv.MariaDB(t), false)
}

func openMySQL(t *testing.T, n outbox.Names) *database {
	t.Helper()
	return openMySQLServer(t, n, testenv.MySQL(t), false)
}

func openMySQLServer(t *testing.T, n outbox.Names, server *testenv.MySQLServer, interpolate bool) *database {
	t.Helper()
	u, err := url.Parse(server.Database(t))
	must(t, err)
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.User, cfg.DBName = "tcp", u.Host, u.User.Username(), strings.TrimPrefix(u.Path, "/")
	cfg.Passwd, _ = u.User.Password()
	cfg.MultiStatements, cfg.InterpolateParams = true, interpolate
	db := &database{dialect: outbox.MySQL, names: n}
	db.openSQL(t, "mysql", cfg.FormatDSN())
	return db
}

func openSQLite(t *testing.T, n outbox.Names) *database {
	t.Helper()
	db := &database{dialect: outbox.SQLite, names: n}
	db.openSQL(t, "sqlite", "file:"+filepath.Join(t.TempDir(), "app.db")+"?_pragma=busy_timeout(180000)&_pragma=journal_mode(WAL)&_txlock=immediate")
	return db
}

// openSQL connects to an empty database and migrates it.
func (db *database) openSQL(t *testing.T, driver, url string) {
	t.Helper()
	db.openPool(t, driver, url)
	db.migrate(t, db.names, outbox.MigrationOptions{})
}

func (db *database) openPool(t *testing.T, driver, url string) {
	t.Helper()
	pool, err := sql.Open(driver, url)
	must(t, err)
	t.Cleanup(func() { _ = pool.Close() })
	db.sql = pool
	db.begin = func(t *testing.T) *transaction {
		t.Helper()
		tx, err := pool.BeginTx(t.Context(), nil)
		must(t, err)
		t.Cleanup(func() { _ = tx.Rollback() })
		return &transaction{tx, tx.Commit, tx.Rollback, func(query string) error {
			_, err := tx.ExecContext(t.Context(), query)
			return err
		}}
	}
}

// migrate runs the plain SQL that "migrate print" gives.
func (db *database) migrate(t *testing.T, n outbox.Names, o outbox.MigrationOptions) {
	t.Helper()
	var text strings.Builder
	must(t, outbox.Print(&text, outbox.FormatSQL, db.dialect, n, o))
	db.exec(t, text.String())
}

func (db *database) exec(t *testing.T, query string) {
	t.Helper()
	if _, err := db.sql.ExecContext(t.Context(), query); err != nil {
		t.Fatalf("%.80s: %v", query, err)
	}
}

// spell fills in the names, and quotes for MySQL what is reserved there.
func (db *database) spell(query string) string {
	if db.dialect == outbox.MySQL {
		query, _ = sqldialect.MySQL.Bind(query, nil)
		query = strings.NewReplacer(" AS text)", " AS CHAR)", " AS bigint)", " AS SIGNED)").Replace(query)
	}
	return db.names.Expand(db.dialect, query)
}

// count returns a query's only number.
func (db *database) count(t *testing.T, query string) int64 {
	t.Helper()
	var n int64
	if err := db.sql.QueryRowContext(t.Context(), db.spell(query)).Scan(&n); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return n
}

func (db *database) writer(t *testing.T, c outbox.Config) *outbox.Writer {
	t.Helper()
	c.Names = db.names
	w, err := outbox.NewWriter(db.dialect, c)
	must(t, err)
	return w
}

// write writes events in a transaction of their own.
func (db *database) write(t *testing.T, c outbox.Config, events ...outbox.Event) {
	t.Helper()
	tx := db.begin(t)
	must(t, db.writer(t, c).Write(t.Context(), tx, events...))
	must(t, tx.commit())
}

// read returns all rows in the order of their ids, as Events. NULL is told from
// empty for payloads only; the tests of defaults look at the columns.
func (db *database) read(t *testing.T) []outbox.Event {
	t.Helper()
	available := "extract(epoch FROM available_at) * 1000000"
	switch db.dialect {
	case outbox.MySQL:
		available = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', available_at)"
	case outbox.SQLite:
		available = "available_at * 1000"
	}
	rows, err := db.sql.QueryContext(t.Context(), db.spell(fmt.Sprintf(
		`SELECT CAST(event_id AS text), topic, key, coalesce(type, ''), coalesce(schema_version, 0), coalesce(subject_version, 0),
		        payload, payload IS NULL, content_type, CAST(headers AS text), CAST(%s AS bigint) FROM {{outbox}} ORDER BY id`, available)))
	must(t, err)
	defer func() { _ = rows.Close() }()
	var events []outbox.Event
	for rows.Next() {
		var e outbox.Event
		var id string
		var headers sql.NullString
		var micros sql.NullInt64
		var tombstone bool
		if err := rows.Scan(&id, &e.Topic, &e.Key, &e.Type, &e.SchemaVersion, &e.SubjectVersion,
			&e.Payload, &tombstone, &e.ContentType, &headers, &micros); err != nil {
			t.Fatal(err)
		}
		if !tombstone && e.Payload == nil {
			e.Payload = []byte{} // modernc.org/sqlite reads an empty blob as nil
		}
		if e.ID, err = outbox.ParseID(id); err != nil {
			t.Fatal(err)
		}
		if headers.Valid {
			must(t, json.Unmarshal([]byte(headers.String), &e.Headers))
		}
		if micros.Valid {
			e.AvailableAt = time.UnixMicro(micros.Int64).UTC()
		}
		events = append(events, e)
	}
	must(t, rows.Err())
	return events
}

func connect(t *testing.T, url string, mode pgx.QueryExecMode) *pgx.Conn {
	t.Helper()
	config, err := pgx.ParseConfig(url)
	must(t, err)
	config.DefaultQueryExecMode = mode
	conn, err := pgx.ConnectConfig(t.Context(), config)
	must(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

func beginPgx(t *testing.T, conn *pgx.Conn) *transaction {
	t.Helper()
	tx, err := conn.Begin(t.Context())
	must(t, err)
	ctx := context.WithoutCancel(t.Context())
	t.Cleanup(func() { _ = tx.Rollback(ctx) })
	return &transaction{
		Tx:       outbox.Pgx(tx),
		commit:   func() error { return tx.Commit(ctx) },
		rollback: func() error { return tx.Rollback(ctx) },
		exec: func(query string) error {
			_, err := tx.Exec(ctx, query)
			return err
		},
	}
}

// must ends the test after an error.
var must = testutil.Must
