package mysql

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// slowFetch starts another relay's fetch, which has the outbox open twice until the test ends. The
// outbox must have a ready row.
func (s *setup) slowFetch(t *testing.T) {
	t.Helper()
	peer, alias := s.open(t), rand.Text()
	peer.db.sql.allRows = s.names.Expand(outbox.MySQL, "\nSELECT BENCHMARK(1000000000000, SHA2(o.id, 256)) AS `"+alias+"`, (SELECT 1 FROM {{outbox}} h WHERE h.id = o.id) FROM {{outbox}} o WHERE TRUE ? LIMIT ?")
	peer.topics.short.waiting.Store(true) // so that a full fetch is a transaction
	var fetching sync.WaitGroup
	fetching.Go(func() { _, _ = peer.Fetch(context.WithoutCancel(t.Context()), storeapi.FetchQuery{}) })
	var session int
	eventually(t, "the slow fetch", func() bool {
		session = s.Count(t, "SELECT COALESCE(MAX(id), 0) FROM information_schema.PROCESSLIST WHERE id <> CONNECTION_ID() AND state IN ('executing', 'Sending data') AND LOCATE('"+alias+"', info) BETWEEN 1 AND 200")
		return session != 0
	})
	t.Cleanup(func() {
		_, err := s.DB.Exec(bind("KILL ?", session))
		must(t, err)
		fetching.Wait()
	})
}

func TestFloors_RiseWhileFetchesKeepTheOutboxOpen(t *testing.T) {
	onBoth(t, floorsRiseBesideFetches)
}

func floorsRiseBesideFetches(t *testing.T, d *database) {
	s := newSetup(t, d, outbox.Names{Prefix: "slow"})
	store := s.watching(t)
	proven := func() (high storeapi.RowID) {
		for range 2 {
			var err error
			_, high, err = store.Floors(t.Context(), storeapi.FloorQuery{})
			must(t, err)
		}
		return high
	}
	s.Exec(t, nextEvent+nextEvent)
	s.slowFetch(t)
	s.slowFetch(t)
	eventually(t, "floors", func() bool { return proven().Int() == 2 })

	finish := s.stalled(t, plainInsert)
	eventually(t, "the drawn id", func() bool { proven(); return store.floorer.drawn.Load() == 3 })
	if high := proven(); high.Int() != 2 {
		t.Errorf("proven up to %v while the insert of id 3 waits", high)
	}
	finish()
	eventually(t, "higher floors", func() bool { return proven().Int() == 3 })
}

func TestFloors_WithOtherProcessListsAndCaches(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	check := func(t *testing.T, server *testenv.MySQLServer) {
		d := newDatabase(t, server)
		t.Run("fetches", func(t *testing.T) { floorsRiseBesideFetches(t, d) })
		t.Run("writers", func(t *testing.T) { floorsStayBelowEachWriter(t, d) })
	}
	t.Run("MySQL", func(t *testing.T) {
		check(t, testenv.StartMySQL(t, testenv.MySQLConfig{Options: []string{"--performance-schema=ON", "--loose-performance-schema-show-processlist=ON"}}))
	})
	t.Run("MariaDB", func(t *testing.T) {
		check(t, testenv.StartMariaDB(t, testenv.MySQLConfig{Options: []string{"--thread-handling=pool-of-threads", "--query-cache-type=ON", "--query-cache-size=4M"}}))
	})
}

func TestFloors_StayBelowEachKindOfWriter(t *testing.T) {
	tier.Full(t)
	onBoth(t, floorsStayBelowEachWriter)
}

