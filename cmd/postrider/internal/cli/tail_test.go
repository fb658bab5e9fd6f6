package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// watcher is a tail command that runs in this process.
type watcher struct {
	out, errors testutil.Buffer
	stop        func() int
}

// startWatcher returns once tail has fixed the time from which it shows deliveries.
func startWatcher(t *testing.T, env []string, args ...string) *watcher {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	w, code, done := new(watcher), 0, make(chan struct{})
	go func() {
		defer close(done)
		code = run(ctx, append([]string{"tail"}, args...), strings.NewReader(""), &w.out, &w.errors, env)
	}()
	w.stop = func() int { cancel(); <-done; return code }
	t.Cleanup(func() { w.stop() })
	eventually(t, func() bool {
		return strings.Contains(w.errors.String(), "showing") || strings.Contains(w.errors.String(), "error:")
	}, w.errors.String)
	if strings.Contains(w.errors.String(), "error:") {
		t.Fatal(w.errors.String())
	}
	return w
}

func (w *watcher) await(t *testing.T, text string) {
	t.Helper()
	eventually(t, func() bool { return strings.Contains(w.out.String(), text) }, func() string {
		return "no " + text + " in\n" + w.out.String() + w.errors.String()
	})
}

func deliverOne(t *testing.T, env []string, args ...string) (id string) {
	t.Helper()
	id = strings.TrimSpace(must(t, env, append([]string{"write"}, args...)...))
	must(t, env, "relay", "--once", "--broker", "file:"+filepath.Join(t.TempDir(), "out"))
	return id
}

func TestTailCommand_ShowsNewDeliveries(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		env := d.env()
		must(t, env, "migrate", "up")
		old := deliverOne(t, env, "--topic", "orders.old", "--payload", "1")
		all := startWatcher(t, env)
		filtered := startWatcher(t, env, "--topic", "orders.*", "--key", whisper, "--type", "paid", "--json", "--payload", "--plain-keys")
		var ids []string
		for _, e := range [][3]string{{"bills", whisper, "paid"}, {"orders.eu", "other", "paid"}, {"orders.eu", whisper, "made"}} {
			ids = append(ids, strings.TrimSpace(must(t, env, "write", "--topic", e[0], "--key", e[1], "--type", e[2], "--payload", whisper)))
		}
		ids = append(ids, deliverOne(t, env, "--topic", "orders.eu", "--key", whisper, "--type", "paid", "--payload", "\x1b[2J", "--header", "h="+whisper))
		for _, id := range ids {
			all.await(t, id)
		}
		filtered.await(t, ids[3])
		if all.stop() != exitFine || filtered.stop() != exitFine || len(lines(all.out.String())) != len(ids) {
			t.Fatalf("%s%s", &all.out, &all.errors)
		}
		silentOn(t, "tail", all.out.String())
		contains(t, all.out.String(), "topic=bills key="+relay.HashKey(whisper)+" type=paid id="+ids[0])
		var got struct {
			Database, Key string
			Headers       map[string]string
			Payload       []byte `json:"payload_base64"`
		}
		if err := json.Unmarshal([]byte(filtered.out.String()), &got); err != nil || got.Database != "default" || got.Key != whisper ||
			got.Headers["h"] != whisper || string(got.Payload) != "\x1b[2J" {
			t.Errorf("%v: %s", err, &filtered.out)
		}
		if out := must(t, env, "tail", "--since", "1h", "--limit", "1"); len(lines(out)) != 1 || !strings.Contains(out, old) {
			t.Errorf("--since 1h --limit 1:\n%s", out)
		}
	})
}

// A history row is stamped first and committed last. SQLite has one writer at a time, so
// its rows always commit in order.
func TestTailCommand_ShowsALateCommitOnce(t *testing.T) {
	t.Parallel()
	eachServer(t, func(t *testing.T, d database) {
		must(t, d.env(), "migrate", "up")
		w := startWatcher(t, d.env(), "--since", "1m")
		const late = "00000000-0000-7000-8000-000000000001"
		columns, values := "slot, key, delivered_at", "0, '', now() - interval '20 seconds'"
		if d.my != nil {
			columns, values = "`key`, delivered_at", "'', UTC_TIMESTAMP(6) - INTERVAL 20 SECOND"
		}
		tx := d.begin(t, fmt.Sprintf(`INSERT INTO outbox_delivered (%s, id, event_id, generation, topic, content_type, created_at, queued_at, attempts)
				VALUES (%s, 1000, '%s', 0, 't', '', now(), now(), 0)`, columns, values, late))
		first := deliverOne(t, d.env(), "--topic", "t", "--payload", "1")
		w.await(t, first)
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		w.await(t, late)
		last := deliverOne(t, d.env(), "--topic", "t", "--payload", "1")
		w.await(t, last)
		w.stop()
		if !slices.EqualFunc(lines(w.out.String()), []string{first, late, last}, strings.Contains) {
			t.Errorf("%s%s", &w.out, &w.errors)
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
			eachKind(t, func(t *testing.T, d database) {
				if strings.HasPrefix(name, "flag") && !d.isFile() {
					tier.Full(t)
				}
				id, stamp := "integer PRIMARY KEY", "timestamp"
				if d.my != nil {
					stamp = "datetime"
				} else if d.isFile() {
					id += " AUTOINCREMENT"
				}
				d.createFile(t)
				d.exec(t, "CREATE TABLE theirs (id "+id+", topic text, payload text, done boolean NOT NULL DEFAULT false, sent_at "+stamp+")")
				env := schemasEnv(t, d.url, "databases: [{table: theirs, columns: {id: id, topic: topic, payload: payload, "+c.mark+"}}]")
				must(t, env, "migrate", "up")
				if c.refusal != "" {
					complains(t, env, exitMistake, []string{c.refusal, "columns.sent_at"}, "tail")
					return
				}
				w := startWatcher(t, env, "--payload")
				for _, n := range []string{"2", "1"} {
					d.exec(t, "INSERT INTO theirs (id, topic, payload) VALUES ("+n+", 'orders', 'event-"+n+"')")
					must(t, env, "relay", "--once", "--broker", "stdout:")
					w.await(t, "payload=event-"+n)
				}
				if w.stop() != exitFine || len(lines(w.out.String())) != 2 {
					t.Errorf("%s%s", &w.out, &w.errors)
				}
			})
		})
	}
}

func TestTailCommand_SaysWhyItCannotWork(t *testing.T) {
	t.Parallel()
	d := newFileDB(t)
	d.createFile(t)
	complains(t, d.env(), exitFailed, []string{"migrate up"}, "tail")
	must(t, d.env(), "migrate", "up")
	complains(t, append(d.env(), "POSTRIDER_DATABASES__0__RETENTION=0s"), exitMistake, []string{"retention is 0s"}, "tail")
	complains(t, d.env(), exitMistake, []string{"would select everything"}, "tail", "--key", "")
}

func TestTailCommand_CtrlCExitsCleanly(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	cmd, stderr := startProcess(t, d.env(), "tail")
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
