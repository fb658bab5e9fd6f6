package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

const bothTriggers = "outbox_bell outbox_check"

func wantTriggers(t *testing.T, d database, want string) {
	t.Helper()
	if got := strings.Join(d.texts(t, "SELECT tgname FROM pg_trigger WHERE NOT tgisinternal ORDER BY 1"), " "); got != want {
		t.Fatalf("the triggers are %q, want %q", got, want)
	}
}

func TestNoTriggers_LastsUntilItIsUndone(t *testing.T) {
	t.Parallel()
	d := newPG(t)
	env := d.env()
	contains(t, exits(t, exitFine, env, "migrate", "up", "--no-triggers").shown(), "ran no-triggers", "the first two releases")
	contains(t, must(t, env, "migrate", "up", "--no-triggers"), "nothing to do")
	contains(t, must(t, env, "migrate", "up"), "nothing to do")
	d.exec(t, must(t, env, "migrate", "print", "--format", "sql"))
	wantTriggers(t, d, "")
	contains(t, must(t, env, "migrate", "status"), "no-triggers")
	exits(t, exitFailed, env, "migrate", "status", "--triggers")
	contains(t, program(t, env, "doctor").out, "has no triggers", "migrate up --triggers")

	d.exec(t, "INSERT INTO outbox (topic, available_at) VALUES ('', now() + '1 day')")
	complains(t, env, exitFailed, []string{"postrider cancel --id 1"}, "migrate", "up", "--triggers")
	wantTriggers(t, d, "")
	must(t, env, "cancel", "--id", "1", "--yes")
	must(t, append(env, "POSTRIDER_DATABASES__0__DOORBELL=off"), "migrate", "up", "--triggers")
	wantTriggers(t, d, "outbox_check")
	contains(t, must(t, env, "migrate", "up", "--triggers"), "ran triggers")
	wantTriggers(t, d, bothTriggers)
	exits(t, exitFailed, env, "migrate", "status", "--no-triggers")
	if out := must(t, env, "migrate", "status") + program(t, env, "doctor").out; strings.Contains(out, "no-triggers") {
		t.Error(out)
	}

	d.exec(t, "DELETE FROM outbox_dead")
	must(t, env, "migrate", "up", "--no-triggers")
	must(t, env, "migrate", "down")
}

func TestNoTriggers_IsPrinted(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := newPG(t)
	d.exec(t, `CREATE SCHEMA "100%'s"`)
	printed := func(format, flag string) string {
		return must(t, d.env(), "migrate", "print", "--schema", "100%'s", "--format", format, flag)
	}
	d.exec(t, printed("goose", "--no-triggers"))
	wantTriggers(t, d, "")
	d.exec(t, printed("sql", "--triggers"))
	wantTriggers(t, d, bothTriggers)
	// The numbered files keep their checksums.
	contains(t, printed("flyway", "--no-triggers"), printed("flyway", "--no-triggers=false")+"\n-- file: R__triggers.sql")
}

func TestNoTriggers_IsRefusedWhereItCannotApply(t *testing.T) {
	t.Parallel()
	env := newPG(t).env()
	refused := func(env []string, want string, args ...string) {
		t.Helper()
		complains(t, env, exitMistake, []string{want}, slices.Concat([]string{"migrate"}, args, []string{"--no-triggers"})...)
	}
	refused(newFileDB(t).env(), "not for SQLite", "up")
	refused(nil, "not for MySQL", "print", "--dialect", "mysql")
	refused(env, "either", "up", "--triggers")
	refused(env, "with a hub", "up", "--schema", "tenant_*")
	refused(env, "only the attachment", "print", "--attach", "hub")
	refused(append(env, "POSTRIDER_DATABASES__0__DOORBELL=on"), "doorbell: on", "up")
	refused(env, "adopted table", "up", "--config", putFile(t, t.TempDir(), "postrider.yaml",
		`databases: [{table: theirs, columns: {id: id, topic: =t, payload: body, sent: {column: sent_at, as: time}}}]`))
}

