package operatortest

import (
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
)

// Key, payload and header are the canary, which program fails for wherever it is shown.
func TestActing_FromABlockedKeyToItsErasure(t *testing.T) {
	t.Parallel()
	clitest.EachKindWith(t, "postgres mariadb", func(t *testing.T, d clitest.Database) {
		env := append(d.Env(), "POSTRIDER_BROKER=file:"+t.TempDir()+"/out")
		clitest.Must(t, env, "migrate", "up")
		id := strings.TrimSpace(clitest.Must(t, env, "write", "--topic", "orders", "--key", clitest.Canary, "--payload", clitest.Canary, "--header", "h="+clitest.Canary))
		other := strings.TrimSpace(clitest.Must(t, env, "write", "--topic", "orders", "--key", "plain", "--payload", "\x1b[2J"))
		later := strings.TrimSpace(clitest.Must(t, env, "write", "--topic", "orders", "--payload", "x", "--at", "24h"))
		d.Exec(t, "UPDATE outbox SET held = 'blocked', last_error = 'too large' WHERE id = 1")

		clitest.Contains(t, clitest.Must(t, env, "events", "--state", "held"), id, "held:blocked", "too large")
		clitest.Contains(t, clitest.Must(t, env, "events", "--state", "scheduled"), later)
		clitest.Contains(t, clitest.Must(t, env, "events", other, "--payload", "--plain-keys"), `"\x1b[2J"`, "plain")
		first := clitest.Act(t, env, "events", "--limit", "1")
		if second := clitest.Act(t, env, "events", "--after", first.Next); first.Events[0].Payload != nil || len(second.Events) != 1 || second.Events[0].ID != other {
			t.Errorf("pages: %+v, %+v", first, second)
		}
		clitest.Contains(t, clitest.Must(t, env, "skip", "--key", clitest.Canary, "--dry-run"), "skip: 1 selected", "nothing was changed")
		clitest.Contains(t, clitest.Must(t, env, "retry", "--key", clitest.Canary), "finished: total=1 done=1")
		clitest.Act(t, env, "skip", "--key", clitest.Canary, "--by", "ann", "--reason", "ticket 17")
		clitest.Contains(t, clitest.Must(t, env, "dead", "list"), id, "dead:skipped")
		clitest.Contains(t, clitest.Must(t, env, "dead", "show", id), "too large", "--payload prints it")
		var asked strings.Builder
		clitest.Run(t.Context(), []string{"dead", "show", id, "--payload", "--json"}, nil, &asked, &asked, env)
		clitest.Contains(t, asked.String(), `"h": "`+clitest.Canary, base64.StdEncoding.EncodeToString([]byte(clitest.Canary)))
		clitest.Must(t, env, "dead", "retry", id)
		clitest.Must(t, env, "relay", "--once")
		clitest.Contains(t, clitest.Must(t, env, "prune", "--id", id), "(erase) finished")
		clitest.Contains(t, clitest.Must(t, env, "events", id, "--state", "delivered", "--payload"), "erased")
		clitest.Contains(t, clitest.Must(t, env, "replay", "--since", "24h"), "left out: 1", "inbox forget", "done=1")
		clitest.Contains(t, clitest.Must(t, env, "audit"), "ann", "skip 2", "ticket 17")
		clitest.Contains(t, clitest.Must(t, env, "operations", "list"), "dead retry")
	})
}

func TestActing_BadInputChangesNothing(t *testing.T) {
	t.Parallel()
	env := clitest.NewFileDB(t).Env()
	clitest.Must(t, env, "migrate", "up")
	for args, want := range map[string]string{
		"replay":                            "--all",
		"dead discard --topic t --key=":     "would select everything",
		"dead discard --id= --all":          "neither a UUID",
		"dead retyr":                        "unknown command",
		"replay --all --rate -1":            "rate",
		"replay --since 0001-01-01":         "no time",
		"prune":                             "--until",
		"dead discard 30":                   "--id 30",
		"replay 30":                         "--id 30",
		"prune 30":                          "--id ID",
		"replay --topic a --topic b":        "given twice",
		"dead discard --key a --key b":      "given twice",
		"pause --topic a --topic b":         "given twice",
		"why --key a --key b":               "given twice",
		"prune --until 2199-01-01":          "future",
		"events --state gone":               "no state",
		"events --after nonsense":           "not a cursor",
		"events --limit 0":                  "limit",
		"pause":                             "--topic",
		"pause --topic orders.*":            "pattern",
		"resume --topic t --destination to": "destination",
		"operations abort last":             "not the number",
	} {
		clitest.Complains(t, env, clitest.ExitMistake, []string{want, "hint: "}, strings.Fields(args)...)
	}
	for _, args := range []string{"retry --key nobody", "dead show 7", "prune --id 7", "resume --topic t", "operations continue 7"} {
		clitest.Complains(t, env, clitest.ExitFailed, []string{"hint: "}, strings.Fields(args)...)
	}
	clitest.Complains(t, append(env, "POSTRIDER_DATABASES__0__RETENTION=0s"), clitest.ExitMistake, []string{"retention is 0s"}, "replay", "--all")
	clitest.Contains(t, clitest.Must(t, env, "pause", "--topic", "t", "--dry-run"), "would be paused")
	clitest.Contains(t, clitest.Must(t, env, "audit", "--json"), `"audit": []`)
}

