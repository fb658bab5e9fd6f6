package sqlite

import (
	"database/sql"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// onFullDisk runs a test on a backlog whose disk has room for the log of its settlements, but not for a
// checkpoint after the log has grown. The test fails if the store adds a page to the database.
func onFullDisk(t *testing.T, test func(t *testing.T, s *Store, db *sql.DB, rows []storeapi.Row)) {
	t.Parallel()
	for _, connections := range []string{"own", "borrowed"} {
		t.Run(connections, func(t *testing.T) {
			t.Parallel()
			name, db := newFile(t)
			s := openStore(t, name, func(c *Config) {
				if connections == "borrowed" {
					c.URL, c.DB = "", db
				}
			})
			insert(t, db, "t", "k", slices.Repeat([]string{strings.Repeat("x", 1500)}, 100)...)
			mustExec(t, db, "PRAGMA wal_checkpoint(FULL)")
			s.db.freeSpace = func(string) (uint64, bool) { return 1 << 20, true }
			before := count(t, db, "PRAGMA page_count")
			test(t, s, db, fetch(t, s, storeapi.FetchQuery{}).Rows)
			if after := count(t, db, "PRAGMA page_count"); after > before {
				t.Errorf("the database has grown from %d to %d pages", before, after)
			}
		})
	}
}

func TestFullDisk_DeliveriesLeaveAGapInsteadOfNewPages(t *testing.T) {
	onFullDisk(t, func(t *testing.T, s *Store, db *sql.DB, rows []storeapi.Row) {
		if out := settle(t, s, storeapi.Settlement{Delivered: refs(rows)}); !errors.Is(out.History, errclass.ErrNoHistory) {
			t.Errorf("history: %v", out.History)
		}
		if left := count(t, db, "SELECT count(*) FROM outbox"); left != 0 {
			t.Errorf("%d events are left", left)
		}
	})
}

func TestFullDisk_DeadLettersWaitForFreedPages(t *testing.T) {
	onFullDisk(t, func(t *testing.T, s *Store, db *sql.DB, rows []storeapi.Row) {
		var failed storeapi.Settlement
		for _, row := range rows[:10] {
			failed.Dead = append(failed.Dead, storeapi.Death{Ref: row.Ref, Attempts: 1, Class: "rejected"})
		}
		if _, err := s.Settle(t.Context(), failed); errclass.TroubleOf(err) != "database: no space left" {
			t.Fatalf("dead letters without room: %v", err)
		}
		settle(t, s, storeapi.Settlement{Delivered: refs(rows[10:])})
		settle(t, s, failed)
		if dead := count(t, db, "SELECT count(*) FROM outbox_dead"); dead != 10 {
			t.Errorf("%d dead letters", dead)
		}
	})
}

// mattnError has the fields of an error of mattn/go-sqlite3.
type mattnError struct{ Code, ExtendedCode int }

func (mattnError) Error() string { return "disk I/O error" }

func TestFullDisk_AFailedWriteMayBeAQuota(t *testing.T) {
	for err, full := range map[mattnError]bool{{10, 778}: true, {10, 266}: false} { // a write and a read
		if isFull(err) != full || strings.Contains(spaceHint(err), "quota") != full {
			t.Errorf("%+v: full is %v, and the hint %q", err.ExtendedCode, isFull(err), spaceHint(err))
		}
	}
}
