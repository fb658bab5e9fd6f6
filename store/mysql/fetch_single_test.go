package mysql

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mysql/mysqlserver"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
)

// peekAfter peeks with some rows in flight, all of them probed, and counts the SELECT statements.
func peekAfter(t *testing.T, store *Store, inFlight ...storeapi.Row) (f storeapi.Fetched, selects int) {
	t.Helper()
	q := storeapi.FetchQuery{Peek: true}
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
		peek := func(inFlight []storeapi.Row, want ...int64) storeapi.Fetched {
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
		first := fetchRows(t, store, storeapi.FetchQuery{}).Rows[0]
		probe := func(state string, want outbox.ID, statements ...int) {
			t.Helper()
			for _, wantSelects := range statements {
				f, selects := peekAfter(t, store, first)
				if got, ok := f.Probed[first.ID]; !ok || got.EventID != want || selects != wantSelects {
					t.Errorf("%s: probed %v in %d statements, want %d", state, f.Probed, selects, wantSelects)
				}
			}
		}
		s.Exec(t, "UPDATE {{outbox}} SET held = 'blocked'")
		fetchRows(t, store, storeapi.FetchQuery{})
		probe("held", first.EventID, 4, 3, 4, 3, 3, 3, 4) // the single statement is tried ever more rarely

		s.Exec(t, "DELETE FROM {{outbox}}")
		store = s.open(t)
		probe("gone", outbox.ID{}, 1, 1)

		opened := store.db.opened.Load()
		store.db.opened.Store(&facts{server: opened.server, identity: "the primary behind a proxy"})
		if _, selects := peekAfter(t, store); selects != 3 {
			t.Errorf("%d statements after an answer from another server", selects)
		}
	})
}

func TestPeek_OneStatementConfirmsThePausesAndBranches(t *testing.T) {
	onBothWith(t, "MariaDB MySQL", func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		for _, change := range []string{
			"INSERT INTO {{control}} (kind, name) VALUES ('topic', 'a'), ('" + storeapi.ControlBranches + "', 'ü')",
			"UPDATE {{control}} SET `by` = 'x ', reason = 'y'",
			"UPDATE {{control}} SET `by` = 'x', reason = ' y'",
			"UPDATE {{control}} SET reason = ' Y' WHERE name = 'a'",
			"UPDATE {{control}} SET since = since + INTERVAL 1 MICROSECOND",
			"UPDATE {{control}} SET name = 'b' WHERE name = 'a'",
			"DELETE FROM {{control}}",
		} {
			s.Exec(t, change)
			changed, selects := peekAfter(t, store)
			if selects == 1 || len(changed.Paused) != s.Count(t, "SELECT COUNT(*) FROM {{control}}") {
				t.Errorf("%s: %v in %d statements", change, changed.Paused, selects)
			}
			if again, selects := peekAfter(t, store); selects != 1 || !slices.Equal(again.Paused, changed.Paused) {
				t.Errorf("%s: then %v in %d statements", change, again.Paused, selects)
			}
		}
	})
}

func TestPeek_OneStatementLeavesOutLanesAndTopics(t *testing.T) {
	onBothWith(t, "MariaDB MySQL", func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		var lanes driver.Lanes
		for _, key := range []string{"mine", "sent", "closed"} {
			lanes.Add(storeapi.LaneOf(key, outbox.ID{}))
		}
		const blocked = "INSERT INTO {{outbox}} (topic, `key`, held) VALUES ('t', 'closed', 'blocked')"
		for name, c := range map[string]struct {
			before string
			floors bool
			closed int
		}{
			"nothing waits":       {before: "DO 0"},
			"a paused backlog":    {before: insertRows("'paused'", 2*shortRows) + "; UPDATE {{outbox}} SET held = 'blocked' LIMIT 1"},
			"a scheduled row":     {before: "INSERT INTO {{outbox}} (topic, available_at) VALUES ('t', UTC_TIMESTAMP() + INTERVAL 1 DAY)"},
			"a held row":          {before: blocked, closed: 1},
			"floors":              {before: "DO 0", floors: true},
			"floors and held row": {before: blocked, floors: true, closed: 1},
		} {
			store, q := s.open(t), storeapi.FetchQuery{}
			if c.floors {
				store, q, _ = s.highFloors(t)
			}
			q.Lanes, q.Without = &lanes, []string{"other", "paused"}
			s.Exec(t, "DELETE FROM {{outbox}}; "+c.before+"; INSERT INTO {{outbox}} (topic, `key`) VALUES ('t', 'sent')")
			sent := fetchRows(t, store, q).Rows[0]
			q.Peek, q.Skip, q.Probe = true, []storeapi.RowID{sent.ID}, []storeapi.RowID{sent.ID}
			fetchRows(t, store, q)
			s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, payload) VALUES ('t', 'theirs', '1'), ('paused', 'mine', '2'), ('t', 'mine', '3'), ('t', 'closed', '4')")
			var f storeapi.Fetched
			selects := counted(t, store, "Com_select", func() { f = fetchRows(t, store, q) })
			if selects != 1 || len(f.Rows) != 2-c.closed || len(f.Closed) != c.closed {
				t.Fatalf("%s: %d statements gave %+v", name, selects, f)
			}
			if string(f.Rows[0].Payload) != "3" || f.Probed[sent.ID].EventID != sent.EventID {
				t.Errorf("%s: %+v", name, f)
			}
		}
	})
}

