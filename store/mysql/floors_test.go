package mysql

import (
	"database/sql"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/horizon"
)

// insertRows returns a statement that inserts up to 65,536 rows. topic can use the number a.lane.
func insertRows(topic string, rows int) string {
	return fmt.Sprintf("INSERT INTO {{outbox}} (topic) SELECT %s FROM {{lane}} a, {{lane}} b WHERE b.lane * 256 + a.lane < %d ORDER BY b.lane, a.lane", topic, rows)
}

// watching opens a store that has seen the counter, so that the next insert allows a proof.
func (s *setup) watching(t testing.TB) *Store {
	t.Helper()
	store := s.open(t)
	_, _, err := store.Floors(t.Context(), storeapi.FloorQuery{})
	must(t, err)
	return store
}

// floorsAbove empties the outbox, and returns a query whose floors lie above its rows.
func (s *setup) floorsAbove(t testing.TB, store *Store) storeapi.FetchQuery {
	t.Helper()
	last := s.Count(t, "SELECT MAX(id) FROM {{outbox}}")
	s.Exec(t, "DELETE FROM {{outbox}}")
	return storetest.RaiseFloors(t, store, storeapi.FetchQuery{Rows: 5000}, storeapi.IntID(int64(last)))
}

// confirm makes the store check its proof, as a relay does every two seconds.
func confirm(t testing.TB, store *Store, q storeapi.FetchQuery) {
	t.Helper()
	eventually(t, "an answer", func() bool {
		_, _, err := store.Floors(t.Context(), storeapi.FloorQuery{Floors: q.Floors, High: q.High})
		return err == nil
	})
}

const plainInsert = "INSERT INTO {{outbox}} (topic) VALUES ('t')"

// stalled starts a script whose insert waits for a gap lock. It has its id, but not even a dirty read
// sees its row.
func (s *setup) stalled(t *testing.T, script string) (finish func()) {
	t.Helper()
	gap, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	must(t, err)
	t.Cleanup(func() { gap.Rollback() })
	_, err = gap.Exec(s.names.Expand(outbox.MySQL, "SELECT id FROM {{outbox}} FORCE INDEX (PRIMARY) WHERE id > 0 FOR UPDATE"))
	must(t, err)
	inserted := make(chan error, 1)
	go func() {
		_, err := s.DB.Exec(s.names.Expand(outbox.MySQL, script))
		inserted <- err
	}()
	return func() {
		must(t, gap.Rollback())
		must(t, <-inserted)
	}
}

func TestFloors_S06_StayBelowAnIDThatHasNoRowYet(t *testing.T) {
	onBothWith(t, "MariaDB MySQL", func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.watching(t)
		s.write(t, outbox.Event{Topic: "t"})
		q := s.floorsAbove(t, store)
		finish := s.stalled(t, plainInsert)
		eventually(t, "the drawn id", func() bool {
			q = storetest.RaiseFloors(t, store, q, q.High)
			return store.floorer.drawn.Load() == 2
		})
		if q = storetest.RaiseFloors(t, store, q, q.High); q.High.Int() != 1 {
			t.Errorf("proven up to %v while the insert of id 2 waits", q.High)
		}
		finish()
		if q = storetest.RaiseFloors(t, store, q, storeapi.IntID(2)); len(fetchRows(t, store, q).Rows) != 1 {
			t.Errorf("floors %v hide the row", q.Floors)
		}
	})
}

func TestFloors_StayBelowARowWhoseRemovalIsRolledBack(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.watching(t)
		s.Exec(t, insertRows("'t'", 3))
		tx, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		defer tx.Rollback()
		_, err = tx.Exec(s.names.Expand(outbox.MySQL, "DELETE FROM {{outbox}}"))
		must(t, err)
		if q := storetest.RaiseFloors(t, store, storeapi.FetchQuery{}, storeapi.IntID(3)); q.Floors["t"].Int() != 1 {
			t.Errorf("floors %v", q.Floors)
		}
	})
}

