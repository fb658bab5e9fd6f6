package sqlite

import (
	"context"
	"database/sql"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// onEachConnection runs a test with the store's own connections, and with the application's only one.
func onEachConnection(t *testing.T, test func(t *testing.T, s *Store, db *sql.DB)) {
	t.Parallel()
	t.Run("own", func(t *testing.T) {
		s, db := newStore(t)
		test(t, s, db)
	})
	t.Run("borrowed", func(t *testing.T) {
		name, db := newFile(t)
		s := openStore(t, name, func(c *Config) { c.URL, c.DB = "", db })
		db.SetMaxOpenConns(1) // the test then sees a transaction that was left open
		test(t, s, db)
	})
}

// refuse fails a kind of statement. SQLite then leaves the transaction open, and would commit the rest.
func refuse(t *testing.T, db *sql.DB, statement string) {
	t.Helper()
	mustExec(t, db, `DROP TRIGGER IF EXISTS picky; CREATE TRIGGER picky BEFORE `+statement+` BEGIN SELECT RAISE(ABORT, 'refused'); END`)
}

func TestSettle_ARefusedStatementUndoesTheSettlement(t *testing.T) {
	onEachConnection(t, func(t *testing.T, s *Store, db *sql.DB) {
		insert(t, db, "orders", "k", "delivered", "dead", "blocked")
		rows := fetch(t, s, storeapi.FetchQuery{}).Rows
		st := storeapi.Settlement{
			Delivered: refs(rows[:1]), Dead: []storeapi.Death{{Ref: rows[1].Ref, Class: "c", Cause: "c"}},
			Marks: []storeapi.Mark{{Ref: rows[2].Ref, Held: storeapi.HeldBlocked}},
		}
		for _, statement := range []string{"INSERT ON outbox_dead", "DELETE ON outbox WHEN OLD.id = 2", "UPDATE ON outbox"} {
			refuse(t, db, statement)
			_, err := s.Settle(t.Context(), st)
			if left := count(t, db, `SELECT count(*) FROM outbox`); err == nil || left != len(rows) {
				t.Fatalf("%s was refused: %d rows are left, and the error is %v", statement, left, err)
			}
		}
	})
}

func TestSettle_ReportsAFailedCommitOnABorrowedConnection(t *testing.T) {
	t.Parallel()
	name, db := newFile(t)
	s := openStore(t, name, func(c *Config) { c.URL, c.DB = "", db })
	db.SetMaxOpenConns(1)
	insert(t, db, "orders", "k", "1")
	mustExec(t, db, `PRAGMA foreign_keys = ON;
		CREATE TABLE audit (event REFERENCES outbox (id) DEFERRABLE INITIALLY DEFERRED); INSERT INTO audit SELECT id FROM outbox`)
	_, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refs(fetch(t, s, storeapi.FetchQuery{}).Rows)})
	if err == nil || !strings.Contains(err.Error(), "FOREIGN KEY") || count(t, db, `SELECT count(*) FROM outbox`) != 1 {
		t.Errorf("got %v, want the commit's error and the row", err)
	}
}

func TestPromote_KeepsARowWhoseCopyIsRefused(t *testing.T) {
	onEachConnection(t, func(t *testing.T, s *Store, db *sql.DB) {
		mustExec(t, db, `INSERT INTO outbox (topic, queued_at, available_at) VALUES ('orders', 1600000000000, 1700000000000)`)
		refuse(t, db, "INSERT ON outbox")
		n, err := s.Promote(t.Context(), 10)
		if left := count(t, db, `SELECT count(*) FROM outbox`); err == nil || left != 1 {
			t.Errorf("%d rows are promoted and %d left, and the error is %v", n.Rows, left, err)
		}
	})
}

func TestCompete_AClaimThatRanOutMakesNoDeadLetter(t *testing.T) {
	t.Parallel()
	s, db := newStore(t)
	insert(t, db, "orders", "k", "1")
	_, err := s.Compete(t.Context(), storeapi.ClaimQuery{Rows: 1}, func(_ context.Context, rows []storeapi.Row) storeapi.Settlement {
		mustExec(t, db, `UPDATE outbox SET retry_at = retry_at + 1`) // another relay's claim
		return storeapi.Settlement{Dead: []storeapi.Death{{Ref: rows[0].Ref, Class: "c", Cause: "c"}}}
	})
	if left := count(t, db, `SELECT count(*) FROM outbox`); err == nil || left != 1 {
		t.Errorf("%d rows are left, and the error is %v", left, err)
	}
}
