package capture_test

import (
	"fmt"
	"os"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/bench/sqlbench"
	"github.com/postrider/postrider/cmd/postrider/internal/capture"
	"github.com/postrider/postrider/cmd/postrider/internal/capture/capturetest"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

var servers = []string{"postgres", "mariadb", "mysql"}

func onEach(t *testing.T, test func(*testing.T, capturetest.Database)) {
	t.Parallel()
	for _, server := range servers {
		t.Run(server, func(t *testing.T) {
			if server == "mysql" { // MariaDB has the same dialect
				tier.Full(t)
			}
			t.Parallel()
			test(t, capturetest.Open(t, server))
		})
	}
}

func events(headers ...string) config.Capture {
	return config.Capture{Table: "events", ID: "id", Topic: "t", Key: "k", Type: "t", Payload: "p", Headers: headers}
}

func captured(t *testing.T, d capturetest.Database, want int) []relay.Event {
	t.Helper()
	all, err := d.Newest(t.Context(), 100)
	if err != nil || len(all) != want {
		t.Fatalf("%d events, want %d: %v", len(all), want, err)
	}
	return all
}

func TestTrigger_NoValueFailsTheInsert(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		const id = "F8E3BB2D-7A54-4DE4-906B-701C6959D501"
		table, session := `text, j json, at timestamptz, day date, "it's \ $postrider$" int`, `SET timezone = 'Asia/Tokyo'; SET datestyle = 'German'`
		odd := `('x', 'x', 'x', 'x', '"\u0000"', 'infinity', '0044-03-15 BC', 1)`
		if d.Dialect() == outbox.MySQL {
			d.Exec("ALTER DATABASE CHARACTER SET utf8mb4")
			table, session = "longtext, j json, at timestamp(3) NULL, day date, `it's \\ $postrider$` int", "SET time_zone = '+09:00', sql_mode = ''"
			odd = `('\0', '\0', '\0', '\0', 'null', '0000-00-00', '2026-00-00', 1), (x'EDA080', x'EDA080', x'EDA080', x'EDA080', NULL, NULL, NULL, 1)`
		}
		d.Exec("CREATE TABLE events (id text, t text, k text, p " + table + ")")
		d.Install(events("id", "t", "k", "j", "at", "day", `it's \ $postrider$`))
		d.Exec(session)
		long := strings.Repeat("ë", 10*1024)
		d.Exec(fmt.Sprintf(`BEGIN; INSERT INTO events VALUES ('%s', 'a', 'b', '🚚', '{"a": null}', '2026-03-01 10:00:02.5', '2026-03-01', 1),
			(NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL), ('', '', '', '', NULL, NULL, NULL, NULL), ('%[2]s', '%[2]s', '%[2]s', '', NULL, NULL, NULL, NULL), %s;
			DELETE FROM events; COMMIT`, id, long, odd))

		all := captured(t, d, 4+strings.Count(odd, "("))
		if e := all[0]; e.Identity != strings.ToLower(id) || e.Topic != "a" || e.Key != "b" || string(e.Payload) != "🚚" || e.Headers[`it's \ $postrider$`] != "1" ||
			e.Headers["j"] != `{"a": null}` || !strings.HasPrefix(e.Headers["at"], "2026-03-01T01:00:02.5") || e.Headers["day"] != "2026-03-01" {
			t.Errorf("usual values: %+v", e)
		}
		if e := all[1]; e.Topic != capture.InvalidTopic || e.Payload != nil || len(e.Headers) != 1 {
			t.Errorf("NULL: %+v", e)
		}
		if e := all[2]; e.Topic != capture.InvalidTopic || e.Payload == nil || len(e.Headers) != 4 {
			t.Errorf("empty values: %+v", e)
		}
		if e := all[3]; e.Topic != capture.InvalidTopic || len(e.Key) != 64 || e.Headers["k"] != long {
			t.Errorf("long values: topic %.30q, key %.80q", e.Topic, e.Key)
		}
	})
}

func TestTrigger_TakesBytesThatAreNoCharacters(t *testing.T) {
	t.Parallel()
	for _, server := range []string{"mariadb", "mysql"} {
		t.Run(server, func(t *testing.T) {
			t.Parallel()
			d := capturetest.Open(t, server)
			d.Exec("SET sql_mode = 'TRADITIONAL'; CREATE TABLE events (id text, t text, k text, p text, place point) CHARACTER SET cp1250")
			d.Install(events("k", "place"))
			d.Exec("INSERT INTO events VALUES (x'81', x'81', x'81', x'8A81', POINT(1, 2))")
			if e := captured(t, d, 1)[0]; string(e.Payload) != "Š?" || e.Headers["k"] != "?" || !strings.HasSuffix(e.Headers["place"], "f03f0000000000000040") {
				t.Errorf("got %+v", e)
			}
		})
	}
}

