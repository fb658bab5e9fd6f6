package postgres

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
)

// A call that times out loses its connection and all that was prepared on it. If the first
// call on a connection took many round trips, a distant relay would never get past that call.
func TestPrepared_AFirstCallTakesTwoRoundTrips(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	proxy := testenv.Proxy(t, s.pg.Addr())
	store := s.open(t, func(c *Config) { c.URL = proxy.URL(t, s.relay) })
	fence, err := store.Join(t.Context(), driver.Member{Fence: driver.Fence{Instance: "a"}, Claim: spec.ClaimLanes})
	must(t, err)
	for name, call := range map[string]func() error{
		"renew": func() error { _, err := store.Renew(t.Context(), fence, ""); return err },
		"claim": func() error { _, err := store.Claim(t.Context(), fence, storeapi.AllLanes); return err },
		"evict": func() error {
			_, err := store.Evict(t.Context(), fence, driver.Member{Fence: driver.Fence{Instance: "b"}})
			return err
		},
	} {
		third := proxy.CutAt(3)
		if err := call(); err != nil || third() {
			t.Fatalf("%s: made a third request: %v; error: %v", name, third(), err)
		}
	}
	proxy.CutAt(0)
}

// The server keeps the statements that it prepared before the one that failed, and refuses
// to prepare a name twice.
func TestPrepared_AConnectionServesOnAfterAStatementWasRefused(t *testing.T) {
	t.Parallel()
	store := newSetup(t, option{}).open(t, func(c *Config) { c.MaxConns = 1 })
	before, after := statement{sql: "SELECT 'before'"}, statement{sql: "SELECT 'after'"}
	const undefinedTable = "42P01"
	if err := store.db.run(t.Context(), nil, before, statement{sql: "SELECT FROM missing"}, after); sqlcode.State(err) != undefinedTable {
		t.Fatalf("error %v, want that of the missing table", err)
	}
	var named int64
	count := statement{
		sql: "SELECT count(*) FROM pg_prepared_statements WHERE statement IN ('SELECT ''before''', 'SELECT ''after''')",
		row: func(v [][]byte) error { named = int8Value(v[0]); return nil },
	}
	must(t, store.db.run(t.Context(), nil, before, after, after, count))
	if named != 2 {
		t.Errorf("%d of the two statements are prepared", named)
	}
}

// Behind a pooler that passes for the server, a session can hold a name that another client gave.
func TestPrepared_ANameThatIsTakenEndsNaming(t *testing.T) {
	t.Parallel()
	store := newSetup(t, option{}).open(t)
	taken := []statement{{sql: "SELECT 'taken'"}}
	conn, err := store.db.acquireFor(t.Context(), connpool.Lease)
	must(t, err)
	pg := conn.Value
	_, err = store.db.naming.Direct(t.Context(), pg)
	must(t, err)
	must(t, name(t.Context(), pg, store.db.configure(silence.Limits{}, nil), taken))
	delete(namesOn(pg), taken[0].sql)

	const duplicateStatement = "42P05"
	if err := store.db.runOn(t.Context(), conn, nil, taken); sqlcode.State(err) != duplicateStatement {
		t.Fatalf("error %v, want that of a name that is taken", err)
	}
	if !store.db.naming.Ended() {
		t.Error("the store still names its statements")
	}
}