func TestFloors_HideNothingAfterIDsAreReused(t *testing.T) {
	const (
		truncate  = "TRUNCATE {{outbox}};"
		skipAhead = "INSERT INTO {{outbox}} (topic) VALUES ('t'); INSERT INTO {{outbox}} (id, topic) VALUES (5000, 't')"
		swap      = "CREATE TABLE copy LIKE {{outbox}}; DROP TABLE {{outbox}}; RENAME TABLE copy TO {{outbox}};"
		setBack   = "ALTER TABLE {{outbox}} AUTO_INCREMENT = 100"
	)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		for name, script := range map[string]string{
			"truncate":                  truncate + skipAhead,
			"swap":                      swap + skipAhead,
			"restore":                   swap + "INSERT INTO {{outbox}} (id, topic) VALUES (7, 't')",
			"set back":                  setBack,
			"set back and many events":  setBack + ";" + insertRows("'t'", 1100),
			"import just below a floor": "INSERT INTO {{outbox}} (id, topic) VALUES (990, 't')",
		} {
			t.Run(name, func(t *testing.T) {
				if name != "restore" {
					tier.Full(t)
				}
				s.Exec(t, truncate)
				fetching, proving, reporting := s.watching(t), s.watching(t), s.watching(t)
				s.Exec(t, "INSERT INTO {{outbox}} (id, topic) VALUES (1000, 't')")
				q := s.floorsAbove(t, fetching)
				old := storetest.RaiseFloors(t, proving, storeapi.FetchQuery{Rows: q.Rows}, q.High)
				fetchRows(t, reporting, storetest.RaiseFloors(t, reporting, storeapi.FetchQuery{}, q.High))
				s.Exec(t, script+"; INSERT INTO {{outbox}} (topic) VALUES ('t')")
				confirm(t, fetching, q)
				confirm(t, reporting, q)
				first, rows := s.Count(t, "SELECT MIN(id) FROM {{outbox}}"), s.Count(t, "SELECT COUNT(*) FROM {{outbox}}")
				check := func(what string, store *Store, q storeapi.FetchQuery) {
					if got := fetchRows(t, store, q).Rows; len(got) < min(rows, strangerRows) || got[0].ID.Int() != int64(first) {
						t.Errorf("%s: %d rows of %d, or not the first", what, len(got), rows)
					}
				}
				check("old floors", fetching, q)
				moved := old
				for range 3 {
					moved = storetest.RaiseFloors(t, proving, moved, storeapi.RowID{})
					s.write(t, outbox.Event{Topic: "t"})
					rows++
				}
				check("floors moved up before any fetch", proving, moved)
				check("old floors after a new proof", proving, old)
				if r, err := reporting.Report(t.Context()); err != nil || r.PendingEvents != int64(rows) {
					t.Errorf("report: %d events of %d, %v", r.PendingEvents, rows, err)
				}
			})
		}
	})
}

func TestFloors_WaitForTheRowsOfARestore(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		s.Exec(t, "ALTER TABLE {{outbox}} AUTO_INCREMENT = 5000")
		store := s.open(t)
		for range 3 {
			if _, high, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high != (storeapi.RowID{}) {
				t.Fatalf("proven up to %v before any writer has drawn an id: %v", high, err)
			}
		}
	})
}

func TestFloors_HideNothingBeyondTheirLimits(t *testing.T) {
	tier.Full(t)
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.watching(t)
		s.write(t, outbox.Event{Topic: "t"})
		q := s.floorsAbove(t, store)
		q.Without = []string{"paused"}
		s.Exec(t, insertRows("'paused'", max(10*freshRows, proofRows)+1))
		late := s.Begin(t)
		id := late.Insert(t, storeapi.Row{Key: storeapi.Key{Topic: "quiet"}})[0].ID
		moved := storetest.RaiseFloors(t, store, q, storeapi.IntID(id.Int()-1))
		if moved.High.Int() >= id.Int() {
			t.Errorf("proven up to %v while %v is uncommitted", moved.High, id)
		}
		late.Commit(t)
		for _, q := range []storeapi.FetchQuery{q, moved} {
			if got := fetchRows(t, store, q).Rows; len(got) != 1 {
				t.Errorf("%d rows of 1 with floors up to %v", len(got), q.High)
			}
		}
		s.Exec(t, insertRows("CONCAT(a.lane, '.', b.lane)", 10*floorTopics))
		if _, high, err := store.Floors(t.Context(), storeapi.FloorQuery{}); err != nil || high != (storeapi.RowID{}) {
			t.Errorf("floors up to %v for more topics than were listed: %v", high, err)
		}
	})
}

// The servers are private, because their counters and settings are global.
func TestFloors_OnAServerOfTheirOwn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, start := range map[string]func(testing.TB, testenv.MySQLConfig) *testenv.MySQLServer{"MariaDB": testenv.StartMariaDB, "MySQL": testenv.StartMySQL} {
		t.Run(name, func(t *testing.T) {
			s := newSetup(t, newDatabase(t, start(t, testenv.MySQLConfig{})), outbox.Names{Prefix: "own"})
			s.keepDeletedRows(t) // or the purge after one case would add to the pages of the next
			t.Run("one row causes no scan", newSetup(t, s.database, outbox.Names{Prefix: "one"}).oneRowCausesNoScan)
			t.Run("no peek passes deleted scheduled rows", newSetup(t, s.database, outbox.Names{Prefix: "peek"}).peeksSkipDeletedScheduledRows)
			t.Run("no peek passes deleted held rows", newSetup(t, s.database, outbox.Names{Prefix: "held"}).peeksSkipDeletedHeldRows)
			t.Run("no read passes the deleted rows", s.readsSkipDeletedRows)
			for name, change := range map[string]func(){
				"a restart":         func() { s.server.Kill(); s.server.Start() },
				"several primaries": func() { s.Exec(t, "SET GLOBAL auto_increment_increment = 2") },
			} {
				t.Run(name+" ends the proof", func(t *testing.T) { s.endsTheProof(t, change) })
			}
		})
	}
}

