package cli

import (
	"database/sql"
	"path/filepath"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/sql/sqldialect"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// database is one that a test has for itself.
type database struct {
	url string
	pg  *testenv.PG          // nil for the others
	my  *testenv.MySQLServer // likewise
}

// isFile reports whether it is a SQLite file.
func (d database) isFile() bool { return d.pg == nil && d.my == nil }

// file is the path of a SQLite database.
func (d database) file() string { return strings.TrimPrefix(d.url, "sqlite:") }

func (d database) env() []string { return []string{"POSTRIDER_DATABASE=" + d.url} }

// eachServer runs a test on PostgreSQL, and in the full tier on MariaDB.
func eachServer(t *testing.T, test func(t *testing.T, d database)) {
	eachServerWith(t, "postgres", test)
}

// eachServerWith runs a test on PostgreSQL and on MariaDB. CI runs it on those that inCI names.
func eachServerWith(t *testing.T, inCI string, test func(t *testing.T, d database)) {
	for name, open := range map[string]func(*testing.T) database{"postgres": newPG, "mariadb": newMariaDB} {
		t.Run(name, func(t *testing.T) {
			if !strings.Contains(inCI, name) {
				tier.Full(t)
			}
			t.Parallel()
			test(t, open(t))
		})
	}
}

// eachKind runs a test on SQLite, and in the full tier on every kind of database.
func eachKind(t *testing.T, test func(t *testing.T, d database)) {
	eachKindWith(t, "", test)
}

// eachKindWith is eachKind for a guarantee or the usual case of a command, which CI also runs on
// the servers that inCI names.
func eachKindWith(t *testing.T, inCI string, test func(t *testing.T, d database)) {
	eachServerWith(t, inCI, test)
	onSQLite(t, test)
}

// onSQLite is for a test whose work on a server another test covers.
func onSQLite(t *testing.T, test func(t *testing.T, d database)) {
	t.Run("sqlite", func(t *testing.T) {
		t.Parallel()
		test(t, newFileDB(t))
	})
}

func newPG(t *testing.T) database {
	pg := testenv.Postgres(t)
	return database{url: pg.Database(t), pg: pg}
}

func newMariaDB(t *testing.T) database {
	my := testenv.MariaDB(t)
	return database{url: my.Database(t), my: my}
}

func newFileDB(t *testing.T) database {
	return database{url: "sqlite:" + filepath.Join(t.TempDir(), "app.db")}
}

// createFile makes the empty SQLite file that the database is; a server has made its own.
func (d database) createFile(t *testing.T) {
	t.Helper()
	if !d.isFile() {
		return
	}
	writeFile(t, d.file(), "")
}

// exec runs SQL of the test's own.
func (d database) exec(t *testing.T, sql string) {
	t.Helper()
	db := d.connect(t)
	defer db.Close()
	statements := []string{sql}
	if d.my != nil { // one at a time
		sql, _ = sqldialect.MySQL.Bind(sql, nil)
		statements = strings.Split(strings.TrimRight(sql, "; \n"), ";\n")
	}
	for _, statement := range statements {
		if _, err := db.ExecContext(t.Context(), statement); err != nil {
			t.Fatalf("%s: %v", statement, err)
		}
	}
}

var sqlDrivers = map[string]plugins.SQLDriver{"postgres": plugins.Postgres, "postgresql": plugins.Postgres, "mysql": plugins.MySQL, "sqlite": plugins.SQLite}

// connect opens the database until the test ends.
func (d database) connect(t *testing.T) *sql.DB {
	t.Helper()
	scheme, _, _ := strings.Cut(d.url, ":")
	db, err := sqlDrivers[scheme].Open(d.url, false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { db.Close() })
	return db
}

// migrated creates Postrider's tables and returns d.
func (d database) migrated(t *testing.T) database {
	t.Helper()
	must(t, d.env(), "migrate", "up")
	return d
}

// begin runs a statement in a transaction that stays open, at most until the test ends.
func (d database) begin(t *testing.T, statement string) *sql.Tx {
	t.Helper()
	tx, err := d.connect(t).BeginTx(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { tx.Rollback() })
	if _, err := tx.ExecContext(t.Context(), statement); err != nil {
		t.Fatal(err)
	}
	return tx
}

// texts returns the rows of a query that has one column. NULL is returned as "".
func (d database) texts(t *testing.T, query string) (all []string) {
	t.Helper()
	db := d.connect(t)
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

func valueOf(t *testing.T, db *sql.DB, query string) (value string) {
	t.Helper()
	if err := db.QueryRowContext(t.Context(), query).Scan(&value); err != nil {
		t.Fatalf("%s: %v", query, err)
	}
	return value
}
