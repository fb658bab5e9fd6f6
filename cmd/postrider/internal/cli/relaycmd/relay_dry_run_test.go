package relaycmd

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// everyRow returns the content of all tables of the database.
func everyRow(t *testing.T, d clitest.Database) string {
	t.Helper()
	db := d.Connect(t)
	defer db.Close()
	read := func(query string) (all []string) {
		rows, err := db.QueryContext(t.Context(), query)
		if err != nil {
			t.Fatalf("%s: %v", query, err)
		}
		defer rows.Close()
		columns, _ := rows.Columns()
		for rows.Next() {
			values, into := make([]any, len(columns)), make([]any, len(columns))
			for i := range values {
				into[i] = &values[i]
			}
			if err := rows.Scan(into...); err != nil {
				t.Fatal(err)
			}
			all = append(all, strings.Trim(fmt.Sprintf("%s", values), "[]"))
		}
		if err := rows.Err(); err != nil {
			t.Fatal(err)
		}
		return slices.Sorted(slices.Values(all))
	}
	tables, columns := `SELECT name FROM sqlite_master WHERE type = 'table'`, "*"
	switch {
	case d.PG != nil: // xmin shows a row that was written again with the same values
		tables, columns = `SELECT schemaname || '.' || tablename FROM pg_tables WHERE schemaname NOT IN ('pg_catalog', 'information_schema')`, "xmin::text, *"
	case d.MySQL != nil:
		tables = `SELECT table_name FROM information_schema.tables WHERE table_schema = database() AND table_type = 'BASE TABLE'`
	}
	var all []string
	for _, table := range read(tables) {
		all = append(append(all, table), read("SELECT "+columns+" FROM "+table)...)
	}
	return strings.Join(all, "\n")
}

// dryRunOf runs "relay --dry-run --json" on a single database.
func dryRunOf(t *testing.T, env []string, code int, args ...string) dryRunResult {
	t.Helper()
	r := clitest.Program(t, env, append([]string{"relay", "--dry-run", "--json"}, args...)...)
	var out struct{ Databases []dryRunResult }
	if err := json.Unmarshal([]byte(r.Out), &out); err != nil || r.Code != code || len(out.Databases) != 1 {
		t.Fatalf("exit %d, %v\n%s", r.Code, err, r.Shown())
	}
	return out.Databases[0]
}

func TestDryRun_ChangesNothingAndShowsWhatIsThenSent(t *testing.T) {
	t.Parallel()
	const theirs = `databases: [{name: shop, table: theirs, columns: {id: id, topic: topic, key: subject, payload: body, headers: [tenant], accept_disorder: true, %s}}]`
	for name, yaml := range map[string]string{
		"own":     "",
		"marked":  fmt.Sprintf(theirs, "sent: {column: sent, as: flag}"),
		"status":  fmt.Sprintf(theirs, "status: {column: state, pending: [NEW], sent: DONE}"),
		"cursor":  fmt.Sprintf(theirs, "sent: {as: cursor}, start: beginning, accept_skips: true"),
		"deleted": fmt.Sprintf(theirs, "created_at: made, sent: {as: delete}"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
				if name != "own" && !d.IsFile() {
					tier.Full(t)
				}
				out := filepath.Join(t.TempDir(), "out")
				env := append(clitest.SchemasEnv(t, d.URL, yaml+"\nroutes: [{destination: 'to.{topic}'}]"), "POSTRIDER_BROKER=file:"+out)
				d.CreateFile(t)
				d.Exec(t, `CREATE TABLE theirs (id bigint PRIMARY KEY, topic text, subject text, body text, tenant text, sent boolean, state text, made timestamp NULL)`)
				clitest.Must(t, env, "migrate", "up")
				for n := 1; n <= 3; n++ {
					d.Exec(t, fmt.Sprintf(`INSERT INTO theirs VALUES (%d, 'orders', 'k', '{"n":%[1]d}', 't1', false, 'NEW', '2020-01-01 00:00:00')`, n))
					if yaml == "" {
						clitest.Must(t, env, "write", "--topic", "orders", "--key", "k", "--payload", fmt.Sprintf(`{"n":%d}`, n), "--header", "tenant=t1")
					}
				}

				before := everyRow(t, d)
				clitest.Contains(t, clitest.Must(t, env, "relay", "--dry-run", "--limit", "2"),
					"destination   to.orders", "key           "+naming.HashKey("k"), "tenant: ***", "7 bytes", "listed 2, would send 2", "pending 3,")
				shown := dryRunOf(t, env, clitest.ExitFine, "--payload", "--plain-keys").Messages
				if after := everyRow(t, d); after != before {
					t.Errorf("the tables changed from\n%s\nto\n%s", before, after)
				}
				if _, err := os.Stat(out); !os.IsNotExist(err) {
					t.Errorf("the broker's file: %v", err)
				}

				clitest.Must(t, env, "relay", "--once")
				sent := clitest.ReadLines(t, out)
				if len(sent) != 3 || len(shown) != 3 || everyRow(t, d) == before {
					t.Fatalf("%d messages shown and %d sent, or a real run is not seen in the tables", len(shown), len(sent))
				}
				for i, line := range sent {
					m := shown[i]
					if m.Identity != line.Identity || m.Destination != line.Destination || m.Key != line.Key ||
						!maps.Equal(m.Headers, line.Headers) || string(m.Payload) != string(line.Body()) {
						t.Errorf("shown %+v\nsent  %+v", m, line)
					}
				}
			})
		})
	}
}

