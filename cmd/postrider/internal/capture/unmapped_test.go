package capture_test

import (
	"database/sql"
	"fmt"
	"maps"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/store/mysql"
	"github.com/postrider/postrider/store/postgres"
)

// drain runs a relay until nothing more can be sent, and returns what the broker has accepted.
func drain(t *testing.T, d capturetest.Database, verdict func(relay.Event) error) []memory.Accepted {
	t.Helper()
	var store relay.Store
	var err error
	if names := (outbox.Names{Prefix: "postrider"}); d.Dialect() == outbox.Postgres {
		store, err = postgres.New(postgres.Config{URL: d.URL, Names: names})
	} else {
		store, err = mysql.New(mysql.Config{URL: d.URL, Names: names})
	}
	testutil.Must(t, err)
	defer func() { testutil.Must(t, store.Close()) }()
	broker := memory.NewBroker(memory.ServerConfig{Verdict: verdict})
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "shop", Store: store}}, Brokers: map[string]relay.Broker{"default": broker}, Routes: []relay.Route{{Format: "raw"}},
		Lease: time.Minute, PublishTimeout: 20 * time.Second,
	})
	testutil.Must(t, err)
	_, err = r.Drain(t.Context())
	testutil.Must(t, err)
	return broker.Log()
}

func sends(t *testing.T, d capturetest.Database, want string) {
	t.Helper()
	var payloads []string
	for _, e := range drain(t, d, nil) {
		payloads = append(payloads, string(e.Payload)+e.Headers["h"])
	}
	if got := strings.Join(payloads, " "); got != want {
		t.Errorf("sent %q, want %q", got, want)
	}
}

// session returns a connection that can keep a transaction open, and a function that runs statements on it.
func session(t *testing.T, d capturetest.Database) (*sql.Conn, func(string)) {
	conn, err := d.Connect().Conn(t.Context())
	testutil.Must(t, err)
	t.Cleanup(func() { testutil.Must(t, conn.Close()) })
	return conn, func(statements string) {
		t.Helper()
		_, err := conn.ExecContext(t.Context(), statements)
		testutil.Must(t, err)
	}
}

// reports checks that the findings mention a text, or that there are none if it is empty.
func reports(t *testing.T, d capturetest.Database, want string, tables ...config.Capture) {
	t.Helper()
	if found, err := d.Misfits(t.Context(), tables); err != nil || (want == "") != (len(found) == 0) || !strings.Contains(fmt.Sprint(found), want) {
		t.Errorf("want %q, got %v, %v", want, found, err)
	}
}

func TestInstallation_SendsDeletedRowsAfterAColumnWasDropped(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		const odd = `it's \ "ë" {into}`
		quoted := `"it's \ ""ë"" {into}"`
		if d.Dialect() == outbox.MySQL {
			quoted = "`" + odd + "`"
		}
		d.Exec("CREATE TABLE events (id int, t text, k text, p text, h text, gone text, " + quoted + " text)")
		d.Install(events("h", "gone", odd))
		d.Exec(`ALTER TABLE events DROP gone;
			INSERT INTO events VALUES (2, 't', 'k', '2', 'ë"', 'x'), (3, 't', 'k', '3', NULL, NULL), (4, 't', 'k', NULL, 'n', ''); DELETE FROM events`)
		sends(t, d, "")
		reports(t, d, `3 rows of table events cannot be sent, because column "gone" was renamed or dropped`, events("h", "gone", odd))
		d.Exec("UPDATE postrider SET held = 'retry', retry_at = queued_at WHERE held IS NOT NULL") // as an operator's retry does
		sends(t, d, "")

		d.Install(events("h", odd))
		if e := captured(t, d, 3); e[0].Headers[odd] != "x" || len(e[1].Headers) != 1 || e[2].Payload != nil || len(e[2].Headers) != 3 {
			t.Errorf("got %+v", e)
		}
		d.Exec("INSERT INTO events VALUES (5, 't', 'k', '5', 'b', '')")
		sends(t, d, `2ë" 3 n 5b`)
	})
}

func TestTrigger_KeepsTheBytesOfAPayloadThatBecameBinary(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		migration, value := "ALTER p TYPE bytea USING NULL", `'\x0aff80'`
		if d.Dialect() == outbox.MySQL {
			migration, value = "MODIFY p blob", "x'0aff80'"
		}
		d.Exec("CREATE TABLE events (id int, t text, k text, p text)")
		d.Install(events())
		d.Exec("ALTER TABLE events " + migration + "; INSERT INTO events VALUES (1, 't', 'k', " + value + "); DELETE FROM events")
		reports(t, d, `column "p" has another type`, events())
		d.Install(events())
		if e := drain(t, d, nil); len(e) != 1 || string(e[0].Payload) != "\x0a\xff\x80" || e[0].ContentType != "application/octet-stream" {
			t.Errorf("got %+v", e)
		}
	})
}