// invalidRows has nine rows to hold, four that fit into no index, and three valid ones.
const invalidRows = `
INSERT INTO outbox (topic, key, headers, held, available_at, type)
SELECT r.* FROM (SELECT string_agg(md5(n::text), '') FROM generate_series(1, 300) n) v(huge), LATERAL (VALUES
	('', '', NULL::jsonb, NULL, NULL::timestamptz, 'invalid'),
	('', 'k', NULL, NULL, NULL, 'invalid'),
	(repeat('é', 128), 'k', NULL, NULL, NULL, 'invalid'),
	('t', repeat('é', 513), NULL, NULL, NULL, 'invalid'),
	('t', left(huge, 2599), NULL, NULL, NULL, 'invalid'),
	('t', 'array', '["a"]', NULL, NULL, 'invalid'),
	('t', '', 'null', NULL, NULL, 'invalid'),
	('t', 'held', NULL, 'no', NULL, 'invalid'),
	('t', '', NULL, '', NULL, 'invalid'),
	('t', huge, NULL, NULL, NULL, 'invalid'),
	('t', huge, NULL, NULL, NULL, 'invalid'),
	('t', huge, NULL, NULL, clock_timestamp() + '1 day', 'invalid'),
	(huge, 'k', NULL, NULL, clock_timestamp() + '1 day', 'invalid'),
	('t', 'k', NULL, NULL, clock_timestamp() + '1 day', 'valid'),
	(repeat('t', 255), repeat('k', 1024), '{}', NULL, NULL, 'valid'),
	('t', '', NULL, NULL, NULL, 'valid')) r;
UPDATE outbox SET queued_at = now() - interval '1 hour', available_at = now() WHERE available_at IS NOT NULL`

func TestNoTriggers_ARunningRelayHoldsInvalidRows(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, claim := range []string{"lanes", "competing"} {
		t.Run(claim, func(t *testing.T) {
			t.Parallel()
			d := newPG(t).migrated(t)
			db, out := d.connect(t), t.TempDir()+"/out"
			env := append(d.env(), "POSTRIDER_BROKER=file:"+out, "POSTRIDER_DATABASES__0__CLAIM="+claim)
			await := func(want string) {
				t.Helper()
				testutil.Eventually(t, want, func() bool {
					return want == valueOf(t, db, `SELECT format('%s held, %s dead, %s delivered',
						count(held), (SELECT count(*) FROM outbox_dead), (SELECT count(*) FROM outbox_delivered)) FROM outbox`)
				})
			}
			startRelay(t, env)
			d.exec(t, "INSERT INTO outbox (topic) VALUES ('t')")
			await("0 held, 0 dead, 1 delivered")
			must(t, env, "migrate", "up", "--no-triggers")
			d.exec(t, invalidRows)
			await("9 held, 4 dead, 4 delivered")
			if sent := readFile(t, out); strings.Contains(sent, "invalid") {
				t.Errorf("an invalid row was published: %s", sent)
			}
			contains(t, must(t, env, "events", "--state", "held", "--payload", "--json"),
				"topic is empty", "topic is longer than 255", "key is longer than 1024", "not a JSON object", "column held")
			contains(t, must(t, env, "dead", "list", "--json"), "topic is longer than 255", "key is longer than 1024")
			contains(t, program(t, env, "why", "--key", "held").out, "column held")

			must(t, env, "migrate", "up", "--triggers")
			d.exec(t, "UPDATE outbox SET headers = NULL WHERE key = 'array'")
			must(t, env, "retry", "--key", "array", "--yes")
			must(t, env, "retry", "--key", "held", "--yes")
			await("7 held, 4 dead, 6 delivered")
			for _, id := range d.texts(t, "SELECT id FROM outbox") {
				must(t, env, "skip", "--id", id, "--yes")
			}
			must(t, env, "dead", "discard", "--topic", "*", "--yes")
			await("0 held, 0 dead, 6 delivered")
		})
	}
}
