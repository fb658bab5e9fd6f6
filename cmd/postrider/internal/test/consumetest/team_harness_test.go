package consumetest

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// administrator is what a team's superuser does for the schema "shop".
type administrator struct {
	clitest.Database
	// create makes a login without privileges, and returns its name and its URL.
	create func() (name, url string)
	// makeOwner lets a login create and change everything in the schema.
	makeOwner func(login string)
	// drop removes a login and ends its sessions.
	drop func(login string)
	// asked is the condition of a resolve query.
	asked string
}

func postgresAdministrator(t *testing.T) administrator {
	d := clitest.NewPG(t)
	owner := d.PG.Role(t, "NOLOGIN")
	d.Exec(t, "DROP SCHEMA public; CREATE SCHEMA shop AUTHORIZATION "+owner)
	return administrator{
		Database: d, asked: "= ANY($1)",
		create: func() (string, string) {
			login := d.PG.Role(t, "")
			return login, testenv.As(t, d.URL, login)
		},
		makeOwner: func(login string) {
			d.Exec(t, fmt.Sprintf("GRANT %s TO %s; ALTER ROLE %[2]s SET role = %[1]s", owner, login))
		},
		drop: func(login string) {
			d.Exec(t, fmt.Sprintf("ALTER ROLE %s NOLOGIN; DROP OWNED BY %[1]s", login))
			d.Exec(t, fmt.Sprintf("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '%s'; DROP ROLE %[1]s", login))
		},
	}
}

func mysqlAdministrator(t *testing.T, my *testenv.MySQLServer) administrator {
	my.Exec(t, "CREATE DATABASE shop; SET GLOBAL log_bin_trust_function_creators = 1")
	d := clitest.Database{URL: my.URL("", "shop"), MySQL: my}
	return administrator{
		Database: d, asked: "IN (SELECT id FROM JSON_TABLE(?, '$[*]' COLUMNS (id BIGINT PATH '$')) asked)",
		create: func() (string, string) {
			login := my.User(t)
			return login, my.URL(login, "shop")
		},
		makeOwner: func(login string) { my.Exec(t, "GRANT ALL ON shop.* TO "+login+" WITH GRANT OPTION") },
		drop: func(login string) {
			my.Exec(t, "DROP USER "+login)
			db := d.Connect(t)
			for _, id := range d.Texts(t, "SELECT id FROM information_schema.processlist WHERE user = '"+login+"'") {
				_, _ = db.ExecContext(t.Context(), "KILL "+id) // the session may have ended
			}
		},
	}
}

// team has one login for each duty. All share a configuration, and each has its URL in a file.
type team struct {
	t      *testing.T
	admin  administrator
	dir    string
	logins map[string]string // by duty
}

func (m *team) env(duty string) []string {
	return []string{"POSTRIDER_CONFIG=" + filepath.Join(m.dir, "postrider.yaml"), "URL_FILE=" + filepath.Join(m.dir, duty)}
}

// run requires a command to succeed, and returns everything that it printed.
func (m *team) run(duty, command string) string {
	m.t.Helper()
	r := clitest.Program(m.t, m.env(duty), strings.Fields(command)...)
	if r.Code != clitest.ExitFine {
		m.t.Errorf("%s as the %s: exit %d\n%s", command, duty, r.Code, r.Shown())
	}
	return r.Shown()
}

// await repeats a command until it succeeds and prints the text.
func (m *team) await(duty, command, text string) {
	m.t.Helper()
	var r clitest.Result
	clitest.Eventually(m.t, func() bool {
		r = clitest.Program(m.t, m.env(duty), strings.Fields(command)...)
		return r.Code == clitest.ExitFine && strings.Contains(r.Shown(), text)
	}, func() string { return fmt.Sprintf("%s: exit %d, want 0 and %q\n%s", command, r.Code, text, r.Shown()) })
}

func (m *team) database(duty string) clitest.Database {
	d := m.admin.Database
	d.URL = clitest.ReadFile(m.t, filepath.Join(m.dir, duty))
	return d
}

// appoint gives a duty to a new login. On Postrider's tables, it gets only what "grants" prints.
func (m *team) appoint(duty string) {
	login, url := m.admin.create()
	grant := func(onOwnTables string, flags ...string) {
		printed := clitest.Must(m.t, m.env("owner"), append([]string{"grants"}, flags...)...)
		m.database("owner").Exec(m.t, printed+strings.ReplaceAll(onOwnTables, "LOGIN", login))
	}
	switch duty {
	case "owner":
		m.admin.makeOwner(login)
	case "application":
		grant("GRANT INSERT ON shop.orders TO LOGIN;\nGRANT INSERT ON shop.changes TO LOGIN", "--writer", login)
	case "relay":
		grant("GRANT SELECT ON shop.orders TO LOGIN", "--relay", login) // for resolve
	case "operator":
		grant("", "--relay", login)
	case "consumer":
		grant("", "--relay", login, "--consumer", "billing")
	case "monitor":
		grant("", "--monitor", login)
	}
	m.logins[duty] = login
	testutil.Must(m.t, os.Rename(clitest.PutFile(m.t, m.dir, "next", url), filepath.Join(m.dir, duty)))
}

// shopKeys is the number of keys. Order n has the key n % shopKeys.
const shopKeys = 4

// placeOrders numbers orders on from placed until stop is called. Each has one written and one
// captured event. Any failure fails the test, except the deadlock that MySQL's DDL can cause.
func placeOrders(t *testing.T, d clitest.Database, placed *atomic.Int64) (stop func()) {
	db, key := d.Connect(t), "key"
	if d.MySQL != nil {
		key = "`key`"
	}
	ctx, cancel := context.WithCancel(t.Context())
	var writing sync.WaitGroup
	writing.Go(func() {
		for pace := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-pace {
			n := placed.Load() + 1
			err := commitAll(context.WithoutCancel(ctx), db,
				fmt.Sprintf("INSERT INTO shop.orders VALUES (%d, 'resolved %[1]d')", n),
				fmt.Sprintf("INSERT INTO shop.changes VALUES (%d, '%d', 'captured %[1]d')", n, n%shopKeys),
				fmt.Sprintf("INSERT INTO shop.outbox (topic, %s, subject_version, payload) VALUES ('orders', '%d', %d, 'written %[3]d')", key, n%shopKeys, n))
			if err == nil {
				placed.Store(n)
			} else if d.MySQL == nil || !strings.Contains(err.Error(), "Deadlock found") {
				t.Errorf("order %d: %v", n, err)
				return
			}
		}
	})
	stop = func() { cancel(); writing.Wait(); _ = db.Close() }
	t.Cleanup(stop)
	return stop
}

func commitAll(ctx context.Context, db *sql.DB, statements ...string) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback()
	for _, statement := range statements {
		if _, err := tx.ExecContext(ctx, statement); err != nil {
			return err
		}
	}
	return tx.Commit()
}
