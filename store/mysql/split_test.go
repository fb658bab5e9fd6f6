package mysql

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/outbox"
)

// splitOfAll records the branches a and b for the topic t, and returns the split of all rows.
func splitOfAll(t *testing.T, store *Store) storeapi.Split {
	t.Helper()
	split := storeapi.Split{Topic: "t", Branches: []string{"a", "b"}}
	_, err := onetopic.SetBranches(t.Context(), store, "t", split.Branches)
	must(t, err)
	for _, r := range fetchRows(t, store, storeapi.FetchQuery{}).Rows {
		split.Rows = append(split.Rows, storeapi.SplitRow{Ref: r.Ref, Key: r.Key.Key, Branches: split.Branches})
	}
	return split
}

// A trigger stops the split in the middle of its INSERT, while a writer inserts.
func TestSplit_BlocksNoWriter(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "gated"})
		store := s.open(t)
		s.Exec(t, insertRows("'t'", 20))
		split := splitOfAll(t, store)
		s.Exec(t, "CREATE TRIGGER gate AFTER INSERT ON {{outbox}} FOR EACH ROW SET @gate = IF(NEW.topic LIKE '%b', GET_LOCK(DATABASE(), 600), 0)")
		gate, err := s.DB.Conn(t.Context())
		must(t, err)
		defer gate.Close()
		if _, err := gate.ExecContext(t.Context(), "DO GET_LOCK(DATABASE(), 0)"); err != nil {
			t.Fatal(err)
		}
		done := make(chan error, 1)
		go func() { _, err := onetopic.Split(t.Context(), store, split); done <- err }()
		eventually(t, "the split waits", func() bool {
			return s.Count(t, "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE DB = DATABASE() AND STATE = 'User lock'") == 1
		})
		for _, statement := range []string{"SET innodb_lock_wait_timeout = 1", "INSERT INTO gated (topic) VALUES ('t'), ('s'), ('u')", "DO RELEASE_LOCK(DATABASE())"} {
			if _, err := gate.ExecContext(t.Context(), statement); err != nil {
				t.Errorf("%s: %v", statement, err)
			}
		}
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

func TestSplit_InsertsInBulkAndCostsAPeekNoRoundTrip(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertRows("'t'", 100))
		split := splitOfAll(t, store)
		inserts := counted(t, store, "Com_insert", func() {
			_, err := onetopic.Split(t.Context(), store, split)
			must(t, err)
		})
		f := fetchRows(t, store, storeapi.FetchQuery{Peek: true})
		if trips := store.topics.trips.Load(); inserts != 1 || len(f.Rows) != 200 || len(f.Paused) != 1 || trips != 1 {
			t.Errorf("%d inserts; a peek has %d rows and the controls %v after %d round trips", inserts, len(f.Rows), f.Paused, trips)
		}
	})
}

func TestSplit_AUniqueEventIDRefusesEachRowAndQuotesNothing(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		s := newSetup(t, d, outbox.Names{Prefix: "once"})
		store := s.open(t)
		s.Exec(t, "ALTER TABLE {{outbox}} ADD UNIQUE (event_id); INSERT INTO {{outbox}} (topic) VALUES ('t'), ('t')")
		split := splitOfAll(t, store)
		refused, err := onetopic.Split(t.Context(), store, split)
		if err != nil || len(refused) != 2 || s.Count(t, "SELECT COUNT(*) FROM {{outbox}}") != 2 {
			t.Fatalf("refused %v, %v", refused, err)
		}
		for i, cause := range refused {
			if cause == nil || strings.Contains(cause.Error(), split.Rows[i].EventID.String()) {
				t.Errorf("row %d: %v", i, cause)
			}
		}
	})
}

// A writer's uncommitted row follows the last range, and a row that is not named lies between two.
func TestSplit_DeletesConsecutiveRowsByRanges(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		const rows, spared = 400, 200
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertRows("'t'", rows))
		split := splitOfAll(t, store)
		kept := split.Rows[spared].ID.Int()
		split.Rows = slices.Delete(split.Rows, spared, spared+1)
		writer, err := s.DB.BeginTx(t.Context(), nil)
		must(t, err)
		defer writer.Rollback()
		_, err = writer.ExecContext(t.Context(), store.db.cfg.expand("INSERT INTO {{outbox}} (topic) VALUES ('t')"))
		must(t, err)
		scanned := counted(t, store, "Handler_read_next", func() {
			refused, err := onetopic.Split(t.Context(), store, split)
			must(t, errors.Join(append(refused, err)...))
		})
		left, lowest := s.Count(t, "SELECT COUNT(*) FROM {{outbox}} WHERE topic = 't'"), s.Count(t, "SELECT MIN(id) FROM {{outbox}}")
		if scanned < rows-10 || scanned > rows+10 || left != 1 || int64(lowest) != kept {
			t.Errorf("%d rows were scanned; %d are left, from id %d, want only %d", scanned, left, lowest, kept)
		}
	})
}

func TestSplit_SendsLittleBesideTheCopies(t *testing.T) {
	onBoth(t, func(t *testing.T, d *database) {
		const rows, bytesPerCopy = 200, 180
		s := newSetup(t, d, outbox.Names{})
		store := s.open(t)
		s.Exec(t, insertRows("'t'", rows))
		split := splitOfAll(t, store)
		sent := counted(t, store, "Bytes_received", func() {
			_, err := onetopic.Split(t.Context(), store, split)
			must(t, err)
		})
		if sent > 2*rows*bytesPerCopy {
			t.Errorf("%d bytes for each copy, want at most %d", sent/(2*rows), bytesPerCopy)
		}
	})
}

func TestWriteText_QuotesOnlyWhatEveryModeReadsAlike(t *testing.T) {
	t.Parallel()
	const plain = " -./0123456789:abcdefghijklmnopqrstuvwxyz"
	want := map[string]string{"": "_utf8mb4 x''", plain: "'" + plain + "'"}
	for c := range 256 {
		if text := []byte{'a', byte(c)}; strings.IndexByte(plain, byte(c)) < 0 {
			want[string(text)] = fmt.Sprintf("_utf8mb4 x'%x'", text)
		}
	}
	for text, literal := range want {
		var b strings.Builder
		if writeText(&b, []byte(text)); b.String() != literal {
			t.Errorf("%q is written as %s, want %s", text, b.String(), literal)
		}
	}
}
