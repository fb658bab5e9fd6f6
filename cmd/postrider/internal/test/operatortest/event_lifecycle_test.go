package operatortest

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
)

func TestAnEventFromWriteToDelivered(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
		out := filepath.Join(t.TempDir(), "events.jsonl")
		env := append(d.Env(), "POSTRIDER_BROKER=file:"+out)

		clitest.Contains(t, clitest.Must(t, env, "migrate", "up"), "ran 00001_outbox.sql", "ran 00002_inbox.sql")
		clitest.Contains(t, clitest.Must(t, env, "migrate", "up"), "nothing to do")
		clitest.Contains(t, clitest.Must(t, env, "migrate", "status"), "applied")

		id := strings.TrimSpace(clitest.Must(t, env, "write", "--topic", "orders", "--key", "17", "--type", "order.placed",
			"--payload", `{"total": 10}`, "--header", "tenant=a", "--subject-version", "3"))
		clitest.Contains(t, clitest.Must(t, env, "why", id), "pending", "no relay serves this outbox")
		clitest.Contains(t, clitest.Must(t, env, "status"), "pending 1", "orders", "no relay")

		r := clitest.Exits(t, clitest.ExitFine, env, "relay", "--once")
		clitest.Contains(t, r.Errors, "delivered 1 event\n")
		text := clitest.ReadFile(t, out)
		clitest.Contains(t, text, id, `"topic":"orders"`, `"payload":`, "order.placed")

		clitest.Contains(t, clitest.Must(t, env, "why", id), "delivered")
		clitest.Contains(t, clitest.Must(t, env, "status"), "pending 0")
		clitest.Contains(t, clitest.Must(t, env, "migrate", "down"), "undone 00001_outbox.sql")
		clitest.Contains(t, clitest.Must(t, env, "migrate", "down"), "there are no tables")
		clitest.Exits(t, clitest.ExitFailed, env, "migrate", "status")
	})
}

func TestWrite_PayloadByteForByteFromTheInput(t *testing.T) {
	t.Parallel()
	clitest.OnSQLite(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		payload := "\x00\xff{\n}\r\n"
		if r := clitest.ProgramWith(t, payload, d.Env(), "write", "--topic", "t"); r.Code != clitest.ExitFine {
			t.Fatal(r.Shown())
		}
		r := clitest.Exits(t, clitest.ExitFine, d.Env(), "relay", "--once", "--broker", "stdout:")
		clitest.Contains(t, r.Out, "AP97Cn0NCg==") // the payload in base64
	})
}

func TestStatusJSON(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		clitest.Must(t, d.Env(), "write", "--topic", "orders", "--payload", "1")
		clitest.Must(t, d.Env(), "write", "--topic", "orders", "--payload", "1", "--at", "1h")
		var got struct {
			Databases []map[string]any `json:"databases"`
		}
		clitest.DecodeJSON(t, clitest.Must(t, d.Env(), "status", "--json", "--max-age", "5m"), &got)
		one := got.Databases[0]
		for name, want := range map[string]any{
			"name": "default", "pending_events": 1.0, "held_events": 0.0, "scheduled_events": 1.0, "dead_events": 0.0,
		} {
			if one[name] != want {
				t.Errorf("%s is %v, want %v", name, one[name], want)
			}
		}
		for _, name := range []string{"topics", "relays", "lanes"} {
			if _, ok := one[name].([]any); !ok {
				t.Errorf("%s is %v, want a list", name, one[name])
			}
		}
		r := clitest.Exits(t, clitest.ExitFailed, d.Env(), "status", "--max-age", "0s")
		clitest.Contains(t, r.Errors, "error: database \"default\": the oldest pending event is", "hint: ")
	})
}