func TestFetch_OneStatementNoticesWhatBeginsToWait(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, "INSERT INTO {{outbox}} (topic, available_at) VALUES ('t', UTC_TIMESTAMP() + INTERVAL 1 HOUR)")
		if f := fetchRows(t, store, storeapi.FetchQuery{Lanes: &driver.Lanes{}}); f.Next <= 0 {
			t.Errorf("the next row is due in %v", f.Next)
		}
		if _, selects := peekAfter(t, store); selects != 1 {
			t.Errorf("a peek beside a scheduled row takes %d statements", selects)
		}
		s.Exec(t, nextRetry+nextEvent)
		if f, _ := peekAfter(t, store); len(f.Rows) != 0 || len(f.Closed) != 1 {
			t.Errorf("%d open and %d closed rows behind a new retry", len(f.Rows), len(f.Closed))
		}
		s.Exec(t, "DELETE FROM {{outbox}}")
		fetchRows(t, store, storeapi.FetchQuery{})
		if selects := counted(t, store, "Com_select", func() { fetchRows(t, store, storeapi.FetchQuery{}) }); selects != 1 {
			t.Errorf("a full fetch takes %d statements after the waiting rows have gone", selects)
		}
	})
}

func TestPlan_LooksUpEachRowsKeyOnlyWhileThatIsCheap(t *testing.T) {
	keyed := func(keys ...string) (rows []storeapi.Row) {
		for i, key := range keys {
			rows = append(rows, storeapi.Row{Ref: storeapi.Ref{ID: storeapi.IntID(int64(i + 1))}, Key: storeapi.Key{Topic: "t", Key: key}})
		}
		return rows
	}
	for name, c := range map[string]struct {
		last     storeapi.Fetched
		bytes    int64
		inFlight int
		want     bool
	}{
		"distinct keys":  {last: storeapi.Fetched{Rows: keyed("a", "b", "", "")}, want: true},
		"a key twice":    {last: storeapi.Fetched{Closed: keyed("a", "a")}},
		"many rows":      {last: storeapi.Fetched{Rows: make([]storeapi.Row, fewRows)}},
		"a large row":    {last: storeapi.Fetched{Rows: keyed("a")}, bytes: fewBytes},
		"many in flight": {inFlight: fewSkipped + 1},
	} {
		var g shortGuess
		g.waiting.Store(true)
		g.learn(&fetch{q: storeapi.FetchQuery{Bytes: c.bytes}, out: c.last, held: true})
		g.learn(&fetch{held: true}) // an empty fetch changes nothing
		q := storeapi.FetchQuery{Peek: true}
		for id := range int64(c.inFlight) {
			q.Skip = append(q.Skip, storeapi.IntID(id+1))
		}
		if got := g.planSingle(q, nil, 0) != nil; got != c.want {
			t.Errorf("%s: a single statement: %t", name, got)
		}
	}
}

func TestFetch_SkipsRowsInFlightWhateverTheirIDs(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "far"})
		store := s.open(t)
		ids := []int64{math.MinInt64 + 1, -1, 1, 2, mappedIDs, 10 * mappedIDs, 1<<32 + 1, 1 << 62}
		for _, id := range ids {
			s.Exec(t, bind("INSERT INTO {{outbox}} (id, topic) VALUES (?, 't')", id))
		}
		for _, skipped := range [][]int64{{1}, {-1, 1}, {1, mappedIDs}, {1, 10 * mappedIDs}, {1 << 62}} {
			q := storeapi.FetchQuery{Peek: true}
			for _, id := range skipped {
				q.Skip = append(q.Skip, storeapi.IntID(id))
			}
			wantIDs(t, fetchRows(t, store, q).Rows, slices.DeleteFunc(slices.Clone(ids), func(id int64) bool { return slices.Contains(skipped, id) })...)
		}
	})
}

// A statement that waits to write its answer keeps DDL waiting, and the writers behind that.
func TestPeek_TheServerWaitsNoLongerThanInATransaction(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		store := newSetup(t, d, outbox.Names{}).open(t)
		_, err := store.Fetch(silence.With(t.Context(), silence.Limits{Relay: 77 * time.Second}), storeapi.FetchQuery{Peek: true})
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
		wantIDs(t, fetchRows(t, store, storeapi.FetchQuery{Peek: true}).Rows)
		must(t, tx.Commit())
		wantIDs(t, fetchRows(t, store, storeapi.FetchQuery{Peek: true}).Rows, 1)

		s.Exec(t, "SET GLOBAL read_only = 1")
		defer s.Exec(t, "SET GLOBAL read_only = 0")
		if f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Peek: true}); !isStale(err) {
			t.Errorf("a read-only server gave %d rows and %v", len(f.Rows), err)
		}
	})
}
