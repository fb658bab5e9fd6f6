package mysql

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"testing"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// slowFetch starts another relay's fetch, which has the outbox open twice until the test ends. The
// outbox must have a ready row.
func (s *setup) slowFetch(t *testing.T) {
	t.Helper()
	peer, alias := s.open(t), rand.Text()
	peer.db.sql.allRows = s.names.Expand(outbox.MySQL, "\nSELECT BENCHMARK(1000000000000, SHA2(o.id, 256)) AS `"+alias+"`, (SELECT 1 FROM {{outbox}} h WHERE h.id = o.id), ? FROM {{outbox}} o WHERE TRUE ? LIMIT ?")
	var fetching sync.WaitGroup
	fetching.Go(func() { _, _ = peer.Fetch(context.WithoutCancel(t.Context()), relay.FetchQuery{}) })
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
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.watching(t)
		proven := func() (high relay.RowID) {
			for range 2 {
				var err error
				_, high, err = store.Floors(t.Context(), relay.FloorQuery{})
				must(t, err)
			}
			return high
		}
		s.Exec(t, nextEvent+nextEvent)
		s.slowFetch(t)
		s.slowFetch(t)
		eventually(t, "floors", func() bool { return proven().Int() == 2 })

		finish := s.stalledInsert(t)
		eventually(t, "the drawn id", func() bool { proven(); return store.floorer.drawn.Load() == 3 })
		if high := proven(); high.Int() != 2 {
			t.Errorf("proven up to %v while the insert of id 3 waits", high)
		}
		finish()
		eventually(t, "higher floors", func() bool { return proven().Int() == 3 })
	})
}

func TestInsertWatch_SubtractsOnlyFetchesThatHadItsOutboxOpen(t *testing.T) {
	watch := func(table string) insertWatch {
		return newInsertWatch(Config{Names: outbox.Names{Table: table}.WithDefaults(outbox.MySQL)})
	}
	process := func(w insertWatch, database, state string) row {
		query := w.label([]statement{{text: "\nSELECT 1 " + w.from}})[0].text
		return row{3: []byte(database), 6: []byte(state), 7: []byte(strings.TrimSpace(query))}
	}
	w := watch("outbox")
	fetch, next := process(w, "app", "executing"), process(w, "app", "executing")
	always := func(v row) []row { return []row{v, v, v, v} }
	for name, c := range map[string]struct {
		lists []row
		want  int64
	}{
		"throughout":       {always(fetch), 1},
		"ended":            {always(fetch)[:3], 0},
		"ran again":        {[]row{fetch, fetch, next, next}, 0},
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
