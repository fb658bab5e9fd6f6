package orm

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/golang-migrate/migrate/v4"
	_ "github.com/golang-migrate/migrate/v4/database/mysql"
	_ "github.com/golang-migrate/migrate/v4/database/postgres"
	_ "github.com/golang-migrate/migrate/v4/database/sqlite"
	_ "github.com/golang-migrate/migrate/v4/source/file"
	"github.com/pressly/goose/v3"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	mysqlstore "github.com/postrider/postrider/store/mysql"
)

// project is an application with a folder of migrations, each of which creates one table.
type project struct {
	*testing.T
	db              *sql.DB
	dialect         outbox.Dialect
	url, migrateURL string // for the command, and for golang-migrate
	tool, dir       string
	tables          []string
}

func newProject(t *testing.T, tool string, dialect outbox.Dialect) *project {
	p := &project{T: t, tool: tool, dialect: dialect, dir: t.TempDir()}
	var dsn string
	switch dialect {
	case outbox.Postgres:
		dsn, _, _ = strings.Cut(testenv.Postgres(t).Database(t), "?")
		dsn += "?sslmode=disable"
		p.url, p.migrateURL = dsn, dsn
	case outbox.MySQL:
		tier.Full(t)
		p.url = testenv.MariaDB(t).Database(t)
		cfg, err := mysqlstore.ParseURL(p.url)
		testutil.Must(t, err)
		dsn = fmt.Sprintf("%s:%s@tcp(%s)/%s?parseTime=true", cfg.User, cfg.Passwd, cfg.Addr, cfg.DBName)
		p.migrateURL = "mysql://" + dsn
	case outbox.SQLite:
		dsn = filepath.Join(t.TempDir(), "app.db")
		p.url, p.migrateURL = "sqlite:"+dsn, "sqlite://"+dsn
	}
	var err error
	p.db, err = sql.Open(string(dialect), dsn)
	testutil.Must(t, err)
	t.Cleanup(func() { _ = p.db.Close() })
	return p
}

func (p *project) addOwnMigration() {
	files, err := os.ReadDir(p.dir)
	testutil.Must(p, err)
	table := fmt.Sprint("shop", len(p.tables))
	p.tables = append(p.tables, table)
	suffix := map[string]string{"goose": "sql", "golang-migrate": "up.sql"}[p.tool]
	name := fmt.Sprintf("%05d_%s.%s", len(files)+1, table, suffix)
	testutil.Must(p, os.WriteFile(filepath.Join(p.dir, name), []byte("-- +goose Up\nCREATE TABLE "+table+" (n integer);\n"), 0o600))
}

var gooseDialects = map[outbox.Dialect]goose.Dialect{outbox.Postgres: goose.DialectPostgres, outbox.MySQL: goose.DialectMySQL, outbox.SQLite: goose.DialectSQLite3}

func (p *project) up() {
	p.Helper()
	if p.tool == "goose" {
		provider, err := goose.NewProvider(gooseDialects[p.dialect], p.db, os.DirFS(p.dir))
		testutil.Must(p, err)
		_, err = provider.Up(p.Context())
		testutil.Must(p, err)
		return
	}
	m, err := migrate.New("file://"+p.dir, p.migrateURL)
	testutil.Must(p, err)
	defer m.Close()
	testutil.Must(p, m.Up())
}

func (p *project) postrider(args ...string) string {
	p.Helper()
	var log strings.Builder
	cmd := exec.CommandContext(p.Context(), testenv.Command(p.T), args...)
	cmd.Stderr = &log
	out, err := cmd.Output()
	if err != nil {
		p.Fatalf("postrider %v: %v\n%s%s", args, err, out, &log)
	}
	return string(out)
}

func (p *project) writeEvent() {
	p.postrider("write", "--database", p.url, "--topic", "orders", "--payload", `"before the upgrade"`)
}

// expectEverything checks the application's tables, the version of Postrider's, and the event.
func (p *project) expectEverything() {
	p.Helper()
	var rows, version int
	for _, table := range p.tables {
		testutil.Must(p, p.db.QueryRow("SELECT count(*) FROM "+table).Scan(&rows))
	}
	testutil.Must(p, p.db.QueryRow("SELECT max(version) FROM outbox_version").Scan(&version))
	sent := p.postrider("relay", "--once", "--database", p.url, "--broker", "stdout:")
	if version != outbox.SchemaVersion || !strings.Contains(sent, "before the upgrade") {
		p.Errorf("schema version %d, and the relay printed %q", version, sent)
	}
}

func TestMigrations_JoinAProjectsFolderThroughAnUpgrade(t *testing.T) {
	t.Parallel()
	for _, tool := range []string{"goose", "golang-migrate"} {
		for _, dialect := range []outbox.Dialect{outbox.Postgres, outbox.MySQL, outbox.SQLite} {
			t.Run(tool+" on "+string(dialect), func(t *testing.T) {
				t.Parallel()
				p := newProject(t, tool, dialect)
				addPostrider := func() []string {
					return strings.Fields(p.postrider("migrate", "print", "--dialect", string(dialect), "--format", tool, "--dir", p.dir))
				}
				for range 15 {
					p.addOwnMigration()
				}
				p.up()

				files := addPostrider()
				later := files[slices.IndexFunc(files, func(name string) bool { return strings.Contains(name, "_version6") }):]
				for _, name := range later { // as an earlier release leaves the folder
					testutil.Must(t, os.Remove(name))
				}
				p.addOwnMigration()
				p.up()
				p.writeEvent()

				if added, again := addPostrider(), addPostrider(); len(added) != len(later) || len(again) > 0 {
					t.Errorf("the upgrade added %v and then %v, want %d files once", added, again, len(later))
				}
				p.addOwnMigration()
				p.up()
				p.expectEverything()
			})
		}
	}
}

func TestMigrations_EmbeddedFilesKeepTheirOwnVersions(t *testing.T) {
	t.Parallel()
	p := newProject(t, "goose", outbox.Postgres)
	p.addOwnMigration()
	p.up()
	files, err := outbox.Migrations(outbox.Postgres, outbox.Names{}, outbox.MigrationOptions{})
	testutil.Must(t, err)
	provider, err := goose.NewProvider(goose.DialectPostgres, p.db, files, goose.WithTableName("postrider_goose"), goose.WithDisableGlobalRegistry(true))
	testutil.Must(t, err)
	_, err = provider.UpTo(t.Context(), 11) // an earlier release
	testutil.Must(t, err)
	p.writeEvent()
	p.addOwnMigration()
	p.up()
	_, err = provider.Up(t.Context())
	testutil.Must(t, err)
	p.expectEverything()
}