func TestTrigger_NoChangeOfTypeFailsAPreparedInsert(t *testing.T) {
	tier.Full(t)
	onEach(t, func(t *testing.T, d capturetest.Database) {
		const id, at = "'f8e3bb2d-7a54-4de4-906b-701c6959d501'", "'2026-03-01 10:00:02'"
		values := map[string]string{"text": id, "char(3)": "'a'", "json": "'[1]'", "int": "1", "float": "1.5", "date": "'2026-03-01'", "timestamp": at, "bit(1)": "b'1'"}
		migration, prepare := "ALTER TABLE events ALTER c TYPE %s USING NULL", "PREPARE nothing AS INSERT INTO events (n) VALUES (1)"
		others := map[string]string{"bytea": id, "uuid": id, "timestamptz": at, "int[]": "'{1}'", "point": "'(1,2)'"}
		if d.Dialect() == outbox.MySQL {
			migration, prepare = "ALTER TABLE events DROP c, ADD c %s NULL", "PREPARE `nothing` FROM 'INSERT INTO events (n) VALUES (1)'"
			others = map[string]string{"blob": "x'ff'", "datetime": at, "point": "POINT(1, 2)", "enum('a')": "'a'"}
			if strings.HasSuffix(t.Name(), "mariadb") {
				others["uuid"] = id
			}
		}
		maps.Copy(values, others)
		d.Exec("CREATE TABLE events (n int, c text);" + prepare)
		inserts := 0
		for from := range values {
			d.Exec(fmt.Sprintf(migration, from))
			d.Install(config.Capture{Table: "events", ID: "c", Topic: "c", Key: "c", Type: "c", Payload: "c", Headers: []string{"c"}})
			for to, value := range values {
				d.Exec(fmt.Sprintf(migration, to))
				for _, insert := range []string{"EXECUTE nothing", "INSERT INTO events (c) VALUES (" + value + ")"} {
					if _, err := d.SQL.Exec(insert); err != nil {
						t.Fatalf("from %s to %s: %v", from, to, err)
					}
					inserts++
				}
				d.Exec("DELETE FROM events")
			}
			var rows int
			if err := d.SQL.QueryRow("SELECT count(*) FROM postrider").Scan(&rows); err != nil || rows != inserts {
				t.Fatalf("from %s: %d rows in the outbox, want %d: %v", from, rows, inserts, err)
			}
			d.Exec("DELETE FROM postrider")
			inserts = 0
		}
	})
}

func TestInstallation_ReplacesThePlainTrigger(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		const insert = "INSERT INTO events VALUES ('f8e3bb2d-7a54-4de4-906b-701c6959d501', 't', 'k', 'p', '2026-03-01 10:00:02')"
		d.Exec("CREATE TABLE events (id char(36), t text, k text, p text, h timestamp)")
		testutil.Must(t, d.InstallPlain(t.Context(), events("h")))
		reports(t, d, "does not match", events("h"))
		d.Exec(insert + "; ALTER TABLE events RENAME COLUMN h TO at")
		reports(t, d, `no column "h"`, events("h"))
		reports(t, d, "does not match", events("at"))
		d.Exec("ALTER TABLE events RENAME COLUMN at TO h")
		d.Install(events("h"))
		d.Exec(insert)
		all := captured(t, d, 2)
		if all[0].Created = all[1].Created; !reflect.DeepEqual(all[0], all[1]) {
			t.Errorf("the triggers write different events: %+v", all)
		}
	})
}

func TestTrigger_HoldsAKeyAcrossAMigrationThatIsUndone(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE TABLE events (id int, t text, k text, p text, h text) PARTITION BY LIST (t); CREATE TABLE part (h text, p text, k text, t text, id int)")
	d.Exec("ALTER TABLE events ATTACH PARTITION part DEFAULT")
	d.Install(events("h"))
	for _, column := range []string{"h", "k", "t"} {
		d.Exec(fmt.Sprintf(`ALTER TABLE events RENAME %s TO g; INSERT INTO events VALUES (1, 't', 'k', '1', 'a');
			ALTER TABLE events RENAME g TO %[1]s; INSERT INTO events VALUES (2, 't', 'k', '2', 'b'), (3, 't', 'other', '3', 'c')`, column))
		sends(t, d, "3c")
		d.Install(events("h"))
		sends(t, d, "1a 2b")
	}
}

func TestTrigger_ReadsTheTableAsItIsNow(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE DOMAIN a AS timestamptz; CREATE DOMAIN b AS a; CREATE TABLE events (id int, t text, k text, p text, h timestamp, j json)")
	d.Install(events("h"))
	const insert = `INSERT INTO events VALUES (1, 't', 'k', '{"b":1, "a":"\u0000"}', '2026-03-01 10:00:00', '"\u0000"')`
	_, exec := session(t, d)
	exec("SET timezone = 'Asia/Tokyo'; SET datestyle = 'German';" + insert)
	exec("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1")
	d.Exec("ALTER TABLE events ALTER p TYPE json USING p::json, ALTER h TYPE b; ALTER TABLE events RENAME j TO i")
	exec(insert + "; COMMIT; ALTER SCHEMA public RENAME TO shop; SET search_path = shop;" + insert + "; ALTER SCHEMA shop RENAME TO public")
	const payload = `{"b":1, "a":"\u0000"}`
	sends(t, d, payload+"2026-03-01T10:00:00 "+payload+"2026-03-01T01:00:00Z "+payload+"2026-03-01T01:00:00Z")
}

