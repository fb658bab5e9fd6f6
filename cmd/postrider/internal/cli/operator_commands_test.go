package cli

import (
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/internal/operate"
)

// acted is what the commands print with --json.
type acted struct {
	Plan      operate.Plan
	Operation operate.Operation
	Next      string
	Events    []struct {
		ID      string `json:"event_id"`
		Outcome string
		Payload []byte `json:"payload_base64"`
	}
}

func act(t *testing.T, env []string, args ...string) (a acted) {
	t.Helper()
	decodeJSON(t, must(t, env, append(args, "--json")...), &a)
	return a
}

// Key, payload and header are the canary, which program fails for wherever it is shown.
func TestActing_FromABlockedKeyToItsErasure(t *testing.T) {
	t.Parallel()
	eachKindWith(t, "postgres mariadb", func(t *testing.T, d database) {
		env := append(d.env(), "POSTRIDER_BROKER=file:"+t.TempDir()+"/out")
		must(t, env, "migrate", "up")
		id := strings.TrimSpace(must(t, env, "write", "--topic", "orders", "--key", canary, "--payload", canary, "--header", "h="+canary))
		other := strings.TrimSpace(must(t, env, "write", "--topic", "orders", "--key", "plain", "--payload", "\x1b[2J"))
		later := strings.TrimSpace(must(t, env, "write", "--topic", "orders", "--payload", "x", "--at", "24h"))
		d.exec(t, "UPDATE outbox SET held = 'blocked', last_error = 'too large' WHERE id = 1")

		contains(t, must(t, env, "events", "--state", "held"), id, "held:blocked", "too large")
		contains(t, must(t, env, "events", "--state", "scheduled"), later)
		contains(t, must(t, env, "events", other, "--payload", "--plain-keys"), `"\x1b[2J"`, "plain")
		first := act(t, env, "events", "--limit", "1")
		if second := act(t, env, "events", "--after", first.Next); first.Events[0].Payload != nil || len(second.Events) != 1 || second.Events[0].ID != other {
			t.Errorf("pages: %+v, %+v", first, second)
		}
		contains(t, must(t, env, "skip", "--key", canary, "--dry-run"), "skip: 1 selected", "nothing was changed")
		contains(t, must(t, env, "retry", "--key", canary), "finished: total=1 done=1")
		act(t, env, "skip", "--key", canary, "--by", "ann", "--reason", "ticket 17")
		contains(t, must(t, env, "dead", "list"), id, "dead:skipped")
		contains(t, must(t, env, "dead", "show", id), "too large", "--payload prints it")
		var asked strings.Builder
		run(t.Context(), []string{"dead", "show", id, "--payload", "--json"}, nil, &asked, &asked, env)
		contains(t, asked.String(), `"h": "`+canary, base64.StdEncoding.EncodeToString([]byte(canary)))
		must(t, env, "dead", "retry", id)
		must(t, env, "relay", "--once")
		contains(t, must(t, env, "prune", "--id", id), "(erase) finished")
		contains(t, must(t, env, "events", id, "--state", "delivered", "--payload"), "erased")
		contains(t, must(t, env, "replay", "--since", "24h"), "left out: 1", "inbox forget", "done=1")
		contains(t, must(t, env, "audit"), "ann", "skip 2", "ticket 17")
		contains(t, must(t, env, "operations", "list"), "dead retry")
	})
}

func TestActing_BadInputChangesNothing(t *testing.T) {
	t.Parallel()
	env := newFileDB(t).env()
	must(t, env, "migrate", "up")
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
		complains(t, env, exitMistake, []string{want, "hint: "}, strings.Fields(args)...)
	}
	for _, args := range []string{"retry --key nobody", "dead show 7", "prune --id 7", "resume --topic t", "operations continue 7"} {
		complains(t, env, exitFailed, []string{"hint: "}, strings.Fields(args)...)
	}
	complains(t, append(env, "POSTRIDER_DATABASES__0__RETENTION=0s"), exitMistake, []string{"retention is 0s"}, "replay", "--all")
	contains(t, must(t, env, "pause", "--topic", "t", "--dry-run"), "would be paused")
	contains(t, must(t, env, "audit", "--json"), `"audit": []`)
}

func TestActing_OnlyAYesConfirms(t *testing.T) {
	t.Parallel()
	for answer, want := range map[string]bool{"y\n": true, "Yes\r\n": true, "\n": false, "": false, "yellow\n": false} {
		if c := (&terminal{stdin: strings.NewReader(answer), stderr: io.Discard}); c.confirm(&operate.Plan{}) != want {
			t.Errorf("%q: want %t", answer, want)
		}
	}
}

