package relaytest

import (
	"fmt"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
)

// countedRelay reaches its database through a proxy that counts its connections.
type countedRelay struct {
	clitest.Running
	proxy      *testenv.FaultProxy
	admin, out string
}

func startCounted(t *testing.T, config, database string) countedRelay {
	u, err := url.Parse(database)
	if err != nil {
		t.Fatal(err)
	}
	r := countedRelay{proxy: testenv.Proxy(t, u.Host), out: filepath.Join(t.TempDir(), "out")}
	r.Running = clitest.StartRelay(t, []string{
		"POSTRIDER_CONFIG=" + config, "POSTRIDER_DATABASE=" + r.proxy.URL(t, database), "POSTRIDER_BROKER=file:" + r.out,
		"POSTRIDER_RELAY__LEASE=10s", "POSTRIDER_RELAY__ACTIVE=1",
	})
	r.admin = clitest.AdminAddress(t, r.Running)
	r.WaitFor(t, "database opened")
	return r
}

// settlesAt waits until the relay holds n connections through most of two seconds, in which
// its metrics are scraped. A switchover check adds one for a moment.
func (r countedRelay) settlesAt(t *testing.T, n int) {
	t.Helper()
	var counts []int
	clitest.Eventually(t, func() bool {
		if len(counts)%20 == 0 {
			clitest.Get(t, "http://"+r.admin+"/metrics")
		}
		time.Sleep(20 * time.Millisecond)
		if counts = append(counts, r.proxy.Conns()); len(counts) < 100 {
			return false
		}
		last := slices.Sorted(slices.Values(counts[len(counts)-100:]))
		return last[10] == n && last[90] == n
	}, func() string {
		return fmt.Sprintf("connections %v, want %d\n%s", counts[max(len(counts)-100, 0):], n, r.Errors)
	})
}

func TestConnections_OfAnActiveRelayAndAStandbyWhileIdle(t *testing.T) {
	t.Parallel()
	const (
		adopted = `, table: theirs, columns: {id: id, topic: =t, payload: body, sent: {column: sent_at}}`
		theirs  = `CREATE TABLE theirs (id serial PRIMARY KEY, body text, sent_at timestamp NULL)`
		rows    = `WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500) SELECT `
		load    = `INSERT INTO outbox (topic) ` + rows + `'t' FROM n`
		loadOld = `INSERT INTO theirs (body) ` + rows + `'{}' FROM n`
	)
	logical := func(t *testing.T) clitest.Database {
		pg := testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{"wal_level": "logical"}})
		return clitest.Database{URL: pg.Database(t), PG: pg}
	}
	logged := func(t *testing.T) clitest.Database {
		my := testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--log-bin", "--binlog-format=ROW"}})
		return clitest.Database{URL: my.Database(t), MySQL: my}
	}
	mongo := func(t *testing.T) clitest.Database {
		u, _ := url.Parse(testenv.MongoDB(t).Database(t))
		query := u.Query()
		query.Set("directConnection", "true")
		u.RawQuery = query.Encode()
		return clitest.Database{URL: u.String()}
	}
	for name, c := range map[string]struct {
		database               func(*testing.T) clitest.Database
		settings, before, load string
		active, standby        int
		inCI                   bool
	}{
		"postgres":             {clitest.NewPG, "", "", load, 2, 1, true},
		"postgres at 4":        {clitest.NewPG, ", max_connections: 4", "", load, 2, 1, false},
		"postgres adopted":     {clitest.NewPG, adopted, theirs, loadOld, 2, 1, false},
		"postgres schemas":     {clitest.NewPG, `, schema: "tenant_*"`, "CREATE SCHEMA tenant_a; CREATE SCHEMA tenant_b", "SET search_path = tenant_a; " + load, 2, 1, false},
		"postgres tail":        {logical, ", read: tail", "", load, 2, 1, false},
		"mariadb":              {clitest.NewMariaDB, "", "", load, 2, 1, true}, // for a minute after an event
		"mariadb doorbell off": {clitest.NewMariaDB, ", doorbell: off", "", load, 1, 1, false},
		"mariadb adopted at 7": {clitest.NewMariaDB, adopted + ", max_connections: 7", theirs, loadOld, 2, 1, false},
		"mariadb tail":         {logged, ", read: tail", "", load, 2, 1, false},
		"mongodb at 4":         {mongo, ", max_connections: 4", "", "", 3, 2, false}, // one monitors the server
		"mongodb":              {mongo, "", "", "", 3, 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			if !c.inCI {
				tier.Full(t)
			}
			t.Parallel()
			d := c.database(t)
			config := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{name: shop"+c.settings+"}]")
			env := append(d.Env(), "POSTRIDER_CONFIG="+config)
			if c.before != "" {
				d.Exec(t, c.before)
			}
			clitest.Must(t, env, "migrate", "up")
			deliver := func(r countedRelay) {
				events := 500
				if c.load != "" {
					d.Exec(t, c.load)
				} else {
					events = 20
					for range events {
						clitest.Must(t, env, "write", "--topic", "t", "--payload", "{}")
					}
				}
				clitest.Eventually(t, func() bool { return strings.Count(clitest.ReadFile(t, r.out), "\n") >= events }, r.Errors.String)
			}

			first := startCounted(t, config, d.URL)
			first.WaitFor(t, "lanes gained")
			second := startCounted(t, config, d.URL)
			deliver(first)
			first.settlesAt(t, c.active)
			second.settlesAt(t, c.standby)
			first.MustStop(t)
			second.WaitFor(t, "lanes gained")
			deliver(second)
			if !c.inCI {
				second.settlesAt(t, c.active)
			}
		})
	}
}

