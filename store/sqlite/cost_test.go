package sqlite

import (
	"database/sql"
	"errors"
	"testing"

	"modernc.org/sqlite"

	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/internal/test/costtest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

var costExceptions = []costtest.Exception{
	{
		Calls: []string{"Compete"}, Counts: costtest.Rows, With: costtest.Backlog | costtest.Held | costtest.Scheduled,
		Reason: "a claim takes the oldest rows of all topics, and only the primary key has that order; it holds no lock meanwhile",
	},
}

// SQLite has no round trips, and its driver counts no rows. The meter takes pages for rows instead,
// in a file whose pages hold about five events.
func TestCost_SQLite(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	costtest.Run(t, func(t *testing.T) costtest.Outbox {
		name, db := newFile(t, "PRAGMA page_size = 512")
		db.SetMaxOpenConns(1)
		return costtest.Outbox{
			Store:      openStore(t, name, func(c *Config) { c.URL, c.DB = "", db }),
			Backend:    sqlops.New(db, outbox.SQLite, outbox.Names{}),
			Write:      costtest.WriteSQL(db, outbox.SQLite, outbox.Names{}),
			MarkBehind: costtest.MarkBehindSQL(application(t, name), outbox.SQLite, outbox.Names{}),
			Meter: func(t testing.TB, f func()) costtest.Cost {
				before := pagesVisited(t, db)
				f()
				return costtest.Cost{Rows: pagesVisited(t, db) - before}
			},
		}
	}, costExceptions...)
}

// pagesVisited takes a pool of one connection.
func pagesVisited(t testing.TB, db *sql.DB) (pages int64) {
	conn, err := db.Conn(t.Context())
	must(t, err)
	defer conn.Close()
	must(t, conn.Raw(func(raw any) error {
		hits, _, hitErr := raw.(sqlite.DBStatus).Status(sqlite.DBStatusCacheHit, false)
		misses, _, missErr := raw.(sqlite.DBStatus).Status(sqlite.DBStatusCacheMiss, false)
		pages = int64(hits + misses)
		return errors.Join(hitErr, missErr)
	}))
	return pages
}
