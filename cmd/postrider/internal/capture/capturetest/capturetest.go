//go:build unix

// Package capturetest gives tests a database with an outbox named postrider.
package capturetest

import (
	"database/sql"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver pgx

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// Database has a single session, which takes several statements at once.
type Database struct {
	*capture.Database
	SQL *sql.DB
	URL string
	// Connect opens another pool, which is closed with the test.
	Connect func() *sql.DB
	open    func(url string) (*sql.DB, error)
	t       testing.TB
}

// Open creates a database on the server "postgres", "mariadb" or "mysql".
func Open(t testing.TB, server string) (d Database) {
	t.Helper()
	names, dialect := outbox.Names{Prefix: "postrider"}, outbox.MySQL
	open := openMySQL
	switch server {
	case "postgres":
		dialect, d.URL = outbox.Postgres, testenv.Postgres(t).Database(t, testenv.Migrated(names))
		open = func(url string) (*sql.DB, error) { return sql.Open("pgx", url) }
	case "mariadb":
		d.URL = testenv.MariaDB(t).Database(t)
	default:
		tier.Full(t)
		d.URL = testenv.MySQL(t).Database(t)
	}
	d.open = open
	d.Connect = func() *sql.DB {
		db, err := open(d.URL)
		testutil.Must(t, err)
		t.Cleanup(func() { testutil.Must(t, db.Close()) })
		return db
	}
	var err error
	if d.SQL, d.t = d.Connect(), t; server != "postgres" {
		_, err = migrate.New(d.SQL, dialect, names.WithDefaults(dialect), outbox.MigrationOptions{}).Up(t.Context())
		testutil.Must(t, err)
	}
	d.SQL.SetMaxOpenConns(1)
	d.Database, err = capture.New(d.SQL, dialect, names)
	testutil.Must(t, err)
	d.AsLogin = true // the server's administrator stays
	return d
}

// As returns the database with a new session of a user who has [testenv.Password].
func (d Database) As(user string) Database {
	d.t.Helper()
	db, err := d.open(testenv.As(d.t, d.URL, user))
	testutil.Must(d.t, err)
	d.t.Cleanup(func() { testutil.Must(d.t, db.Close()) })
	d.SQL = db
	d.Database, err = capture.New(db, d.Dialect(), outbox.Names{Prefix: "postrider"})
	testutil.Must(d.t, err)
	return d
}

func openMySQL(url string) (*sql.DB, error) {
	cfg, err := mysqlurl.Parse(url)
	if err != nil {
		return nil, err
	}
	cfg.MultiStatements, cfg.InterpolateParams, cfg.ParseTime = true, true, true
	connector, err := mysqlurl.NewConnector(cfg)
	if err != nil {
		return nil, err
	}
	return sql.OpenDB(connector), nil
}

// Exec runs statements that must succeed.
func (d Database) Exec(statements string, args ...any) {
	d.t.Helper()
	_, err := d.SQL.ExecContext(d.t.Context(), statements, args...)
	testutil.Must(d.t, err)
}

// Install captures exactly these tables, and checks the result.
func (d Database) Install(tables ...config.Capture) {
	d.t.Helper()
	statements, err := d.Installation(d.t.Context(), tables, true)
	testutil.Must(d.t, err)
	testutil.Must(d.t, d.Apply(d.t.Context(), statements))
	if found, err := d.Check(d.t.Context(), tables); err != nil || len(found) > 0 {
		d.t.Fatalf("after the installation: %v, %v", found, err)
	}
}
