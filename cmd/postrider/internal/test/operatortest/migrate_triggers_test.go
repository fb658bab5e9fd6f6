package operatortest

import (
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

const allTriggers = "outbox_check outbox_commit_order(ring)"

func wantTriggers(t *testing.T, d clitest.Database, want string) {
	t.Helper()
	if got := strings.Join(d.Texts(t, "SELECT tgname || CASE WHEN tgnargs > 0 THEN '(ring)' ELSE '' END FROM pg_trigger WHERE NOT tgisinternal ORDER BY 1"), " "); got != want {
		t.Fatalf("the triggers are %q, want %q", got, want)
	}
}

func TestNoTriggers_LastsUntilItIsUndone(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	env := d.Env()
	clitest.Contains(t, clitest.Exits(t, clitest.ExitFine, env, "migrate", "up", "--no-triggers").Shown(), "ran no-triggers", "inserts are no longer checked")
	clitest.Contains(t, clitest.Must(t, env, "migrate", "up", "--no-triggers"), "nothing to do")
	clitest.Contains(t, clitest.Must(t, env, "migrate", "up"), "nothing to do")
	d.Exec(t, clitest.Must(t, env, "migrate", "print", "--format", "sql"))
	wantTriggers(t, d, "")
	clitest.Contains(t, clitest.Must(t, env, "migrate", "status"), "no-triggers")
	clitest.Exits(t, clitest.ExitFailed, env, "migrate", "status", "--triggers")
	clitest.Contains(t, clitest.Program(t, env, "doctor").Out, "has no triggers", "migrate up --triggers")

	d.Exec(t, "INSERT INTO outbox (topic, available_at) VALUES ('', now() + '1 day')")
	clitest.Complains(t, env, clitest.ExitFailed, []string{"postrider cancel --id 1"}, "migrate", "up", "--triggers")
	wantTriggers(t, d, "")
	clitest.Must(t, env, "cancel", "--id", "1", "--yes")
	clitest.Must(t, append(env, "POSTRIDER_DATABASES__0__DOORBELL=off"), "migrate", "up", "--triggers")
	wantTriggers(t, d, "outbox_check outbox_commit_order")
	clitest.Contains(t, clitest.Must(t, env, "migrate", "up", "--triggers"), "ran triggers")
	wantTriggers(t, d, allTriggers)
	clitest.Exits(t, clitest.ExitFailed, env, "migrate", "status", "--no-triggers")
	if out := clitest.Must(t, env, "migrate", "status") + clitest.Program(t, env, "doctor").Out; strings.Contains(out, "no-triggers") {
		t.Error(out)
	}

	d.Exec(t, "DELETE FROM outbox_dead")
	clitest.Must(t, env, "migrate", "up", "--no-triggers")
	clitest.Must(t, env, "migrate", "down")
}

func TestDoctor_FindsAMissingOrderTrigger(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	const finding = "action (triggers)"
	for _, flags := range [][]string{nil, {"--consumer", "billing"}} { // a consumer's outbox needs none
		clitest.Must(t, d.Env(), append([]string{"migrate", "up"}, flags...)...)
		clitest.Contains(t, clitest.Must(t, d.Env(), append([]string{"migrate", "up", "--triggers"}, flags...)...), "nothing to do")
		if out := clitest.Program(t, d.Env(), append([]string{"doctor"}, flags...)...).Out; strings.Contains(out, finding) {
			t.Error(out)
		}
	}
	d.Exec(t, "ALTER TABLE outbox DISABLE TRIGGER outbox_commit_order")
	clitest.Contains(t, clitest.Program(t, d.Env(), "doctor").Out, finding, "order of their commits", "migrate up --triggers")
	clitest.Contains(t, clitest.Must(t, d.Env(), "migrate", "up", "--triggers"), "ran triggers")
	if out := clitest.Program(t, d.Env(), "doctor").Out; strings.Contains(out, finding) {
		t.Error(out)
	}
}

func TestNoTriggers_IsPrinted(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.NewPG(t)
	d.Exec(t, `CREATE SCHEMA "100%'s"`)
	printed := func(format, flag string) string {
		return clitest.Must(t, d.Env(), "migrate", "print", "--schema", "100%'s", "--format", format, flag)
	}
	d.Exec(t, printed("goose", "--no-triggers"))
	wantTriggers(t, d, "")
	d.Exec(t, printed("sql", "--triggers"))
	wantTriggers(t, d, allTriggers)
	// The numbered files keep their checksums.
	clitest.Contains(t, printed("flyway", "--no-triggers"), printed("flyway", "--no-triggers=false")+"\n-- file: R__triggers.sql")
}

func TestNoTriggers_IsRefusedWhereItCannotApply(t *testing.T) {
	t.Parallel()
	env := clitest.NewPG(t).Env()
	refused := func(env []string, want string, args ...string) {
		t.Helper()
		clitest.Complains(t, env, clitest.ExitMistake, []string{want}, slices.Concat([]string{"migrate"}, args, []string{"--no-triggers"})...)
	}
	refused(clitest.NewFileDB(t).Env(), "not for SQLite", "up")
	refused(nil, "not for MySQL", "print", "--dialect", "mysql")
	refused(env, "either", "up", "--triggers")
	refused(env, "with a hub", "up", "--schema", "tenant_*")
	refused(env, "only the attachment", "print", "--attach", "hub")
	refused(append(env, "POSTRIDER_DATABASES__0__DOORBELL=on"), "doorbell: on", "up")
	refused(env, "adopted table", "up", "--config", clitest.PutFile(t, t.TempDir(), "postrider.yaml",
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
			d := clitest.NewPG(t).Migrated(t)
			db, out := d.Connect(t), t.TempDir()+"/out"
			env := append(d.Env(), "POSTRIDER_BROKER=file:"+out, "POSTRIDER_DATABASES__0__CLAIM="+claim)
			await := func(want string) {
				t.Helper()
				testutil.Eventually(t, want, func() bool {
					return want == clitest.ValueOf(t, db, `SELECT format('%s held, %s dead, %s delivered',
						count(held), (SELECT count(*) FROM outbox_dead), (SELECT count(*) FROM outbox_delivered)) FROM outbox`)
				})
			}
			clitest.StartRelay(t, env)
			d.Exec(t, "INSERT INTO outbox (topic) VALUES ('t')")
			await("0 held, 0 dead, 1 delivered")
			clitest.Must(t, env, "migrate", "up", "--no-triggers")
			d.Exec(t, invalidRows)
			await("9 held, 4 dead, 4 delivered")
			if sent := clitest.ReadFile(t, out); strings.Contains(sent, "invalid") {
				t.Errorf("an invalid row was published: %s", sent)
			}
			clitest.Contains(t, clitest.Must(t, env, "events", "--state", "held", "--payload", "--json"),
				"topic is empty", "topic is longer than 255", "key is longer than 1024", "not a JSON object", "column held")
			clitest.Contains(t, clitest.Must(t, env, "dead", "list", "--json"), "topic is longer than 255", "key is longer than 1024")
			clitest.Contains(t, clitest.Program(t, env, "why", "--key", "held").Out, "column held")

			clitest.Must(t, env, "migrate", "up", "--triggers")
			d.Exec(t, "UPDATE outbox SET headers = NULL WHERE key = 'array'")
			clitest.Must(t, env, "retry", "--key", "array", "--yes")
			clitest.Must(t, env, "retry", "--key", "held", "--yes")
			await("7 held, 4 dead, 6 delivered")
			for _, id := range d.Texts(t, "SELECT id FROM outbox") {
				clitest.Must(t, env, "skip", "--id", id, "--yes")
			}
			clitest.Must(t, env, "dead", "discard", "--topic", "*", "--yes")
			await("0 held, 0 dead, 6 delivered")
		})
	}
}

func TestMigrate_AConsumersOutboxKeepsItsDoorbell(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t)
	for _, flags := range [][]string{nil, {"--no-triggers"}, {"--triggers"}} {
		clitest.Must(t, d.Env(), append([]string{"migrate", "up", "--consumer", "billing"}, flags...)...)
		if !slices.Contains(flags, "--no-triggers") {
			wantTriggers(t, d, "consume_billing_bell consume_billing_check")
		}
	}
}

func TestDoctor_NamesTheApplicationsTriggerOnTheOutbox(t *testing.T) {
	t.Parallel()
	d := clitest.NewPG(t).Migrated(t)
	d.Exec(t, `CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
		CREATE TRIGGER audit AFTER INSERT ON outbox EXECUTE FUNCTION note()`)
	if out := clitest.Program(t, d.Env(), "doctor").Out; strings.Count(out, "also fires") != 1 || !strings.Contains(out, "trigger audit") {
		t.Error(out)
	}
}
