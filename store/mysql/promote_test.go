package mysql

import (
	"context"
	"database/sql"
	"reflect"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

// A trigger stops the promotion in the middle of its INSERT, while a writer inserts.
func TestPromote_BlocksNoWriter(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "gated"})
		store := s.open(t)
		s.Exec(t, "INSERT INTO {{outbox}} (topic, queued_at, available_at) VALUES ('later', '2020-01-01', '2020-01-02')")
		s.Exec(t, "CREATE TRIGGER gate AFTER INSERT ON {{outbox}} FOR EACH ROW SET @gate = IF(NEW.topic = 'later', GET_LOCK(DATABASE(), 600), 0)")
		gate, err := s.DB.Conn(t.Context())
		must(t, err)
		defer gate.Close()
		if _, err := gate.ExecContext(t.Context(), "DO GET_LOCK(DATABASE(), 0)"); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { _, err := store.Promote(t.Context(), 10); done <- err }()
		eventually(t, "the promotion waits", func() bool {
			return s.Count(t, "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND STATE = 'User lock'") == 1
		})
		for _, statement := range []string{"SET innodb_lock_wait_timeout = 1", "INSERT INTO gated (topic) VALUES ('now')", "DO RELEASE_LOCK(DATABASE())"} {
			if _, err := gate.ExecContext(t.Context(), statement); err != nil {
				t.Errorf("%s: %v", statement, err)
			}
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestPromote_KeepsEveryValue(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		// Each event is there twice, due at once and scheduled. NULLs follow values.
		for _, queued := range []string{"'2020-01-03'", "'2020-01-01'"} {
			s.Exec(t, "INSERT INTO {{outbox}} (event_id, generation, topic, `key`, type, schema_version, subject_version, payload, headers, attempts, last_error, created_at, queued_at, available_at) VALUES "+
				`('00000000-0000-7000-8000-000000000001', 2, 't', 'ké ', 'ty🙂', 3, 9007199254740993, CONCAT(x'00ff', REPEAT('x', 100000)), '{"a": "é"}', 4, 'e', '2019-01-01 00:00:00.123456', `+queued+`, '2020-01-02 00:00:00.000001'),
				('00000000-0000-7000-8000-000000000002', 0, 't', '', NULL, NULL, NULL, NULL, NULL, 0, NULL, '2019-01-01', `+queued+`, '2020-01-02 00:00:01'),
				('00000000-0000-7000-8000-000000000003', 0, 't', '', '', NULL, NULL, '', NULL, 0, NULL, '2019-01-01', `+queued+`, '2020-01-02 00:00:02')`)
		}
		if n, err := store.Promote(t.Context(), 10); n.Rows != 3 || err != nil {
			t.Fatalf("promoted %d of 3, %v", n.Rows, err)
		}
		f, err := store.Fetch(t.Context(), storeapi.FetchQuery{Rows: 10, Bytes: 1 << 20})
		if err != nil || len(f.Rows) != 6 {
			t.Fatalf("%d of 6 rows, %v", len(f.Rows), err)
		}
		for i, want := range f.Rows[:3] {
			got := f.Rows[i+3]
			if got.ID, got.Queued = want.ID, want.Queued; !reflect.DeepEqual(got, want) {
				t.Errorf("event %d changed in the promotion", i+1)
			}
		}
	})
}

func TestPromote_PassesALockedSchedule(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, type, queued_at, available_at) "+
			`WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM r WHERE n < 160)
			SELECT 'many', CONCAT(a.n, '-', b.n), 'edit', '2020-01-01', '2020-01-02' FROM r a, r b`)
		s.Exec(t, "INSERT INTO {{outbox}} (topic, `key`, type, queued_at, available_at) "+
			`VALUES ('t', 'k', 'edit', '2020-01-01', '2020-01-03'), ('t', 'k', '', '2020-01-01', '2020-01-04'),
			('t', 'other', '', '2020-01-01', '2020-01-04'), ('t', '', '', '2020-01-01', '2020-01-04')`)
		tx, err := s.DB.BeginTx(t.Context(), &sql.TxOptions{Isolation: sql.LevelReadCommitted})
		must(t, err)
		defer tx.Rollback()
		_, err = tx.Exec(store.db.cfg.expand("UPDATE {{outbox}} SET type = 'edited' WHERE type = 'edit'"))
		must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // the tests' lock timeout is long
		defer cancel()
		if _, err := store.Promote(ctx, 1000); err == nil {
			t.Fatal("the first promotion has not met the lock")
		}
		if promoted, err := store.Promote(t.Context(), 1000); promoted.Rows != 2 || err != nil {
			t.Errorf("%d promoted, %v; want the other key and the row without one", promoted.Rows, err)
		}
	})
}

func TestKeep_ADelayHidesNoOtherError(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "delayed"})
		store := s.open(t)
		store.db.sql.oldDelivered = "DO ?; SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = 1205"
		if _, err := store.Keep(t.Context()); errclass.TroubleOf(err) != "database: locked" {
			t.Errorf("the delay alone: %v", err)
		}
		s.Exec(t, "RENAME TABLE {{lane}} TO elsewhere")
		defer s.Exec(t, "RENAME TABLE elsewhere TO {{lane}}")
		if _, err := store.Keep(t.Context()); errclass.TroubleOf(err) != "database: missing table" {
			t.Errorf("%s: %v", errclass.TroubleOf(err), err)
		}
	})
}
