//go:build unix

// Package capturetest gives tests a database with an outbox named postrider.
package capturetest

import (
	"database/sql"
	"testing"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver pgx

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/sqlmigrate"
	"github.com/postrider/postrider/internal/sql/mysqlurl"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// Database has a single session, which takes several statements at once.
type Database struct {
	*capture.Database
	SQL *sql.DB
	t   testing.TB
}

// Open creates a database on the server "postgres", "mariadb" or "mysql".
func Open(t testing.TB, server string) (d Database) {
	t.Helper()
	var err error
	names, dialect := outbox.Names{Prefix: "postrider"}, outbox.MySQL
	switch server {
	case "postgres":
		dialect = outbox.Postgres
		d.SQL, err = sql.Open("pgx", testenv.Postgres(t).Database(t, testenv.Migrated(names)))
		testutil.Must(t, err)
	case "mariadb":
		d.SQL = migrated(t, testenv.MariaDB(t), names)
	default:
		tier.Full(t)
		d.SQL = migrated(t, testenv.MySQL(t), names)
	}
	t.Cleanup(func() { testutil.Must(t, d.SQL.Close()) })
	d.SQL.SetMaxOpenConns(1)
	d.Database, err = capture.New(d.SQL, dialect, names)
	testutil.Must(t, err)
	d.t = t
	return d
}

func migrated(t testing.TB, server *testenv.MySQLServer, names outbox.Names) *sql.DB {
	cfg, err := mysqlurl.Parse(server.Database(t))
	testutil.Must(t, err)
	cfg.MultiStatements, cfg.InterpolateParams, cfg.ParseTime = true, true, true
	connector, err := mysqlurl.NewConnector(cfg)
	testutil.Must(t, err)
	db := sql.OpenDB(connector)
	_, err = sqlmigrate.New(db, outbox.MySQL, names.WithDefaults(outbox.MySQL), outbox.MigrationOptions{}).Up(t.Context())
	testutil.Must(t, err)
	return db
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