// At one event a second the replay outlasts any delay of the kill.
func TestReplay_KilledLeavesAnExactAccount(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	d.Exec(t, `INSERT INTO outbox_delivered (slot, id, event_id, generation, topic, key, subject_version, content_type, created_at, queued_at, attempts)
		SELECT n % 8, n, gen_random_uuid(), 0, 't', 'k', n, '', now(), now(), 0 FROM generate_series(1, 600) n`)
	victim, progress := clitest.StartProcess(t, append(os.Environ(), d.Env()...), "replay", "--all", "--rate", "1")
	progress.Scan()
	victim.Process.Kill() //nolint:errcheck // the line tells whether it ran
	victim.Wait()         //nolint:errcheck // it was killed
	clitest.Contains(t, progress.Text(), "running: total=600 done=1")

	clitest.Complains(t, d.Env(), clitest.ExitFailed, []string{"another operation", "operations continue 1"}, "replay", "--all")
	d.Exec(t, "UPDATE outbox_operation SET updated_at = now() - interval '2 minutes'")
	clitest.Contains(t, clitest.Must(t, d.Env(), "status"), "stalled: replay", "operations continue 1")
	clitest.Contains(t, clitest.Must(t, d.Env(), "status", "--json"), `"stalled_operations"`)
	clitest.Contains(t, clitest.Must(t, d.Env(), "operations", "show", "1"), "(replay) stalled")
	clitest.Contains(t, clitest.Must(t, d.Env(), "operations", "show", "1", "--json"), `"stalled": true`)
	clitest.Must(t, d.Env(), "operations", "abort", "1") // waits for a commit that the kill left on its way
	var done []string
	account := clitest.Act(t, d.Env(), "operations", "show", "1", "--events")
	for _, e := range account.Events {
		if e.Outcome == "done" {
			done = append(done, e.ID)
		}
	}
	if moved := d.PG.Query(t, d.URL, "SELECT event_id::text FROM outbox ORDER BY id"); fmt.Sprint(moved) != fmt.Sprint(done) || account.Operation.Done != int64(len(moved)) {
		t.Errorf("moved %v, accounted for %v, %s", moved, done, account.Operation.Account())
	}
	clitest.Contains(t, clitest.Must(t, d.Env(), "operations", "continue", "1", "--rate", "0"), "total=600 done=600 missed=0 left=0")
	got := d.PG.Query(t, d.URL, `SELECT count(*) || ' ' || bool_and(n = subject_version) FROM (SELECT *, row_number() OVER (ORDER BY id) n FROM outbox) o`)
	if got[0] != "600 true" {
		t.Errorf("events, and whether in order: %s", got[0])
	}
}

func TestResume_EndsTheWaitThatAWebhookAskedFor(t *testing.T) {
	t.Parallel()
	var mended, arrived atomic.Bool
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !mended.Load() {
			w.Header().Set("Retry-After", "3600")
			w.WriteHeader(http.StatusServiceUnavailable)
		} else if r.Method == http.MethodPost {
			arrived.Store(true)
		}
	}))
	t.Cleanup(hook.Close)
	env := append(clitest.NewFileDB(t).Migrated(t).Env(), "POSTRIDER_BROKER="+hook.URL+"/in?allow_private=127.0.0.1")
	clitest.Must(t, env, "write", "--topic", "orders", "--payload", "{}")
	r := clitest.StartRelay(t, env)
	r.WaitFor(t, "destination asked for a wait")
	clitest.Eventually(t, func() bool { return strings.Contains(clitest.Program(t, env, "status").Out, "Retry-After") }, r.Errors.String)
	clitest.Contains(t, clitest.Program(t, env, "status").Out, "is tried again in ", "to end the wait: postrider resume --destination default/url")
	clitest.Contains(t, clitest.Program(t, env, "status", "--json").Out, `"retry_in_seconds": 3`, `"resume": "default/url"`)
	mended.Store(true)
	clitest.Contains(t, clitest.Must(t, env, "resume", "--destination", "default/url", "--dry-run"), "would be ended")
	clitest.Contains(t, clitest.Must(t, env, "resume", "--destination", "default/url", "--json"), `"wait_ended": true`)
	clitest.Eventually(t, arrived.Load, r.Errors.String)
}