// The writers have another user than the store, whose process list therefore omits them.
func floorsStayBelowEachWriter(t *testing.T, d *database) {
	s := newSetup(t, d, outbox.Names{Prefix: "kinds"})
	s.Exec(t, "CREATE TABLE orders (n INT); CREATE VIEW events AS SELECT event_id, topic, created_at, queued_at FROM {{outbox}}")
	s.Exec(t, "CREATE TRIGGER announce AFTER INSERT ON orders FOR EACH ROW "+plainInsert)
	s.Exec(t, "CREATE PROCEDURE announce() "+plainInsert)
	s.Exec(t, "CREATE FUNCTION announced() RETURNS INT DETERMINISTIC BEGIN "+plainInsert+"; RETURN 1; END")
	for name, script := range map[string]string{
		"trigger":   "INSERT INTO orders VALUES (1)",
		"procedure": "CALL announce()",
		"function":  "SELECT announced()",
		"view":      "INSERT INTO events VALUES (UUID(), 't', UTC_TIMESTAMP(), UTC_TIMESTAMP())",
		"prepared":  `PREPARE p FROM "` + plainInsert + `"; EXECUTE p`,
		"XA":        "XA START 'kinds';" + plainInsert + "; XA END 'kinds'; XA PREPARE 'kinds'; XA COMMIT 'kinds'",
	} {
		t.Run(name, func(t *testing.T) {
			store := s.watching(t)
			s.Exec(t, script)
			q := s.floorsAbove(t, store)
			next := q.High.Int() + 1
			finish := s.stalled(t, script)
			eventually(t, "the drawn id", func() bool {
				q = storetest.RaiseFloors(t, store, q, q.High)
				return store.floorer.drawn.Load() == next
			})
			if q = storetest.RaiseFloors(t, store, q, q.High); q.High.Int() >= next {
				t.Errorf("proven up to %v while the insert of id %d waits", q.High, next)
			}
			finish()
			wantIDs(t, fetchRows(t, store, storetest.RaiseFloors(t, store, q, storeapi.IntID(next))).Rows, next)
		})
	}
}

func TestInsertWatch_AsksForItsTableByAPattern(t *testing.T) {
	for table, want := range map[string]string{
		"outbox":    "'outbox'",
		"shop_2":    "'shop_2'",
		"Outbox":    "'_utbox'",
		`it's\50%?`: "'it_s_50__'",
		"bücher":    "'b%cher'",
	} {
		if got := bind(queryInUse, rawSQL("app"), tablePattern(table)); !strings.HasSuffix(got, " LIKE "+want) {
			t.Errorf("table %q: %s, want the pattern %s", table, got, want)
		}
	}
}

// The pattern also matches the other table, which stays open.
func TestInsertWatch_CountsOnlyItsOwnTable(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "alike", Table: "Bücher_box"})
		s.Exec(t, "CREATE TABLE `bucher_box` (n INT)")
		s.Exec(t, "GRANT SELECT ON `bucher_box` TO "+d.relayUser)
		locker, err := d.db.Conn(t.Context())
		must(t, err)
		defer locker.Close()
		_, err = locker.ExecContext(t.Context(), "LOCK TABLES `bucher_box` READ")
		must(t, err)

		store := s.watching(t)
		s.Exec(t, plainInsert)
		if q := s.floorsAbove(t, store); q.High.Int() < 1 {
			t.Errorf("proven up to %v, want the first row", q.High)
		}
		_, err = locker.ExecContext(t.Context(), "UNLOCK TABLES")
		must(t, err)
	})
}

func TestInsertWatch_SubtractsOnlyFetchesThatHadItsOutboxOpen(t *testing.T) {
	watch := func(table string) insertWatch {
		return newInsertWatch(Config{Names: outbox.Names{Table: table}.WithDefaults(outbox.MySQL)})
	}
	process := func(w insertWatch, database, state string) row {
		query := w.label([]statement{{text: "\nSELECT 1 " + w.from}})[0].text
		return row{0: uint64(1), 3: []byte(database), 6: []byte(state), 7: []byte(strings.TrimSpace(query))}
	}
	w := watch("outbox")
	fetch, next := process(w, "app", "executing"), process(w, "app", "executing")
	mirrored := slices.Clone(fetch) // by a proxy, to another session
	mirrored[0] = uint64(2)
	always := func(v row) []row { return []row{v, v, v, v} }
	for name, c := range map[string]struct {
		lists []row
		want  int64
	}{
		"throughout":       {always(fetch), 1},
		"ended":            {always(fetch)[:3], 0},
		"ran again":        {[]row{fetch, fetch, next, next}, 0},
		"two copies ended": {[]row{fetch, mirrored, fetch, mirrored}, 0},
		"not yet open":     {always(process(w, "app", "Opening tables")), 0},
		"another database": {always(process(w, "other", "executing")), 0},
		"another outbox":   {always(process(watch("other"), "app", "executing")), 0},
		"idle":             {always(make(row, 8)), 0},
	} {
		seen := sightings{}
		for _, v := range c.lists {
			w.note(seen, "app", v)
		}
		if got := seen.openThroughout(); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