// The start takes effect when the first relay runs, and a dry run is no relay.
func TestDryRun_DoesNotFixTheStartOfACursor(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		const yaml = `databases: [{name: shop, table: theirs, columns: {id: id, topic: topic, payload: body, sent: {as: cursor}, accept_skips: true, start: %s}}]`
		d.CreateFile(t)
		d.Exec(t, `CREATE TABLE theirs (id bigint PRIMARY KEY, topic text, body text)`)
		d.Exec(t, `INSERT INTO theirs VALUES (1, 'orders', '{}'), (2, 'orders', '{}'), (3, 'orders', '{}')`)
		clitest.Must(t, clitest.SchemasEnv(t, d.URL, fmt.Sprintf(yaml, "now")), "migrate", "up")
		before := everyRow(t, d)
		for start, want := range map[string]int{"now": 0, "{after: 2}": 1, "beginning": 3} {
			if got := dryRunOf(t, clitest.SchemasEnv(t, d.URL, fmt.Sprintf(yaml, start)), clitest.ExitFine).Messages; len(got) != want {
				t.Errorf("start %s: listed %+v, want %d events", start, got, want)
			}
		}
		if after := everyRow(t, d); after != before {
			t.Errorf("the tables changed from\n%s\nto\n%s", before, after)
		}
	})
}

func TestDryRun_ConnectsToNoBrokerAndNeedsNone(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	clitest.Must(t, d.Env(), clitest.SecretEvent("orders", clitest.Whisper, 1)...)
	clitest.Contains(t, clitest.Program(t, d.Env(), "relay", "--dry-run").Shown(), "destination   orders", "no broker is configured", "would send 1")

	listener := clitest.Listen(t)
	for _, url := range []string{
		"nats://HOST", "amqp://HOST", "redis://HOST", "mqtt://HOST", "kafka://HOST", "http://HOST/in?allow_private=true", "sql+postgres://HOST/d?apply=credit",
	} {
		clitest.Contains(t, clitest.Must(t, d.Env(), "relay", "--dry-run", "--broker", strings.Replace(url, "HOST", listener.Addr().String(), 1)), "would send 1")
	}
	// Connections are accepted in order, so the first one must be the test's own.
	own, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	first, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()
	if first.RemoteAddr().String() != own.LocalAddr().String() {
		t.Error("a dry run connected to the broker")
	}
}

// program fails the test if a secret is printed.
func TestDryRun_NamesRefusalsAndShowsNoSecret(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	env := clitest.SchemasEnv(t, d.URL, fmt.Sprintf(`routes:
  - {topic: keyed, destination: "keyed.{key}.{header.auth}", headers: {x-token: %s}}
  - {topic: broken, destination: "{header.none}"}
  - {topic: made, resolve: "SELECT id, 'twelve bytes' FROM outbox WHERE id IN (SELECT value FROM json_each(?))"}`, clitest.Whisper))
	env = append(env, "POSTRIDER_BROKER=nats://app:"+clitest.Canary+"@"+clitest.ClosedPort(t))
	clitest.Must(t, env, "migrate", "up")
	for _, topic := range []string{"keyed", "broken", "made", "lost"} {
		clitest.Must(t, env, clitest.SecretEvent(topic, clitest.Whisper+" key", 1)...)
	}
	clitest.Contains(t, clitest.Program(t, env, "relay", "--dry-run").Shown(), "keyed."+naming.HashKey(clitest.Whisper+" key")+".***", "x-token: ***", "size          12 bytes",
		`refused: header "none": header missing`, "no_route: no route takes", "2 of the listed events would be refused or have no route")
	if r := dryRunOf(t, env, clitest.ExitFailed); r.Count(relay.OutcomeSend) != 2 {
		t.Errorf("listed %+v", r.Messages)
	}
}

func TestDryRun_APatternOfSchemas(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	env := clitest.SchemasEnv(t, d.URL, `databases: [{name: shop, schema: "tenant_*"}]`+"\n"+`routes: [{destination: "{schema}.{topic}"}]`)
	d.Exec(t, `CREATE SCHEMA tenant_a; CREATE SCHEMA tenant_b`)
	clitest.Must(t, env, "migrate", "up")
	for _, schema := range []string{"tenant_a", "tenant_a", "tenant_b"} {
		clitest.Must(t, env, "write", "--only", "shop/"+schema, "--topic", "orders", "--payload", "{}")
	}
	before := everyRow(t, d)
	clitest.Contains(t, clitest.Must(t, env, "relay", "--dry-run"), "tenant_a.orders", "tenant_b.orders", "would send 3")
	if after := everyRow(t, d); after != before {
		t.Errorf("the tables changed from\n%s\nto\n%s", before, after)
	}
}

func TestDryRun_BadInput(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	env := append(d.Env(), "POSTRIDER_BROKER=stdout:")
	for args, want := range map[string]string{
		"--once --limit 5":       "--limit: only valid with --dry-run",
		"--once --json":          "--json: only valid with --dry-run",
		"--dry-run --limit 0":    "--limit: must be from 1 to 5000",
		"--dry-run --limit 5001": "--limit: must be from 1 to 5000",
	} {
		clitest.Contains(t, clitest.Exits(t, clitest.ExitMistake, env, strings.Fields("relay "+args)...).Errors, want)
	}
	clitest.Contains(t, dryRunOf(t, env, clitest.ExitFailed).Hint, "migrate up")
	if _, err := os.Stat(d.File()); !os.IsNotExist(err) {
		t.Errorf("the database's file: %v", err)
	}
}
