package postgres

import (
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

func TestLocks_OnlyOneOnTheHistoryCostsHistory(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.insert(t, 3)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	for lock, want := range map[string]bool{
		`SELECT 'the lock has ended'`:           false,
		`CREATE INDEX ON {{outbox}} (type)`:     false,
		`UPDATE {{outbox}} SET type = 'edited'`: false,
		`LOCK {{outbox}}, {{delivered}}`:        false,
		`LOCK {{delivered}} IN SHARE MODE`:      true,
	} {
		tx, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		_, err = tx.Exec(s.names.Expand(outbox.Postgres, lock))
		must(t, err)
		if got := store.settler.historyAtFault(t.Context(), storeapi.Settlement{Delivered: refsOf(f.Rows)}, &pgconn.PgError{Code: "55P03"}); got != want {
			t.Errorf("%s: the history is given up: %t", lock, got)
		}
		must(t, tx.Rollback())
	}
	if n := s.Count(t, `SELECT count(*) FROM {{delivered}}`); n != 0 {
		t.Errorf("the probes have left %d rows in the history", n)
	}
}

func TestLocks_NameTheirHolder(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.insert(t, 1)
	f, err := fetchAll(t.Context(), store)
	must(t, err)
	for lock, want := range map[string]string{
		`UPDATE {{outbox}} SET type = 'edited'`:          "pid %d (user ",
		`SAVEPOINT s; DELETE FROM {{outbox}}; RELEASE s`: "another session, probably pid %d (user ",
	} {
		var pid int
		tx, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		must(t, tx.QueryRow(`SELECT pg_backend_pid()`).Scan(&pid))
		_, err = tx.Exec(s.names.Expand(outbox.Postgres, lock))
		must(t, err)
		locks, err := store.settler.FindLocks(t.Context(), refsOf(f.Rows))
		if err != nil || !strings.HasPrefix(locks[f.Rows[0].ID], fmt.Sprintf(want, pid)) {
			t.Errorf("%s by %d: %v, %v", lock, pid, locks, err)
		}
		must(t, tx.Rollback())
	}
}

func TestLocks_ARowDoesNotTakeItsSchemaDown(t *testing.T) {
	e, a, _ := twoTenants(t)
	s := e.open(t, impatient)
	a.put(t, "a1")
	a.put(t, "a2")
	rows := await(t, s, "a1", "a2")
	defer a.LockRow(t, rows[0])()
	if _, err := s.Settle(t.Context(), storeapi.Settlement{Delivered: refsOf(rows)}); !errors.Is(err, errLockedRow) {
		t.Fatal(err)
	}
	if locks, err := s.FindLocks(t.Context(), refsOf(rows)); err != nil || len(locks) != 1 || locks[rows[0].ID] == "" {
		t.Errorf("%v, %v", locks, err)
	}
	if deliver(t, s, rows[1:]); len(a.Look(t).Delivered) != 1 || troubleOf(s, a).Problem != "" {
		t.Errorf("troubles %v", s.Troubles())
	}
}

func TestPromote_PassesALockedSchedule(t *testing.T) {
	t.Parallel()
	s := newSetup(t, option{})
	store := s.open(t)
	s.Exec(t, "INSERT INTO {{outbox}} (topic, key, type, queued_at, available_at) "+
		"SELECT 'many', n, 'edit', '2020-01-01', '2020-01-02' FROM generate_series(1, 25000) n")
	s.Exec(t, "INSERT INTO {{outbox}} (topic, key, type, queued_at, available_at) "+
		`VALUES ('t', 'k', 'edit', '2020-01-01', '2020-01-03'), ('t', 'k', '', '2020-01-01', '2020-01-04'),
			('t', 'other', '', '2020-01-01', '2020-01-04'), ('t', '', '', '2020-01-01', '2020-01-04')`)
	tx, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadCommitted})
	must(t, err)
	defer tx.Rollback()
	_, err = tx.Exec(s.names.Expand(outbox.Postgres, "UPDATE {{outbox}} SET type = 'edited' WHERE type = 'edit'"))
	must(t, err)
	if promoted, err := store.Promote(t.Context(), 1000); promoted.Rows != 2 || err != nil {
		t.Errorf("%d promoted, %v; want the other key and the row without one", promoted.Rows, err)
	}
}
