package mysql

import (
	"testing"
	"time"

	"github.com/postrider/postrider/internal/sql/mysqlserver"
	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// peekAfter peeks with some rows in flight, all of them probed, and counts the SELECT statements.
func peekAfter(t *testing.T, store *Store, inFlight ...relay.Row) (f relay.Fetched, selects int) {
	t.Helper()
	q := relay.FetchQuery{Peek: true}
	for i := range inFlight {
		q.Skip = append(q.Skip, inFlight[i].ID)
	}
	q.Probe = q.Skip
	selects = counted(t, store, "Com_select", func() { f = fetchRows(t, store, q) })
	return f, selects
}

func TestPeek_OneStatementFindsWhatIsCommitted(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "outbox"})
		store := s.open(t)
		peek := func(inFlight []relay.Row, want ...int64) relay.Fetched {
			t.Helper()
			f, selects := peekAfter(t, store, inFlight...)
			wantIDs(t, f.Rows, want...)
			if selects != 1 || f.Server == "" || f.Exempt != mysqlserver.QuickPeek || len(f.Probed) != len(inFlight) {
				t.Errorf("%d statements gave %+v", selects, f)
			}
			return f
		}
		peek(nil)
		late, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		defer late.Rollback()
		_, err = late.ExecContext(t.Context(), s.names.Expand(outbox.MySQL, insertEvent))
		must(t, err)
		s.Exec(t, insertEvent)
		second := peek(nil, 2).Rows
		peek(second)
		must(t, late.Commit())
		if f := peek(second, 1); f.Probed[second[0].ID].EventID != second[0].EventID || string(f.Rows[0].Payload) != "x" {
			t.Errorf("after a late commit: %+v", f)
		}
		s.inSession(t, "TRUNCATE {{outbox}}", insertEvent, insertEvent, insertEvent)
		if got := peek(second, 1, 3).Probed[second[0].ID]; got.ID != second[0].ID || got.EventID == second[0].EventID {
			t.Errorf("a reused id is probed as %+v", got)
		}
	})
}

func TestPeek_ATransactionDecidesWhatOneStatementCannot(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertEvent)
		first := fetchRows(t, store, relay.FetchQuery{}).Rows[0]
		for _, step := range []struct {
			change  string
			want    outbox.ID
			selects []int // the single statement is tried only once, and not while a row is held
		}{{"UPDATE {{outbox}} SET held = 'blocked'", first.EventID, []int{3, 3}}, {"DELETE FROM {{outbox}}", outbox.ID{}, []int{4, 3}}} {
			s.Exec(t, step.change)
			fetchRows(t, store, relay.FetchQuery{})
			for _, want := range step.selects {
				f, selects := peekAfter(t, store, first)
				if got, ok := f.Probed[first.ID]; !ok || got.EventID != step.want || selects != want {
					t.Errorf("%s: probed %v in %d statements, want %d", step.change, f.Probed, selects, want)
				}
			}
		}

		fetchRows(t, store, relay.FetchQuery{})
		opened := store.db.opened.Load()
		store.db.opened.Store(&facts{server: opened.server, identity: "the primary behind a proxy"})
		if _, selects := peekAfter(t, store); selects != 3 {
			t.Errorf("%d statements after an answer from another server", selects)
		}
		store.db.opened.Store(opened)

		fetchRows(t, store, relay.FetchQuery{})
		must(t, store.SetPaused(t.Context(), relay.Control{Kind: "topic", Name: "t"}))
		if f, _ := peekAfter(t, store); len(f.Paused) != 1 {
			t.Errorf("an empty outbox has the pauses %v", f.Paused)
		}
	})
}

// A statement that waits to write its answer keeps DDL waiting, and the writers behind that.
func TestPeek_TheServerWaitsNoLongerThanInATransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		store := newSetup(t, d, outbox.Names{}).open(t)
		_, err := store.Fetch(silence.With(t.Context(), silence.Limits{Relay: 77 * time.Second}), relay.FetchQuery{Peek: true})
		must(t, err)
		must(t, store.db.run(t.Context(), work, "SELECT CONCAT(@@net_write_timeout, ' ', @@wait_timeout = @@global.wait_timeout)", func(v row) error {
			if text(v[0]) != "77 1" {
				t.Errorf("the session has %q", v[0])
			}
			return nil
		}))
	})
}

func TestPeek_IgnoresTheServersDefaults(t *testing.T) {
	tier.Full(t)
	onOwnServers(t, false, func(t *testing.T, p product) {
		server := p.start(t, testenv.MySQLConfig{})
		s := newSetup(t, newDatabase(t, server), outbox.Names{Prefix: "outbox"})
		s.Exec(t, "SET GLOBAL TRANSACTION ISOLATION LEVEL READ UNCOMMITTED; SET GLOBAL autocommit = 0")
		store := s.open(t)
		tx, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		defer tx.Rollback()
		_, err = tx.ExecContext(t.Context(), s.names.Expand(outbox.MySQL, insertEvent))
		must(t, err)
		wantIDs(t, fetchRows(t, store, relay.FetchQuery{Peek: true}).Rows)
		must(t, tx.Commit())
		wantIDs(t, fetchRows(t, store, relay.FetchQuery{Peek: true}).Rows, 1)

		s.Exec(t, "SET GLOBAL read_only = 1")
		defer s.Exec(t, "SET GLOBAL read_only = 0")
		if f, err := store.Fetch(t.Context(), relay.FetchQuery{Peek: true}); !isStale(err) {
			t.Errorf("a read-only server gave %d rows and %v", len(f.Rows), err)
		}
	})
}
