//go:build unix

package clitest

import (
	"database/sql"
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// Database is one that a test has for itself.
type Database struct {
	URL   string
	PG    *testenv.PG          // nil for the others
	MySQL *testenv.MySQLServer // likewise
}

// IsFile reports whether it is a SQLite file.
func (d Database) IsFile() bool { return d.PG == nil && d.MySQL == nil }

// SerialKey is the type of an integer primary key that the database fills.
func (d Database) SerialKey() string {
	switch {
	case d.PG != nil:
		return "serial PRIMARY KEY"
	case d.MySQL != nil:
		return "integer AUTO_INCREMENT PRIMARY KEY"
	}
	return "integer PRIMARY KEY"
}

// File is the path of a SQLite database.
func (d Database) File() string { return strings.TrimPrefix(d.URL, "sqlite:") }

// Env is the environment that selects the database.
func (d Database) Env() []string { return []string{"POSTRIDER_DATABASE=" + d.URL} }

// EachServer runs a test on PostgreSQL, and in the full tier on MariaDB.
func EachServer(t *testing.T, test func(t *testing.T, d Database)) {
	EachServerWith(t, "postgres", test)
}

// EachServerWith runs a test on PostgreSQL and on MariaDB. CI runs it on those that inCI names.
func EachServerWith(t *testing.T, inCI string, test func(t *testing.T, d Database)) {
	for name, open := range map[string]func(*testing.T) Database{"postgres": NewPG, "mariadb": NewMariaDB} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(inCI, name) {
				tier.Full(t)
			}
			t.Parallel()
			test(t, open(t))
		})
	}
}

// EachKind runs a test on SQLite, and in the full tier on every kind of database.
func EachKind(t *testing.T, test func(t *testing.T, d Database)) {
	EachKindWith(t, "", test)
}

// EachKindWith is EachKind for a guarantee or the usual case of a command, which CI also runs on
// the servers that inCI names.
func EachKindWith(t *testing.T, inCI string, test func(t *testing.T, d Database)) {
	EachServerWith(t, inCI, test)
	OnSQLite(t, test)
}

// OnSQLite is for a test whose work on a server another test covers.
func OnSQLite(t *testing.T, test func(t *testing.T, d Database)) {
	t.Run("sqlite", func(t *testing.T) {
		t.Parallel()
		test(t, NewFileDB(t))
	})
}

// NewPG creates an empty PostgreSQL database.
func NewPG(t *testing.T) Database {
	pg := testenv.Postgres(t)
	return Database{URL: pg.Database(t), PG: pg}
}

// NewMariaDB creates an empty MariaDB database.
func NewMariaDB(t *testing.T) Database {
	my := testenv.MariaDB(t)
	return Database{URL: my.Database(t), MySQL: my}
}

// NewFileDB names a SQLite file that does not exist yet.
func NewFileDB(t *testing.T) Database {
	return Database{URL: "sqlite:" + filepath.Join(t.TempDir(), "app.db")}
}

// CreateFile makes the empty SQLite file that the database is; a server has made its own.
func (d Database) CreateFile(t *testing.T) {
	t.Helper()
	if !d.IsFile() {
		return
	}
	WriteFile(t, d.File(), "")
}

// Exec runs SQL of the test's own.
func (d Database) Exec(t *testing.T, sql string) {
	t.Helper()
	db := d.Connect(t)
	defer db.Close()
	statements := []string{sql}
	if d.MySQL != nil { // one at a time
		sql, _ = sqldialect.MySQL.Bind(sql, nil)
		statements = strings.Split(strings.TrimRight(sql, "; \n"), ";\n")
	}
	for _, statement := range statements {
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

// SQLDrivers are the drivers by URL scheme.
var SQLDrivers = map[string]plugins.SQLDriver{"postgres": plugins.Postgres, "postgresql": plugins.Postgres, "mysql": plugins.MySQL, "sqlite": plugins.SQLite}

// Connect opens the database until the test ends.
func (d Database) Connect(t *testing.T) *sql.DB {
	t.Helper()
	scheme, _, _ := strings.Cut(d.URL, ":")
	db, err := SQLDrivers[scheme].Open(d.URL, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// Migrated creates Postrider's tables and returns d.
func (d Database) Migrated(t *testing.T) Database {
	t.Helper()
	Must(t, d.Env(), "migrate", "up")
	return d
}

// Begin runs a statement in a transaction that stays open, at most until the test ends.
func (d Database) Begin(t *testing.T, statement string) *sql.Tx {
	t.Helper()
	tx, err := d.Connect(t).BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	if _, err := tx.ExecContext(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
	return tx
}

// Texts returns the rows of a query that has one column. NULL is returned as "".
func (d Database) Texts(t *testing.T, query string) (all []string) {
	t.Helper()
	db := d.Connect(t)
	defer db.Close()
	rows, err := db.QueryContext(t.Context(), query)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	for rows.Next() {
		var text []byte
		if err := rows.Scan(&text); err != nil {
			t.Fatal(err)
		}
		all = append(all, string(text))
	}
	if err := rows.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

// ValueOf returns the only value of a query.
func ValueOf(t *testing.T, db *sql.DB, query string) (value string) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), query).Scan(&value); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return value
}

// AwaitRows waits until a table has n rows.
func AwaitRows(t *testing.T, d Database, r Running, table string, n int) {
	t.Helper()
	db := d.Connect(t)
	defer db.Close()
	Eventually(t, func() bool { return ValueOf(t, db, "SELECT count(*) FROM "+table) == fmt.Sprint(n) }, r.Errors.String)
}

// SchemasEnv is the environment for a database URL and a configuration file with the given text.
func SchemasEnv(t *testing.T, url, yaml string) []string {
	t.Helper()
	file := PutFile(t, t.TempDir(), "postrider.yaml", yaml+"\nadmin: {listen: \"off\"}")
	return []string{"POSTRIDER_CONFIG=" + file, "POSTRIDER_DATABASE=" + url, "POSTRIDER_BROKER=stdout:"}
}

// InsertEvent writes an event with plain SQL.
func InsertEvent(t *testing.T, d Database, table, payload string) {
	t.Helper()
	d.Exec(t, fmt.Sprintf("INSERT INTO %s (topic, key, payload) VALUES ('orders', 'k', '%s')", table, payload))
}
