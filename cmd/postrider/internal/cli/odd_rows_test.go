package cli

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"unicode"

	"github.com/postrider/postrider/internal/test/tier"
)

// controls has a C0 control, DEL, a C1 control and a direction override.
const controls = "x\x1b[2J\x7f\u009b\u202ey"

func wantPrintable(t *testing.T, what, text string) {
	t.Helper()
	if at := strings.IndexFunc(text, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) }); at >= 0 {
		t.Errorf("%s prints a control character: %q", what, text[max(0, at-80):min(at+20, len(text))])
	}
}

func TestCommands_PrintNoControlCharacters(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	env := append(d.env(), "POSTRIDER_BROKER=file:"+t.TempDir()+"/out", "POSTRIDER_LOG__KEYS=plain", "POSTRIDER_LOG__LEVEL=debug")
	insert := func() {
		d.exec(t, strings.ReplaceAll(`INSERT INTO outbox (topic, key, type, content_type, headers, payload)
			VALUES ('@', '@', '@', '@', json_object('@', '@'), '@')`, "@", controls))
	}
	check := func(more []string, args ...string) string {
		r := program(t, append(more, env...), args...)
		wantPrintable(t, strings.Join(args, " "), r.shown())
		if r.code == exitMistake {
			t.Errorf("%q: %s", args, r.shown())
		}
		return r.shown()
	}
	insert()
	check(nil, "relay", "--once")
	for _, format := range []string{"text", "json"} {
		insert()
		contains(t, check([]string{
			"POSTRIDER_LOG__FORMAT=" + format, "POSTRIDER_ROUTES__0__DESTINATION={header.none}", "POSTRIDER_ROUTES__0__ON_FAILURE=dead_letter",
		}, "relay", "--once"), "[2J")
	}
	insert()
	insert()
	d.exec(t, fmt.Sprintf(`UPDATE outbox SET held = 'blocked', last_error = '%[1]s' WHERE id = (SELECT min(id) FROM outbox);
		UPDATE outbox_dead SET cause = '%[1]s'`, controls))
	check(nil, "pause", "--topic", controls, "--reason", controls)
	for _, command := range []string{
		"events", "events --payload", "events --state delivered", "dead list", "dead list --payload", "why --key " + controls, "status", "doctor",
		"relay --dry-run --payload", "replay --dry-run --topic *", "retry --dry-run --topic *", "dead retry --dry-run --topic *",
		"dead discard --yes --topic * --reason " + controls, "operations list", "operations show 1 --events", "audit",
	} {
		check(nil, strings.Fields(command)...)
		check(nil, append(strings.Fields(command), "--json")...)
	}
	var listed struct{ Events []struct{ Type string } }
	if decodeJSON(t, must(t, env, "events", "--json"), &listed); listed.Events[0].Type != controls {
		t.Errorf("the type is %q in JSON", listed.Events[0].Type)
	}
	api := "http://" + adminAddress(t, startRelay(t, env))
	for _, path := range []string{"/metrics", "/api/status", "/api/events?database=default&state=pending"} {
		_, text := get(t, api+path)
		wantPrintable(t, path, text)
	}
}

func TestEvents_ALongTypeKeepsTheTableSmall(t *testing.T) {
	t.Parallel()
	d := newFileDB(t).migrated(t)
	d.exec(t, `INSERT INTO outbox (topic, type, payload) VALUES ('t', '`+strings.Repeat("é", 100_000)+`', '1'), ('t', 'short', '2')`)
	if out := must(t, d.env(), "events"); len(out) > 1000 || !strings.Contains(out, "é…") {
		t.Errorf("%d bytes: %.1000s", len(out), out)
	}
}

// garbledTime matches a year outside of RFC 3339, and what an overflow makes of a duration.
var garbledTime = regexp.MustCompile(`\d{5}-\d\d-\d\dT|[ "]-\d{4}-\d\d-|2562047h|due in 0s|Inf`)

func TestCommands_TimesBeyondRFC3339(t *testing.T) {
	t.Parallel()
	inPostgres := []string{"'9999-12-31'", "'12000-01-01'", "'294276-12-31'", "'infinity'", "'0044-03-15 BC'", "'-infinity'"}
	check := func(t *testing.T, d database, env []string, insert string, times []string) {
		t.Helper()
		commands := []string{"events", "events --state scheduled", "events --payload", "status", "why --key k"}
		paths := []string{"status", "counts?database=default", "events?database=default&state=pending", "events?database=default&state=scheduled&order=newest"}
		for i, at := range times {
			d.exec(t, fmt.Sprintf(insert, at))
			commands = append(commands, fmt.Sprint("why ", i+1))
			paths = append(paths, fmt.Sprint("event?database=default&id=", i+1))
		}
		for _, command := range commands {
			for _, command := range []string{command, command + " --json"} {
				if r := program(t, env, strings.Fields(command)...); r.code != exitFine || garbledTime.MatchString(r.out) {
					t.Errorf("%s: exit %d\n%s", command, r.code, r.shown())
				}
			}
		}
		must(t, env, "pause", "--topic", "t")
		api := "http://" + adminAddress(t, startRelay(t, append(env, "POSTRIDER_BROKER=stdout:"))) + "/api/"
		answers(t, api+"events?database=default&state=pending", `"events":`) // the store is open
		for _, path := range paths {
			if code, text := get(t, api+path); code != http.StatusOK || garbledTime.MatchString(text) {
				t.Errorf("%s: %d %s", path, code, text)
			}
		}
	}
	t.Run("own", func(t *testing.T) {
		eachKind(t, func(t *testing.T, d database) {
			times := inPostgres
			if d.isFile() {
				times = []string{"253402214400000", "316516204800000", "9223372036854775807", "-63549360000000", "-9223372036854775807"}
			} else if d.my != nil {
				times = []string{"'9999-12-31'", "'1000-01-01'"}
			}
			check(t, d.migrated(t), d.env(), `INSERT INTO outbox (topic, key, payload, created_at, available_at) VALUES ('t', 'k', '1', %[1]s, %[1]s)`, times)
			contains(t, must(t, d.env(), "why", "1"), "due in more than 200 years")
			contains(t, must(t, d.env(), "events", "--state", "scheduled", "--json"), `"due_at": "9999-12-31T`)
		})
	})
	t.Run("adopted", func(t *testing.T) {
		tier.Full(t)
		t.Parallel()
		d := newPG(t)
		d.exec(t, `CREATE TABLE jobs (id bigserial PRIMARY KEY, topic text, k text, payload text, created_at timestamptz, available_at timestamptz, sent_at timestamptz)`)
		env := append(d.env(), "POSTRIDER_CONFIG="+putFile(t, t.TempDir(), "postrider.yaml", `databases: [{table: jobs, prefix: postrider, columns:
  {id: id, topic: topic, key: k, payload: payload, created_at: created_at, available_at: available_at, sent: {column: sent_at, as: time}}}]`))
		must(t, env, "migrate", "up")
		check(t, d, env, `INSERT INTO jobs (topic, k, payload, created_at, available_at) VALUES ('t', 'k', '1', %[1]s, %[1]s)`, inPostgres)
		contains(t, must(t, env, "events", "--state", "scheduled", "--json"), `"due_at": "9999-12-31T`)
	})
}

func TestSpan_DoesNotOverflow(t *testing.T) {
	t.Parallel()
	if got := span(3e11); got != "2500000h" {
		t.Errorf("got %s", got)
	}
}