func TestResume_AfterAWebhookSaidGone(t *testing.T) {
	t.Parallel()
	var mended, arrived atomic.Bool
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !mended.Load() {
			w.WriteHeader(http.StatusGone)
		} else if r.Method == http.MethodPost {
			arrived.Store(true)
		}
	}))
	t.Cleanup(hook.Close)
	d := clitest.NewFileDB(t)
	env := append(d.Env(), "POSTRIDER_BROKER="+hook.URL+"/in?allow_private=true", "POSTRIDER_RELAY__LEASE=20s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=10s")
	clitest.Must(t, env, "migrate", "up")
	clitest.Must(t, env, "write", "--topic", "orders", "--payload", "{}")
	r := clitest.StartRelay(t, env)
	r.WaitFor(t, "postrider resume --destination")
	r.Stop()
	mended.Store(true)
	name := clitest.ValueOf(t, d.Connect(t), "SELECT name FROM outbox_control")
	clitest.Complains(t, env, clitest.ExitFailed, []string{"is not paused", name}, "resume", "--destination", "mistyped")
	clitest.Contains(t, clitest.Must(t, env, "resume", "--destination", name), "is resumed")
	clitest.Eventually(t, arrived.Load, clitest.StartRelay(t, env).Errors.String)
}

func TestPrune_NamesWhatItKeepsOfAKey(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	d.Exec(t, "INSERT INTO outbox (topic, key) VALUES ('t', 'k')")
	clitest.Must(t, d.Env(), "relay", "--once", "--broker", "stdout:")
	d.Exec(t, `INSERT INTO outbox (topic, key, held, available_at) VALUES ('dead', 'k', NULL, NULL), ('t', 'other', NULL, NULL),
		('t', 'k', 'blocked', NULL), ('t', 'k', NULL, NULL), ('t', 'k', NULL, 99999999999999)`)
	clitest.Must(t, d.Env(), "cancel", "--topic", "dead", "--yes")
	clitest.Contains(t, clitest.Must(t, d.Env(), "prune", "--key", "k", "--until", "0s", "--yes"), "1 selected", "3 waiting events", "1 dead letter")
	clitest.Contains(t, clitest.Program(t, d.Env(), "prune", "--key", "k", "--until", "0s", "--json").Out, `"kept_waiting": 3`, `"kept_dead": 1`)
}

func TestDeadRetry_PassesOverAnInvalidLetter(t *testing.T) {
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		d.Migrated(t).Exec(t, "INSERT INTO outbox (topic, type) VALUES ('t', 'a'), ('t', 'b'), ('t', 'c'), ('t', 'd'), ('t', 'e')")
		clitest.Must(t, d.Env(), "cancel", "--all", "--yes")
		d.Exec(t, "UPDATE outbox_dead SET topic = '' WHERE type = 'b'")
		clitest.Contains(t, clitest.Fails(t, d.Env(), "dead", "retry", "--all", "--yes"), "finished", "1 event", "invalid")
		for table, want := range map[string]string{"outbox": "acde", "outbox_dead": "b"} {
			if got := strings.Join(d.Texts(t, "SELECT type FROM "+table+" ORDER BY id"), ""); got != want {
				t.Errorf("%s has %q, want %q", table, got, want)
			}
		}
	})
}

func TestReplay_FailsOverAGapInTheHistory(t *testing.T) {
	t.Parallel()
	clitest.OnSQLite(t, func(t *testing.T, d clitest.Database) {
		clitest.Must(t, d.Env(), "migrate", "up")
		deliversAnEvent(t, d)
		d.Exec(t, "INSERT INTO outbox_history_gap VALUES (1, 1700000000, 1700000009, 99999999999)")
		const period = "between 2023-11-14T22:13:20Z and 2023-11-14T22:13:30Z"
		clitest.Must(t, d.Env(), "replay", "--since", "1h", "--dry-run")
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, d.Env(), "replay", "--dry-run", "--json").Out, `"history_gaps"`, `"from": "2023-11-14T22:13:20Z"`)
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, d.Env(), "replay", "--all").Out, period, "done=1")
		clitest.Contains(t, clitest.Exits(t, clitest.ExitFailed, d.Env(), "replay", "--all").Errors, period)
	})
}
