package operatortest

import (
	"testing"

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// Before PostgreSQL 18, a disabled scan that cannot be avoided gives its plan a cost at which the
// server compiles it, for tens of milliseconds.
func TestPostgres15_CompilesNoPlan(t *testing.T) {
	t.Parallel()
	pg := testenv.StartPostgres(t, testenv.PGConfig{Version: 15, Settings: map[string]string{
		"jit": "on", "shared_preload_libraries": "pg_stat_statements", "pg_stat_statements.track": "all",
	}})
	d := clitest.Database{URL: pg.Database(t), PG: pg}
	d.Exec(t, "CREATE EXTENSION pg_stat_statements")
	compiled := func() []string { return d.Texts(t, "SELECT query FROM pg_stat_statements WHERE jit_functions > 0") }
	d.Exec(t, "SET LOCAL enable_seqscan = off; SELECT count(*) FROM pg_constraint WHERE confrelid = 1 AND contype = 'f'")
	if len(compiled()) == 0 {
		t.Fatal("the server does not compile such a plan, so this test would prove nothing")
	}
	d.Exec(t, "SELECT pg_stat_statements_reset()")

	env := append(d.Env(), "POSTRIDER_BROKER=stdout:")
	clitest.Must(t, env, "migrate", "up")
	const one = "INSERT INTO outbox (topic, key) VALUES ('t', 'k');"
	const many = "INSERT INTO outbox (topic, key) SELECT 't', g FROM generate_series(1, 150) g;"
	for _, c := range []struct{ writer, meanwhile string }{{one, one}, {one, many}, {one + one, one}, {many, many}} {
		tx := d.Begin(t, c.writer)
		d.Exec(t, c.meanwhile)
		testutil.Must(t, tx.Commit())
	}
	id := d.Texts(t, "SELECT event_id FROM outbox LIMIT 1")[0]
	for _, command := range [][]string{
		{"status"},
		{"relay", "--once"},
		{"replay", "--all", "--yes"},
		{"cancel", "--key", "k", "--yes"},
		{"dead", "retry", "--all", "--yes"},
		{"relay", "--once"},
		{"why", id},
		{"events", "--state", "delivered", "--key", "k", "--payload"},
	} {
		clitest.Must(t, env, command...)
	}
	clitest.Program(t, env, "doctor")
	for _, query := range compiled() {
		t.Errorf("the server has compiled:\n%s", query)
	}
}
