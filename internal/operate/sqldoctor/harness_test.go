//go:build unix

package sqldoctor_test

import (
	"database/sql"
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	driver "github.com/go-sql-driver/mysql"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate/doctor"
	"github.com/postrider/postrider/internal/operate/sqldoctor"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
	"github.com/postrider/postrider/store/sqlite"
)

func TestMain(m *testing.M) {
	testenv.OwnServers() // doctor looks at a whole server
	m.Run()
}

// canary is in the statements of other sessions, and must be in no checkup.
const canary = "canary_of_a_payload"

// patient is a migrated outbox, examined under a role with the grants of a relay.
type patient struct {
	doctor.Database
	sqldoctor.Server
	t         *testing.T
	owner     *sql.DB
	role, url string
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newPatient(t *testing.T, d outbox.Dialect, owner *sql.DB, grants []string) *patient {
	t.Helper()
	t.Cleanup(func() { owner.Close() })
	p := &patient{Database: doctor.Database{MaxAge: time.Hour}, Server: sqldoctor.Server{Dialect: d, History: true}, t: t, owner: owner}
	p.Checker = &p.Server
	var script strings.Builder
	if err := outbox.Print(&script, outbox.FormatSQL, d, outbox.Names{}, outbox.MigrationOptions{Doorbell: outbox.DoorbellOn}); err != nil {
		t.Fatal(err)
	}
	p.exec(script.String())
	p.exec(grants...)
	return p
}

func (p *patient) use(db *sql.DB, store storeapi.Store) {
	p.DB, p.Store = db, store
	p.t.Cleanup(func() { db.Close(); store.Close() })
}

func onPostgres(t *testing.T, pg *testenv.PG) *patient {
	t.Helper()
	url, role := pg.Database(t), pg.Role(t, "")
	p := newPatient(t, outbox.Postgres, must(sql.Open("pgx", url)), postgres.Grants(outbox.Names{}, postgres.Roles{Relay: role}))
	p.role, p.url = role, testenv.As(t, url, role)
	p.usePostgres(p.url)
	return p
}

func (p *patient) usePostgres(url string) {
	p.use(must(sql.Open("pgx", url+"&default_query_exec_mode=exec")), must(postgres.New(postgres.Config{URL: url})))
}

func onMySQL(t *testing.T, server *testenv.MySQLServer) *patient {
	t.Helper()
	open := func(url string) *sql.DB {
		cfg := must(mysql.ParseURL(url))
		cfg.MultiStatements = true
		return sql.OpenDB(must(driver.NewConnector(cfg)))
	}
	url, user := server.Database(t), server.User(t)
	p := newPatient(t, outbox.MySQL, open(url), mysql.Grants(outbox.Names{}, mysql.Roles{Relay: user}))
	p.role, p.url = user, testenv.As(t, url, user)
	p.use(open(p.url), must(mysql.New(mysql.Config{URL: p.url})))
	return p
}

func onSQLite(t *testing.T) *patient {
	t.Helper()
	file := filepath.Join(t.TempDir(), "app.db")
	p := newPatient(t, outbox.SQLite, must(sql.Open("sqlite", file+"?_pragma=journal_mode(WAL)")), nil)
	p.url = file
	p.use(p.owner, must(sqlite.New(sqlite.Config{URL: file})))
	return p
}

func (p *patient) exec(statements ...string) {
	p.t.Helper()
	for _, s := range statements {
		if _, err := p.owner.ExecContext(p.t.Context(), s); err != nil {
			p.t.Fatalf("%.200s: %v", s, err)
		}
	}
}

// begin leaves a transaction open after a statement, and returns its session's pid.
func (p *patient) begin(statement string) (tx *sql.Tx, pid int64) {
	p.t.Helper()
	tx = must(p.owner.BeginTx(p.t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead}))
	p.t.Cleanup(func() { tx.Rollback() })
	query := map[outbox.Dialect]string{outbox.Postgres: "SELECT pg_backend_pid()", outbox.MySQL: "SELECT CONNECTION_ID()"}
	if err := tx.QueryRow(query[p.Dialect]).Scan(&pid); err != nil {
		p.t.Fatal(err)
	}
	must(tx.Exec(statement))
	return tx, pid
}

// until examines until a checkup is as wanted: what servers say of themselves lags.
func (p *patient) until(what string, wanted func(doctor.Checkup) bool) {
	p.t.Helper()
	for end := time.Now().Add(3 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		c := doctor.Examine(p.t.Context(), p.Database)
		text := string(must(json.MarshalIndent(c, "", " ")))
		switch {
		case strings.Contains(text, canary), strings.Contains(text, `"hint": ""`):
			p.t.Fatalf("a payload, or no hint: %s", text)
		case wanted(c):
			return
		case time.Now().After(end):
			p.t.Fatalf("want %s: %s", what, text)
		}
	}
}

// finds returns the finding that has all texts in its problem and hint.
func (p *patient) finds(check string, s doctor.Severity, texts ...string) (found doctor.Finding) {
	p.t.Helper()
	p.until(check+": "+strings.Join(texts, ", "), func(c doctor.Checkup) bool {
		return slices.ContainsFunc(c.Findings, func(f doctor.Finding) bool {
			found = f
			lacks := func(text string) bool { return !strings.Contains(f.Problem+" "+f.Hint, text) }
			return f.Check == check && f.Severity == s && !slices.ContainsFunc(texts, lacks)
		})
	})
	return found
}

// passes wants the checks to run and to find nothing.
func (p *patient) passes(checks ...string) {
	p.t.Helper()
	p.until("nothing of "+strings.Join(checks, ", "), func(c doctor.Checkup) bool {
		return !slices.ContainsFunc(checks, func(check string) bool {
			return !slices.Contains(c.Checked, check) || slices.ContainsFunc(c.Findings, func(f doctor.Finding) bool { return f.Check == check })
		})
	})
}

// cure runs the statement that a finding's hint ends in, from its first word on.
func (p *patient) cure(f doctor.Finding, first string) {
	p.t.Helper()
	_, rest, _ := strings.Cut(f.Hint, first)
	p.exec(first + rest)
	p.passes(f.Check)
}

// backlogAndDisk is the same on every kind of database.
func (p *patient) backlogAndDisk(analyze ...string) {
	p.t.Helper()
	p.until("no check of the disk without a budget", func(c doctor.Checkup) bool { return !slices.Contains(c.Checked, "disk") })
	p.DiskBudget = 1 << 20
	p.passes("backlog", "disk")
	key, large := "key", "zeroblob(4000000)"
	switch p.Dialect {
	case outbox.Postgres:
		p.exec("ALTER TABLE outbox ALTER payload SET STORAGE EXTERNAL") // not compressed
		large = "repeat('x', 4000000)::bytea"
	case outbox.MySQL:
		key, large = "`key`", "REPEAT('x', 4000000)"
	}
	p.exec("INSERT INTO outbox (topic, " + key + ", payload, held) VALUES ('t', '" + canary + "', " + large + ", 'blocked')")
	p.exec(analyze...)
	p.finds("disk", doctor.Action, "over the disk budget of 1.0 MiB")
	p.finds("backlog", doctor.Action, "wait for an operator: 1")
	p.MaxAge = 0
	p.finds("backlog", doctor.Action, "oldest pending event")
}