func TestInstallation_FindsTheTriggerInARenamedSchema(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE TABLE events (id int, t text, k text, p text)")
	d.Install(events())
	d.Exec("ALTER SCHEMA public RENAME TO shop")
	var err error
	d.Database, err = capture.New(d.SQL, outbox.Postgres, outbox.Names{Schema: "shop", Prefix: "postrider"})
	testutil.Must(t, err)
	d.Install(events())
	d.Exec("INSERT INTO shop.events VALUES (1, 't', 'k', 'p')")
	captured(t, d, 1)
}

// An open connection must return to the fast path.
func TestTrigger_IsPlannedAgainAfterARetype(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "postgres")
	d.Exec("CREATE TABLE events (id int, t text, k text, p varchar(10))")
	d.Install(events())
	const insert = "INSERT INTO events VALUES (1, 't', 'k', '{}');"
	conn, exec := session(t, d)
	exec(insert + "ALTER TABLE events ALTER p TYPE jsonb USING p::jsonb, ALTER id TYPE bigint;" + insert)
	scans := func() (n int) { // the slow path looks up its trigger
		testutil.Must(t, conn.QueryRowContext(t.Context(), "SELECT seq_scan + idx_scan FROM pg_stat_xact_sys_tables WHERE relname = 'pg_trigger'").Scan(&n))
		return n
	}
	exec("BEGIN")
	before := scans()
	if exec(strings.Repeat(insert, 50)); scans()-before >= 50 {
		t.Error("the inserts take the slow path")
	}
	exec("ALTER TABLE events RENAME TO other")
	before = scans()
	if exec(strings.Repeat(strings.Replace(insert, "events", "other", 1), 50)); scans()-before < 50 {
		t.Error("the count does not show the slow path")
	}
}

func TestTrigger_PassesOnAnErrorOfTheOutbox(t *testing.T) {
	t.Parallel()
	for _, server := range []string{"mariadb", "mysql"} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			d := capturetest.Open(t, server)
			d.Exec("CREATE TABLE events (id int, t text, k text, p text, h text)")
			d.Install(events("h"))
			d.Exec("CREATE TRIGGER refuse BEFORE INSERT ON postrider FOR EACH ROW SIGNAL SQLSTATE '40001' SET MYSQL_ERRNO = 1213, MESSAGE_TEXT = 'deadlock'")
			for _, migration := range []string{"DO 0", "ALTER TABLE events RENAME COLUMN h TO g"} {
				d.Exec(migration)
				if _, err := d.SQL.Exec("INSERT INTO events VALUES (1, 't', 'k', 'p', 'h')"); !strings.Contains(fmt.Sprint(err), "deadlock") {
					t.Errorf("after %s: %v", migration, err)
				}
			}
		})
	}
}

func TestInstallation_LeavesNoDatabaseNameForADump(t *testing.T) {
	t.Parallel()
	d := capturetest.Open(t, "mariadb")
	d.Exec("CREATE TABLE events (id int, t text, k text, p text)")
	d.Install(events())
	schema, err := d.Schema(t.Context())
	testutil.Must(t, err)
	var name, dumped string
	var other any
	testutil.Must(t, d.SQL.QueryRow("SELECT trigger_name FROM information_schema.triggers WHERE trigger_schema = ?", schema).Scan(&name))
	testutil.Must(t, d.SQL.QueryRow("SHOW CREATE TRIGGER "+name).Scan(&other, &other, &dumped, &other, &other, &other, &other))
	if strings.Contains(dumped, schema) {
		t.Errorf("the dump would have %s", dumped)
	}
}

// In MySQL, an installation that is cut off can leave the old trigger beside the new one.
func TestMisfits_ReportsASecondTrigger(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		d.Exec("CREATE TABLE events" + eventColumns)
		d.Install(events())
		testutil.Must(t, d.InstallPlain(t.Context(), events()))
		reports(t, d, "each row is sent more than once", events())
		d.Install(events())
		reports(t, d, "", events())
	})
}

func TestInstallation_SendsTheUnmappedRowsOfARenamedTable(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		d.Exec("CREATE TABLE events (id int, t text, k text, p text, h text)")
		d.Install(events("h"))
		d.Exec("ALTER TABLE events DROP h; ALTER TABLE events RENAME TO renamed; INSERT INTO renamed VALUES (1, 't', 'k', 'p'); DELETE FROM renamed")
		entry := events()
		entry.Table = "renamed"
		d.Install(entry)
		captured(t, d, 1)
	})
}