func TestWhy(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		env := append(d.Env(), "POSTRIDER_ADMIN__LISTEN=off")
		clitest.Must(t, env, "migrate", "up")
		write := func(args ...string) string {
			return strings.TrimSpace(clitest.Must(t, env, append([]string{"write", "--topic", "orders", "--payload", "1"}, args...)...))
		}
		scheduled := write("--at", "1h")
		clitest.Contains(t, clitest.Must(t, env, "why", scheduled), "scheduled", "due in ")

		head, behind := write("--key", "k"), write("--key", "k")
		d.Exec(t, "UPDATE outbox SET held = 'blocked', attempts = 3, last_error = 'the card expired' WHERE event_id = '"+head+"'")
		d.Exec(t, "UPDATE outbox SET held = 'behind' WHERE event_id = '"+behind+"'")
		clitest.Contains(t, clitest.Must(t, env, "why", head), "it blocks the key after 3 attempts", "the card expired")
		clitest.Contains(t, clitest.Must(t, env, "why", behind), "event "+head+" before it blocks the key", "the card expired")
		clitest.Contains(t, clitest.Must(t, env, "why", "--key", "k"), head, "2 pending and 0 dead")

		retried := write("--key", "r")
		at := "clock_timestamp() + interval '1 hour'"
		switch {
		case d.MySQL != nil:
			at = "UTC_TIMESTAMP(6) + INTERVAL 1 HOUR"
		case d.IsFile():
			at = "(julianday('now') - 2440587.5) * 86400000 + 3600000"
		}
		d.Exec(t, "UPDATE outbox SET held = 'retry', attempts = 2, last_error = 'try later', retry_at = "+at+" WHERE event_id = '"+retried+"'")
		clitest.Contains(t, clitest.Must(t, env, "why", retried), "it failed 2 times, next try in ", "try later")
		d.Exec(t, "UPDATE outbox SET attempts = 0 WHERE event_id = '"+retried+"'")
		clitest.Contains(t, clitest.Must(t, env, "why", retried), "it is held, next try in ", "try later")
		d.Exec(t, "UPDATE outbox SET held = NULL, retry_at = NULL WHERE event_id = '"+retried+"'")
		clitest.Contains(t, clitest.Must(t, env, "why", retried), "it will be tried again: try later")

		free := write("--key", "f")
		clitest.Must(t, d.Env(), "pause", "--topic", "orders", "--by", "ann", "--reason", "migration of the consumers")
		clitest.Contains(t, clitest.Must(t, env, "why", free), `topic "orders" is paused by ann: migration of the consumers`)

		noRoute := slices.Concat(env, []string{"POSTRIDER_BROKER=stdout:", "POSTRIDER_ROUTES__0__TOPIC=bills.*"})
		clitest.Contains(t, clitest.Must(t, noRoute, "why", free), `no route takes topic "orders"`)

		d.Exec(t, `INSERT INTO outbox_dead (id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts, cause_class, cause)
			SELECT id, event_id, generation, topic, key, content_type, created_at, queued_at, 7, 'permanent', 'too large' FROM outbox WHERE event_id = '`+free+`'`)
		d.Exec(t, "DELETE FROM outbox WHERE event_id = '"+free+"'")
		clitest.Contains(t, clitest.Must(t, env, "why", free), "a dead letter since", "after 7 attempts: permanent: too large")
		clitest.Contains(t, clitest.Must(t, env, "why", "--key", "f"), "0 pending and 1 dead")

		for _, unknown := range [][]string{{"why", outbox.NewID().String()}, {"why", "--key", "nobody"}} {
			clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, env, unknown...).Errors, "hint: ")
		}
		var asJSON struct {
			Findings []struct {
				Event   map[string]any
				Reasons []struct{ Code string }
			}
		}
		clitest.DecodeJSON(t, clitest.Must(t, env, "why", head, "--json"), &asJSON)
		if f := asJSON.Findings; len(f) != 1 || f[0].Reasons[0].Code != "head_blocked" || f[0].Event["event_id"] != head {
			t.Errorf("%+v", asJSON)
		} else if f[0].Event["key"] != naming.HashKey("k") {
			t.Errorf("key %q, want it hashed", f[0].Event["key"])
		}
		plain := slices.Concat(env, []string{"POSTRIDER_LOG__KEYS=plain"})
		clitest.Contains(t, clitest.Must(t, plain, "why", head, "--json"), `"key": "k"`)
	})
}

func TestSeveralDatabases_OneDownDoesNotHideTheOther(t *testing.T) {
	t.Parallel()
	a, b := clitest.NewFileDB(t), clitest.NewFileDB(t)
	env := []string{
		"POSTRIDER_DATABASES__0__NAME=a", "POSTRIDER_DATABASES__0__URL=" + a.URL,
		"POSTRIDER_DATABASES__1__NAME=b", "POSTRIDER_DATABASES__1__URL=" + b.URL,
	}
	clitest.Must(t, env, "migrate", "up", "--only", "b")
	r := clitest.Exits(t, clitest.ExitFailed, env, "status")
	clitest.Contains(t, r.Out, "a: cannot be read", "b: pending 0")
	r = clitest.Exits(t, clitest.ExitMistake, env, "write", "--topic", "t", "--payload", "x")
	clitest.Contains(t, r.Errors, "2 databases", "hint: name one with --only")
}

func TestRelay_ContextEndsItInOrder(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if r := clitest.ProgramUntil(ctx, t, "", append(d.Env(), "POSTRIDER_BROKER=stdout:"), "relay"); r.Code != clitest.ExitFine {
		t.Errorf("exit %d\n%s", r.Code, r.Shown())
	}
}

// TestThroughAPooler: every command works behind PgBouncer in transaction mode.
func TestThroughAPooler(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	d.URL = testenv.PgBouncer(t, d.PG, testenv.PgBouncerConfig{}).URL(d.URL)
	env := append(d.Env(), "POSTRIDER_BROKER=stdout:", "POSTRIDER_ADMIN__LISTEN=off")
	clitest.Must(t, env, "migrate", "up")
	id := strings.TrimSpace(clitest.Must(t, env, "write", "--topic", "t", "--key", "k", "--payload", "x", "--header", "a=b"))
	clitest.Contains(t, clitest.Must(t, env, "why", id), "pending")
	clitest.Contains(t, clitest.Must(t, env, "status"), "pending 1")
	clitest.Contains(t, clitest.Must(t, env, "relay", "--once"), id)
	clitest.Contains(t, clitest.Must(t, env, "why", id), "delivered")
	clitest.Must(t, env, "migrate", "down")
}

// TestWhy_SilentRelay: a lane's owner that gives no sign of life is named as one.
func TestWhy_SilentRelay(t *testing.T) {
	t.Parallel()
	clitest.OnSQLite(t, func(t *testing.T, d clitest.Database) {
		env := append(d.Env(), "POSTRIDER_ADMIN__LISTEN=off", "POSTRIDER_RELAY__LEASE=1s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=500ms")
		clitest.Must(t, env, "migrate", "up")
		id := strings.TrimSpace(clitest.Must(t, env, "write", "--topic", "t", "--payload", "x"))
		d.Exec(t, "INSERT INTO outbox_relay (instance, epoch, beat, host, version) VALUES ('killed', 1, 1, 'host-1', '1')")
		d.Exec(t, "UPDATE outbox_lane SET owner = 'killed', epoch = 1")
		clitest.Contains(t, clitest.Must(t, env, "why", id), "relay killed on host-1, which gives no sign of life", "takes its lanes over")
		clitest.Contains(t, clitest.Must(t, env, "status"), "killed", "host-1")
	})
}
