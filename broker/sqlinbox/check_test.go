package sqlinbox_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// problems joins what Check found, each with its hint.
func problems(t *testing.T, cfg sqlinbox.Config) string {
	t.Helper()
	found, err := newBroker(t, cfg).Check(t.Context())
	testutil.Must(t, err)
	var all []string
	for _, f := range found {
		if strings.Contains(f.Problem, "fsync") {
			continue // the tests' servers do without
		}
		if f.Hint == "" {
			t.Errorf("%s: no hint", f.Problem)
		}
		all = append(all, f.Problem)
	}
	return strings.Join(all, "; ")
}

func TestCheck_Postgres(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	s := newShard(t, pg, database)
	if got := problems(t, s.config(sqlinbox.Config{})); got != "" {
		t.Errorf("a good shard: %s", got)
	}
	if got := problems(t, s.config(sqlinbox.Config{Apply: "credit", Inbox: "seen"})); !strings.Contains(got, `no table`) || !strings.Contains(got, `no function`) {
		t.Errorf("without inbox and function: %q", got)
	}
	pg.Exec(t, database, fmt.Sprintf(`SET search_path = %s;
		REVOKE INSERT ON inbox FROM %[2]s; REVOKE EXECUTE ON FUNCTION apply_event FROM %[2]s; ALTER FUNCTION apply_event STABLE STRICT;
		ALTER ROLE %[2]s SET synchronous_commit = off`, s.schema, strings.TrimPrefix(s.schema, "shard_")))
	for _, want := range []string{"cannot be written", "cannot be called", "not volatile", "is STRICT", "before they are on the disk"} {
		if got := problems(t, s.config(sqlinbox.Config{})); !strings.Contains(got, want) {
			t.Errorf("%q does not say %q", got, want)
		}
	}
	if _, err := newBroker(t, sqlinbox.Config{URL: "sql+postgres://nobody@" + testenv.UnusedAddr(t) + "/x"}).Check(t.Context()); !relay.IsUnavailable(err) {
		t.Errorf("no server: %v, want unavailable", err)
	}
}

func TestPostgres_AStrictFunctionIsAnOutage(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	s := newShard(t, pg, database)
	pg.Exec(t, database, fmt.Sprintf("ALTER FUNCTION %s.apply_event STRICT", s.schema))
	b, tombstone := newBroker(t, s.config(sqlinbox.Config{})), event("gone")
	tombstone.Payload = nil
	if err := publishOne(t, b, tombstone); !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "accept_drops") {
		t.Errorf("%v, want an outage whose hint names accept_drops", err)
	}
	if err := publishOne(t, newBroker(t, s.config(sqlinbox.Config{AcceptDrops: true})), event("other")); err != nil {
		t.Errorf("with accept_drops: %v", err)
	}
	pg.Exec(t, database, fmt.Sprintf("ALTER FUNCTION %s.apply_event CALLED ON NULL INPUT", s.schema))
	before := len(s.read(t))
	if err := publishOne(t, b, tombstone); err != nil || len(s.read(t)) != before+1 {
		t.Errorf("the tombstone was not applied after the fix: %v", err)
	}
}

func TestCheck_SQLite(t *testing.T) {
	t.Parallel()
	s := newFile(t)
	if got := problems(t, s.config(sqlinbox.Config{})); got != "" {
		t.Errorf("a good file: %s", got)
	}
	if got := problems(t, s.config(sqlinbox.Config{Apply: "credit"})); !strings.Contains(got, "credit") {
		t.Errorf("without a table to write to: %q", got)
	}
}
