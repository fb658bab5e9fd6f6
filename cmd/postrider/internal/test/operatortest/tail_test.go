package operatortest

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/tier"
)

func deliverOne(t *testing.T, env []string, args ...string) (id string) {
	t.Helper()
	id = strings.TrimSpace(clitest.Must(t, env, append([]string{"write"}, args...)...))
	clitest.Must(t, env, "relay", "--once", "--broker", "file:"+filepath.Join(t.TempDir(), "out"))
	return id
}

func TestTailCommand_ShowsNewDeliveries(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		env := d.Env()
		clitest.Must(t, env, "migrate", "up")
		old := deliverOne(t, env, "--topic", "orders.old", "--payload", "1")
		all := clitest.StartWatcher(t, env)
		filtered := clitest.StartWatcher(t, env, "--topic", "orders.*", "--key", clitest.Whisper, "--type", "paid", "--json", "--payload", "--plain-keys")
		var ids []string
		for _, e := range [][3]string{{"bills", clitest.Whisper, "paid"}, {"orders.eu", "other", "paid"}, {"orders.eu", clitest.Whisper, "made"}} {
			ids = append(ids, strings.TrimSpace(clitest.Must(t, env, "write", "--topic", e[0], "--key", e[1], "--type", e[2], "--payload", clitest.Whisper)))
		}
		ids = append(ids, deliverOne(t, env, "--topic", "orders.eu", "--key", clitest.Whisper, "--type", "paid", "--payload", "\x1b[2J", "--header", "h="+clitest.Whisper))
		for _, id := range ids {
			all.Await(t, id)
		}
		filtered.Await(t, ids[3])
		if all.Stop() != clitest.ExitFine || filtered.Stop() != clitest.ExitFine || len(clitest.Lines(all.Out.String())) != len(ids) {
			t.Fatalf("%s%s", &all.Out, &all.Errors)
		}
		clitest.SilentOn(t, "tail", all.Out.String())
		clitest.Contains(t, all.Out.String(), "topic=bills key="+naming.HashKey(clitest.Whisper)+" type=paid id="+ids[0])
		var got struct {
			Database, Key string
			Headers       map[string]string
			Payload       []byte `json:"payload_base64"`
		}
		if err := json.Unmarshal([]byte(filtered.Out.String()), &got); err != nil || got.Database != "default" || got.Key != clitest.Whisper ||
			got.Headers["h"] != clitest.Whisper || string(got.Payload) != "\x1b[2J" {
			t.Errorf("%v: %s", err, &filtered.Out)
		}
		if out := clitest.Must(t, env, "tail", "--since", "1h", "--limit", "1"); len(clitest.Lines(out)) != 1 || !strings.Contains(out, old) {
			t.Errorf("--since 1h --limit 1:\n%s", out)
		}
	})
}

// A history row is stamped first and committed last. SQLite has one writer at a time, so
// its rows always commit in order.
func TestTailCommand_ShowsALateCommitOnce(t *testing.T) {
	t.Parallel()
	clitest.EachServer(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		w := clitest.StartWatcher(t, d.Env(), "--since", "1m")
		const late = "00000000-0000-7000-8000-000000000001"
		columns, values := "slot, key, delivered_at", "0, '', now() - interval '20 seconds'"
		if d.MySQL != nil {
			columns, values = "`key`, delivered_at", "'', UTC_TIMESTAMP(6) - INTERVAL 20 SECOND"
		}
		tx := d.Begin(t, fmt.Sprintf(`INSERT INTO outbox_delivered (%s, id, event_id, generation, topic, content_type, created_at, queued_at, attempts)
				VALUES (%s, 1000, '%s', 0, 't', '', now(), now(), 0)`, columns, values, late))
		first := deliverOne(t, d.Env(), "--topic", "t", "--payload", "1")
		w.Await(t, first)
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		w.Await(t, late)
		last := deliverOne(t, d.Env(), "--topic", "t", "--payload", "1")
		w.Await(t, last)
		w.Stop()
		if !slices.EqualFunc(clitest.Lines(w.Out.String()), []string{first, late, last}, strings.Contains) {
			t.Errorf("%s%s", &w.Out, &w.Errors)
		}
	})
}

func TestTailCommand_FollowsAdoptedTables(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ mark, refusal string }{
		"time":          {"sent: {column: sent_at}", ""},
		"flag and time": {"sent: {column: done, as: flag}, sent_at: sent_at", ""},
		"delete":        {"sent: {as: delete}", ""},
		"flag":          {"sent: {column: done, as: flag}", "does not record when a row was sent"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
				if strings.HasPrefix(name, "flag") && !d.IsFile() {
					tier.Full(t)
				}
				id, stamp := "integer PRIMARY KEY", "timestamp"
				if d.MySQL != nil {
					stamp = "datetime"
				} else if d.IsFile() {
					id += " AUTOINCREMENT"
				}
				d.CreateFile(t)
				d.Exec(t, "CREATE TABLE theirs (id "+id+", topic text, payload text, done boolean NOT NULL DEFAULT false, sent_at "+stamp+")")
				env := clitest.SchemasEnv(t, d.URL, "databases: [{table: theirs, columns: {id: id, topic: topic, payload: payload, "+c.mark+"}}]")
				clitest.Must(t, env, "migrate", "up")
				if c.refusal != "" {
					clitest.Complains(t, env, clitest.ExitMistake, []string{c.refusal, "columns.sent_at"}, "tail")
					return
				}
				w := clitest.StartWatcher(t, env, "--payload")
				for _, n := range []string{"2", "1"} {
					d.Exec(t, "INSERT INTO theirs (id, topic, payload) VALUES ("+n+", 'orders', 'event-"+n+"')")
					clitest.Must(t, env, "relay", "--once", "--broker", "stdout:")
					w.Await(t, "payload=event-"+n)
				}
				if w.Stop() != clitest.ExitFine || len(clitest.Lines(w.Out.String())) != 2 {
					t.Errorf("%s%s", &w.Out, &w.Errors)
				}
			})
		})
	}
}

func TestTailCommand_SaysWhyItCannotWork(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t)
	d.CreateFile(t)
	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"migrate up"}, "tail")
	clitest.Must(t, d.Env(), "migrate", "up")
	clitest.Complains(t, append(d.Env(), "POSTRIDER_DATABASES__0__RETENTION=0s"), clitest.ExitMistake, []string{"retention is 0s"}, "tail")
	clitest.Complains(t, d.Env(), clitest.ExitMistake, []string{"would select everything"}, "tail", "--key", "")
}

func TestTailCommand_CtrlCExitsCleanly(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	cmd, stderr := clitest.StartProcess(t, d.Env(), "tail")
	for stderr.Scan() && !strings.Contains(stderr.Text(), "Ctrl-C") {
		t.Log(stderr.Text())
	}
	if err := cmd.Process.Signal(os.Interrupt); err != nil {
		t.Error(err)
	}
	for stderr.Scan() {
		t.Errorf("after the signal: %s", stderr.Text())
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