func (s *setup) endsTheProof(t *testing.T, change func()) {
	store := s.watching(t)
	s.Exec(t, "SET GLOBAL auto_increment_increment = 1;"+insertRows("'t'", 1000))
	q := s.floorsAbove(t, store)
	s.Exec(t, "INSERT INTO {{outbox}} (id, topic) VALUES (7, 't')") // shows whether the floors are used
	if len(fetchRows(t, store, q).Rows) != 0 {
		t.Fatal("the floors are not used")
	}
	change()
	eventually(t, "a connection", func() bool { _, err := store.Ping(t.Context()); return err == nil })
	confirm(t, store, q)
	eventually(t, "a fetch", func() bool {
		f, err := store.Fetch(t.Context(), q)
		if err == nil && len(f.Rows) != 1 {
			t.Error("the floors are still used")
		}
		return err == nil
	})
}

func (s *setup) readsSkipDeletedRows(t *testing.T) {
	store := s.watching(t)
	old, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelRepeatableRead})
	must(t, err)
	defer old.Rollback()
	_, err = old.Exec(s.names.Expand(outbox.MySQL, "SELECT * FROM {{version}}"))
	must(t, err)
	const topic = "LPAD(a.lane % 3, 250, 't')" // long, so that few rows fill many pages
	s.Exec(t, insertRows(topic, 30000)+"; UPDATE {{outbox}} SET `key` = CONCAT('other', id % 100)")
	s.Exec(t, insertRows("'a'", 65000)) // outbox_retry has no topic, so it needs more rows
	floored := s.floorsAbove(t, store)
	if n := s.pagesRead(t, func() (any, error) {
		keys, _, err := store.HeldKeys(t.Context(), storeapi.Key{}, 10)
		return keys, err
	}); n > 20 {
		t.Errorf("held keys: %d pages while nothing is held", n)
	}
	ofOneLane := storetest.RaiseFloors(t, store, storeapi.FetchQuery{Lanes: &driver.Lanes{1}}, floored.High)
	s.Exec(t, insertRows(topic, 6)+"; UPDATE {{outbox}} SET `key` = 'k', held = 'retry', retry_at = UTC_TIMESTAMP() ORDER BY id LIMIT 1")
	s.Exec(t, "UPDATE {{outbox}} SET `key` = id WHERE held IS NULL")
	s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`) VALUES (LPAD(0, 250, 't'), 'two'), (LPAD(0, 250, 't'), 'two')")
	pending := s.Look(t).Pending
	second, names := pending[len(pending)-1], []string{"a"}
	behind := storeapi.Split{Topic: second.Topic, Branches: names, Rows: []storeapi.SplitRow{{Ref: second.Ref, Key: "two", Branches: names}}}
	_, err = onetopic.SetBranches(t.Context(), store, behind.Topic, names)
	must(t, err)
	pages := func(q storeapi.FetchQuery) map[string]int {
		due := fetchRows(t, store, q).Due
		return map[string]int{
			"fetch":          s.pagesRead(t, func() (any, error) { return store.Fetch(t.Context(), q) }),
			"fetch by topic": s.pagesRead(t, func() (any, error) { return store.fetch(t.Context(), q, horizon.FloorsOf(q), nil) }),
			"retry":          s.pagesRead(t, func() (any, error) { return store.ReadKeys(t.Context(), due, 10) }),
			"split":          s.pagesRead(t, func() (any, error) { return onetopic.Split(t.Context(), store, behind) }),
			"report":         s.pagesRead(t, func() (any, error) { return store.Report(t.Context()) }),
			"floors":         s.pagesRead(t, func() (any, error) { return storetest.RaiseFloors(t, store, q, q.High), nil }),
		}
	}
	store.floorer.ofAllLanes.Load().at = time.Now().Add(time.Hour) // however slow the machine is
	with := pages(floored)
	fetchRows(t, store, ofOneLane)
	with["report"] = max(with["report"], s.pagesRead(t, func() (any, error) { return store.Report(t.Context()) }))
	without := pages(storeapi.FetchQuery{Rows: 100})
	t.Logf("pages without floors %v, with floors %v", without, with)
	for name := range with {
		// The deleted rows fill over 60 pages of the smallest index.
		if with[name] > 200 || with[name] > without[name]-40 {
			t.Errorf("%s: %d pages with floors, %d without", name, with[name], without[name])
		}
	}
}

// pagesRead returns InnoDB's read requests for a call. Background work only adds to them, so it
// takes the lowest of five.
func (s *setup) pagesRead(t *testing.T, call func() (any, error)) int {
	t.Helper()
	count := func() (n int) {
		must(t, s.DB.QueryRow("SHOW GLOBAL STATUS LIKE 'Innodb_buffer_pool_read_requests'").Scan(new(string), &n))
		return n
	}
	lowest := math.MaxInt
	for range 5 {
		before := count()
		_, err := call()
		must(t, err)
		lowest = min(lowest, count()-before)
	}
	return lowest
}