func TestCheck_FindsEachDeviationAndInstallationRepairsIt(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		finds := func(want string, tables ...config.Capture) {
			t.Helper()
			if found, err := d.Check(t.Context(), tables); err != nil || len(found) != 1 || !strings.Contains(found[0].Problem, want) {
				t.Errorf("want %q, got %v, %v", want, found, err)
			}
		}
		const insert = "INSERT INTO events VALUES (1, 't', 'k', 'p')"
		d.Exec("CREATE TABLE events (id int, t text, k text, p text); " + insert)
		finds("no active trigger", events())
		d.Install(events())
		finds("does not match", events("k"))
		finds(`no column "gone"`, events("gone"))
		finds("does not list")
		if _, err := d.Installation(t.Context(), nil, false); err == nil {
			t.Error("an unlisted trigger would be dropped without prune")
		}
		d.Install(events("k"))
		if d.Dialect() == outbox.Postgres {
			d.Exec("ALTER TABLE events DISABLE TRIGGER USER")
			finds("no active trigger", events("k"))
		}
		d.Install(events("k"))
		d.Exec(insert + "; UPDATE events SET p = 'q'")
		d.Install()
		d.Exec(insert)
		captured(t, d, 1)
	})
}

func TestCopyRows_WritesTheEventsOfTheTrigger(t *testing.T) {
	onEach(t, func(t *testing.T, d capturetest.Database) {
		const id = "f8e3bb2d-7a54-4de4-906b-701c6959d50"
		d.Exec("CREATE TABLE events (n int, id text, t text, k text, p text)")
		d.Install(events("n", "k"))
		d.Exec(fmt.Sprintf("INSERT INTO events VALUES (10, '%s1', 'a', 'b', 'c'), (9, '%[1]s2', NULL, NULL, NULL), (1, '%[1]s3', 'a', 'b', 'd')", id))
		statement, err := d.CopyRows(t.Context(), events("n", "k"), "0", "n > 1", "n")
		testutil.Must(t, err)
		d.Exec(statement)
		all := captured(t, d, 5)
		for i := range all {
			all[i].Created = time.Time{}
		}
		if want := []relay.Event{all[1], all[0]}; !reflect.DeepEqual(all[3:], want) {
			t.Errorf("got %+v, want %+v", all[3:], want)
		}
	})
}

// BenchmarkInsert reports the server's CPU time for a transaction that inserts one row of 300 bytes: without
// a trigger, with one that only copies the row, and with the present one. The three take turns,
// so that other work on the machine weighs on them alike. It needs Linux.
func BenchmarkInsert(b *testing.B) {
	const turn = 250
	for _, server := range servers {
		b.Run(server, func(b *testing.B) {
			d := capturetest.Open(b, server)
			columns, values := "uuid PRIMARY KEY, p jsonb", "gen_random_uuid(), $1"
			if d.Dialect() == outbox.MySQL {
				columns, values = "char(36) PRIMARY KEY, p json", "UUID(), ?"
			}
			tables, spent := []string{"none", "plain", "present"}, map[string]time.Duration{}
			for _, table := range tables {
				d.Exec("CREATE TABLE " + table + " (id " + columns + ", t varchar(255), k varchar(255))")
			}
			c := events("id", "t", "k")
			c.Table = "present"
			d.Install(c)
			c.Table = "plain"
			testutil.Must(b, d.InstallPlain(b.Context(), c))
			pid, payload := serverProcess(b, d), `{"note":"`+strings.Repeat("x", 289)+`"}`
			for b.Loop() {
				for _, table := range tables {
					before, err := sqlbench.ProcessCPU(pid)
					testutil.Must(b, err)
					for range turn {
						d.Exec("INSERT INTO "+table+" VALUES ("+values+", 'order', '1042')", payload)
					}
					after, err := sqlbench.ProcessCPU(pid)
					testutil.Must(b, err)
					spent[table] += after - before
				}
			}
			for _, table := range tables {
				b.ReportMetric(float64(spent[table].Microseconds())/float64(b.N*turn), table+"-µs/insert")
			}
			b.ReportMetric(float64(spent["present"])/float64(spent["plain"]), "present/plain")
		})
	}
}

func serverProcess(b *testing.B, d capturetest.Database) (pid int) {
	if d.Dialect() == outbox.Postgres {
		testutil.Must(b, d.SQL.QueryRow("SELECT pg_backend_pid()").Scan(&pid))
		return pid
	}
	var file string
	testutil.Must(b, d.SQL.QueryRow("SELECT @@pid_file").Scan(&file))
	text, err := os.ReadFile(file)
	testutil.Must(b, err)
	pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
	testutil.Must(b, err)
	return pid
}