func TestConnections_ALimitThatCannotWorkIsRefused(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string]string{
		`url: "postgres://db/shop", max_connections: 3`:                               "3 is too low",
		`url: "mysql://app@db/shop", max_connections: 2`:                              "need 4 connections",
		`url: "mongodb://db/shop", max_connections: 1`:                                "need 4 connections",
		`url: "postgres://db/shop", max_connections: 6, table: ev, columns: debezium`: "need 7 connections",
		`url: "sqlite:app.db", max_connections: 4`:                                    "SQLite has no server",
	} {
		config := clitest.PutFile(t, t.TempDir(), "postrider.yaml", "databases: [{"+settings+"}]\nbrokers: [{url: 'stdout:'}]")
		clitest.Complains(t, nil, clitest.ExitMistake, []string{"max_connections", want}, "config", "print", "--config", config)
	}
}

func TestDoctor_AddsUpTheConnectionsOfAServer(t *testing.T) {
	t.Parallel()
	mariaDB := func(options ...string) func(*testing.T) func() clitest.Database {
		return func(t *testing.T) func() clitest.Database {
			tier.Full(t)
			my := testenv.StartMariaDB(t, testenv.MySQLConfig{Options: append(options, "--max-connections=36")})
			return func() clitest.Database { return clitest.Database{URL: my.Database(t), MySQL: my} }
		}
	}
	for name, newDatabase := range map[string]func(*testing.T) func() clitest.Database{
		"postgres": func(t *testing.T) func() clitest.Database {
			pg := testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{"max_connections": "36"}})
			return func() clitest.Database { return clitest.Database{URL: pg.Database(t), PG: pg} }
		},
		"mariadb":               mariaDB(),
		"mariadb without GTIDs": mariaDB("--skip-log-bin"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			next := newDatabase(t)
			a, b := next().Migrated(t), next().Migrated(t)
			doctor := func(limit int) string {
				text := fmt.Sprintf("databases: [{name: a, url: %q, max_connections: %d}, {name: b, url: %q, max_connections: %[2]d}]", a.URL, limit, b.URL)
				return clitest.Program(t, nil, "doctor", "--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml", text)).Shown()
			}
			peak := map[string]string{"postgres": "20", "mariadb": "24", "mariadb without GTIDs": "20"}[name]
			clitest.Contains(t, doctor(0), "action (connections): under load, 2 relays could take "+peak+" of this server's 36 connections for 2 databases")
			if out := doctor(4); strings.Contains(out, "(connections)") || !strings.Contains(out, ", connections") {
				t.Error(out)
			}
			b.Exec(t, `INSERT INTO outbox_relay (instance, epoch, beat, host, version) VALUES ('x', 1, 0, '', ''), ('y', 1, 0, '', ''), ('z', 1, 0, '', '')`)
			clitest.Contains(t, doctor(4), "3 relays could take 20")
		})
	}
}