// At one event a second the replay outlasts any delay of the kill.
func TestReplay_KilledLeavesAnExactAccount(t *testing.T) {
	t.Parallel()
	d := newPG(t).migrated(t)
	d.exec(t, `INSERT INTO outbox_delivered (slot, id, event_id, generation, topic, key, subject_version, content_type, created_at, queued_at, attempts)
		SELECT n % 8, n, gen_random_uuid(), 0, 't', 'k', n, '', now(), now(), 0 FROM generate_series(1, 600) n`)
	victim, progress := startProcess(t, append(os.Environ(), d.env()...), "replay", "--all", "--rate", "1")
	progress.Scan()
	victim.Process.Kill() //nolint:errcheck // the line tells whether it ran
	victim.Wait()         //nolint:errcheck // it was killed
	contains(t, progress.Text(), "running: total=600 done=1")

	complains(t, d.env(), exitFailed, []string{"another operation", "operations continue 1"}, "replay", "--all")
	d.exec(t, "UPDATE outbox_operation SET updated_at = now() - interval '2 minutes'")
	contains(t, must(t, d.env(), "status"), "stalled: replay", "operations continue 1")
	contains(t, must(t, d.env(), "status", "--json"), `"stalled_operations"`)
	must(t, d.env(), "operations", "abort", "1") // waits for a commit that the kill left on its way
	var done []string
	account := act(t, d.env(), "operations", "show", "1", "--events")
	for _, e := range account.Events {
		if e.Outcome == "done" {
			done = append(done, e.ID)
		}
	}
	if moved := d.pg.Query(t, d.url, "SELECT event_id::text FROM outbox ORDER BY id"); fmt.Sprint(moved) != fmt.Sprint(done) || account.Operation.Done != int64(len(moved)) {
		t.Errorf("moved %v, accounted for %v, %s", moved, done, account.Operation.Account())
	}
	contains(t, must(t, d.env(), "operations", "continue", "1", "--rate", "0"), "total=600 done=600 missed=0 left=0")
	got := d.pg.Query(t, d.url, `SELECT count(*) || ' ' || bool_and(n = subject_version) FROM (SELECT *, row_number() OVER (ORDER BY id) n FROM outbox) o`)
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
	env := append(newFileDB(t).migrated(t).env(), "POSTRIDER_BROKER="+hook.URL+"/in?allow_private=127.0.0.1")
	must(t, env, "write", "--topic", "orders", "--payload", "{}")
	r := startRelay(t, env)
	r.waitFor(t, "destination asked for a wait")
	eventually(t, func() bool { return strings.Contains(program(t, env, "status").out, "Retry-After") }, r.errors.String)
	contains(t, program(t, env, "status").out, "is tried again in ", "to end the wait: postrider resume --destination default/url")
	contains(t, program(t, env, "status", "--json").out, `"retry_in_seconds": 3`, `"resume": "default/url"`)
	mended.Store(true)
	contains(t, must(t, env, "resume", "--destination", "default/url", "--dry-run"), "would be ended")
	contains(t, must(t, env, "resume", "--destination", "default/url", "--json"), `"wait_ended": true`)
	eventually(t, arrived.Load, r.errors.String)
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
	d := newFileDB(t)
	env := append(d.env(), "POSTRIDER_BROKER="+hook.URL+"/in?allow_private=true", "POSTRIDER_RELAY__LEASE=20s", "POSTRIDER_RELAY__PUBLISH_TIMEOUT=10s")
	must(t, env, "migrate", "up")
	must(t, env, "write", "--topic", "orders", "--payload", "{}")
	r := startRelay(t, env)
	r.waitFor(t, "postrider resume --destination")
	r.stop()
	mended.Store(true)
	name := valueOf(t, d.connect(t), "SELECT name FROM outbox_control")
	complains(t, env, exitFailed, []string{"is not paused", name}, "resume", "--destination", "mistyped")
	contains(t, must(t, env, "resume", "--destination", name), "is resumed")
	eventually(t, arrived.Load, startRelay(t, env).errors.String)
}

func TestPrune_NamesWhatItKeepsOfAKey(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	d.exec(t, "INSERT INTO outbox (topic, key) VALUES ('t', 'k')")
	must(t, d.env(), "relay", "--once", "--broker", "stdout:")
	d.exec(t, `INSERT INTO outbox (topic, key, held, available_at) VALUES ('dead', 'k', NULL, NULL), ('t', 'other', NULL, NULL),
		('t', 'k', 'blocked', NULL), ('t', 'k', NULL, NULL), ('t', 'k', NULL, 99999999999999)`)
	must(t, d.env(), "cancel", "--topic", "dead", "--yes")
	contains(t, must(t, d.env(), "prune", "--key", "k", "--until", "0s", "--yes"), "1 selected", "3 waiting events", "1 dead letter")
	contains(t, program(t, d.env(), "prune", "--key", "k", "--until", "0s", "--json").out, `"kept_waiting": 3`, `"kept_dead": 1`)
}

func TestDeadRetry_PassesOverAnInvalidLetter(t *testing.T) {
	t.Parallel()
	eachKind(t, func(t *testing.T, d database) {
		d.migrated(t).exec(t, "INSERT INTO outbox (topic, type) VALUES ('t', 'a'), ('t', 'b'), ('t', 'c'), ('t', 'd'), ('t', 'e')")
		must(t, d.env(), "cancel", "--all", "--yes")
		d.exec(t, "UPDATE outbox_dead SET topic = '' WHERE type = 'b'")
		contains(t, fails(t, d.env(), "dead", "retry", "--all", "--yes"), "finished", "1 event", "invalid")
		for table, want := range map[string]string{"outbox": "acde", "outbox_dead": "b"} {
			if got := strings.Join(d.texts(t, "SELECT type FROM "+table+" ORDER BY id"), ""); got != want {
				t.Errorf("%s has %q, want %q", table, got, want)
			}
		}
	})
}

func TestReplay_FailsOverAGapInTheHistory(t *testing.T) {
	t.Parallel()
	onSQLite(t, func(t *testing.T, d database) {
		must(t, d.env(), "migrate", "up")
		d.deliversAnEvent(t)
		d.exec(t, "INSERT INTO outbox_history_gap VALUES (1, 1700000000, 1700000009, 99999999999)")
		const period = "between 2023-11-14T22:13:20Z and 2023-11-14T22:13:30Z"
		must(t, d.env(), "replay", "--since", "1h", "--dry-run")
		contains(t, exits(t, exitFailed, d.env(), "replay", "--dry-run", "--json").out, `"history_gaps"`, `"from": "2023-11-14T22:13:20Z"`)
		contains(t, exits(t, exitFailed, d.env(), "replay", "--all").out, period, "done=1")
		contains(t, exits(t, exitFailed, d.env(), "replay", "--all").errors, period)
	})
}
