package operatortest

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"unicode"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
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
	d := clitest.NewFileDB(t).Migrated(t)
	env := append(d.Env(), "POSTRIDER_BROKER=file:"+t.TempDir()+"/out", "POSTRIDER_LOG__KEYS=plain", "POSTRIDER_LOG__LEVEL=debug")
	insert := func() {
		d.Exec(t, strings.ReplaceAll(`INSERT INTO outbox (topic, key, type, content_type, headers, payload)
			VALUES ('@', '@', '@', '@', json_object('@', '@'), '@')`, "@", controls))
	}
	check := func(more []string, args ...string) string {
		r := clitest.Program(t, append(more, env...), args...)
		wantPrintable(t, strings.Join(args, " "), r.Shown())
		if r.Code == clitest.ExitMistake {
			t.Errorf("%q: %s", args, r.Shown())
		}
		return r.Shown()
	}
	insert()
	check(nil, "relay", "--once")
	for _, format := range []string{"text", "json"} {
		insert()
		clitest.Contains(t, check([]string{
			"POSTRIDER_LOG__FORMAT=" + format, "POSTRIDER_ROUTES__0__DESTINATION={header.none}", "POSTRIDER_ROUTES__0__ON_FAILURE=dead_letter",
		}, "relay", "--once"), "[2J")
	}
	insert()
	insert()
	d.Exec(t, fmt.Sprintf(`UPDATE outbox SET held = 'blocked', last_error = '%[1]s' WHERE id = (SELECT min(id) FROM outbox);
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
	if clitest.DecodeJSON(t, clitest.Must(t, env, "events", "--json"), &listed); listed.Events[0].Type != controls {
		t.Errorf("the type is %q in JSON", listed.Events[0].Type)
	}
	api := "http://" + clitest.AdminAddress(t, clitest.StartRelay(t, env))
	for _, path := range []string{"/metrics", "/api/status", "/api/events?database=default&state=pending"} {
		_, text := clitest.Get(t, api+path)
		wantPrintable(t, path, text)
	}
}

func TestEvents_ALongTypeKeepsTheTableSmall(t *testing.T) {
	t.Parallel()
	d := clitest.NewFileDB(t).Migrated(t)
	d.Exec(t, `INSERT INTO outbox (topic, type, payload) VALUES ('t', '`+strings.Repeat("é", 100_000)+`', '1'), ('t', 'short', '2')`)
	if out := clitest.Must(t, d.Env(), "events"); len(out) > 1000 || !strings.Contains(out, "é…") {
		t.Errorf("%d bytes: %.1000s", len(out), out)
	}
}

// garbledTime matches a year outside of RFC 3339, and what an overflow makes of a duration.
var garbledTime = regexp.MustCompile(`\d{5}-\d\d-\d\dT|[ "]-\d{4}-\d\d-|2562047h|due in 0s|Inf`)

func TestCommands_TimesBeyondRFC3339(t *testing.T) {
	t.Parallel()
	inPostgres := []string{"'9999-12-31'", "'12000-01-01'", "'294276-12-31'", "'infinity'", "'0044-03-15 BC'", "'-infinity'"}
	check := func(t *testing.T, d clitest.Database, env []string, insert string, times []string) {
		t.Helper()
		commands := []string{"events", "events --state scheduled", "events --payload", "status", "why --key k"}
		paths := []string{"status", "counts?database=default", "events?database=default&state=pending", "events?database=default&state=scheduled&order=newest"}
		for i, at := range times {
			d.Exec(t, fmt.Sprintf(insert, at))
			commands = append(commands, fmt.Sprint("why ", i+1))
			paths = append(paths, fmt.Sprint("event?database=default&id=", i+1))
		}
		for _, command := range commands {
			for _, command := range []string{command, command + " --json"} {
				if r := clitest.Program(t, env, strings.Fields(command)...); r.Code != clitest.ExitFine || garbledTime.MatchString(r.Out) {
					t.Errorf("%s: exit %d\n%s", command, r.Code, r.Shown())
				}
			}
		}
		clitest.Must(t, env, "pause", "--topic", "t")
		api := "http://" + clitest.AdminAddress(t, clitest.StartRelay(t, append(env, "POSTRIDER_BROKER=stdout:"))) + "/api/"
		clitest.Answers(t, api+"events?database=default&state=pending", `"events":`) // the store is open
		for _, path := range paths {
			if code, text := clitest.Get(t, api+path); code != http.StatusOK || garbledTime.MatchString(text) {
				t.Errorf("%s: %d %s", path, code, text)
			}
		}
	}
	t.Run("own", func(t *testing.T) {
		clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
			times := inPostgres
			if d.IsFile() {
				times = []string{"253402214400000", "316516204800000", "9223372036854775807", "-63549360000000", "-9223372036854775807"}
			} else if d.MySQL != nil {
				times = []string{"'9999-12-31'", "'1000-01-01'"}
			}
			check(t, d.Migrated(t), d.Env(), `INSERT INTO outbox (topic, key, payload, created_at, available_at) VALUES ('t', 'k', '1', %[1]s, %[1]s)`, times)
			clitest.Contains(t, clitest.Must(t, d.Env(), "why", "1"), "due in more than 200 years")
			clitest.Contains(t, clitest.Must(t, d.Env(), "events", "--state", "scheduled", "--json"), `"due_at": "9999-12-31T`)
		})
	})
	t.Run("adopted", func(t *testing.T) {
		tier.Full(t)
		t.Parallel()
		d := clitest.NewPG(t)
		d.Exec(t, `CREATE TABLE jobs (id bigserial PRIMARY KEY, topic text, k text, payload text, created_at timestamptz, available_at timestamptz, sent_at timestamptz)`)
		env := append(d.Env(), "POSTRIDER_CONFIG="+clitest.PutFile(t, t.TempDir(), "postrider.yaml", `databases: [{table: jobs, prefix: postrider, columns:
  {id: id, topic: topic, key: k, payload: payload, created_at: created_at, available_at: available_at, sent: {column: sent_at, as: time}}}]`))
		clitest.Must(t, env, "migrate", "up")
		check(t, d, env, `INSERT INTO jobs (topic, k, payload, created_at, available_at) VALUES ('t', 'k', '1', %[1]s, %[1]s)`, inPostgres)
		clitest.Contains(t, clitest.Must(t, env, "events", "--state", "scheduled", "--json"), `"due_at": "9999-12-31T`)
	})
}
