//go:build linux

package mattn

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sqlite/sqlitefile"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/sqlite"
)

func TestTwoLibrariesOnOneFileAreRefused(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"DELETE", "WAL"} {
		name := newFile(t)
		db := connect(t, "sqlite3", name+"?_journal_mode="+mode)
		exec(t, db, "INSERT INTO orders VALUES (1)")

		_, err := newStore(t, sqlite.Config{URL: name}).Open(t.Context())
		if !errors.Is(err, sqlitefile.ErrOtherLibrary) || !relay.IsMisconfigured(err) || !strings.Contains(relay.HintOf(err), "Config.DB") {
			t.Errorf("%s: store: %v (hint %q)", mode, err, relay.HintOf(err))
		}
		inbox, err := sqlinbox.New(sqlinbox.Config{URL: "sql+sqlite:" + name, Consumer: "c", RecordOnly: true})
		must(t, err)
		if err := inbox.Publish(t.Context(), make([]relay.Event, 1))[0]; !errors.Is(err, sqlitefile.ErrOtherLibrary) || relay.IsRejected(err) {
			t.Errorf("%s: SQL inbox: %v", mode, err)
		}
		must(t, inbox.Close(t.Context()))
		if got := value(t, db, "PRAGMA journal_mode"); !strings.EqualFold(got, mode) {
			t.Errorf("the journal mode changed from %s to %s", mode, got)
		}
	}
}

func TestABorrowedPoolBesideAnotherLibraryIsRefused(t *testing.T) {
	t.Parallel()
	for pool, other := range map[string]string{"sqlite": "sqlite3", "sqlite3": "sqlite"} {
		name := newFile(t)
		exec(t, connect(t, other, name), "PRAGMA journal_mode = WAL; INSERT INTO orders VALUES (1)")
		_, err := newStore(t, sqlite.Config{DB: connect(t, pool, name)}).Open(t.Context())
		if !errors.Is(err, sqlitefile.ErrOtherLibrary) || !relay.IsMisconfigured(err) || !strings.Contains(relay.HintOf(err), "one driver") {
			t.Errorf("a pool of %s beside %s: %v (hint %q)", pool, other, err, relay.HintOf(err))
		}
	}
}

func TestABorrowedPoolNoticesALaterLibrary(t *testing.T) {
	t.Parallel()
	name := newFile(t)
	s := openStore(t, sqlite.Config{DB: connect(t, "sqlite", name)})
	exec(t, connect(t, "sqlite3", name), "INSERT INTO orders VALUES (1)")
	var err error
	for deadline := time.Now().Add(time.Minute); err == nil && time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		_, err = s.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1})
	}
	if !errors.Is(err, sqlitefile.ErrOtherLibrary) {
		t.Errorf("Fetch: %v", err)
	}
}

// A pool opens its first connection when it is first used, which may be after the store.
func TestCloseKeepsTheLogOfALaterLibrary(t *testing.T) {
	t.Parallel()
	name := newFile(t)
	s := openStore(t, sqlite.Config{URL: name})
	exec(t, connect(t, "sqlite3", name), "INSERT INTO orders VALUES (1)")
	if err := s.Close(); !errors.Is(err, sqlitefile.ErrOtherLibrary) {
		t.Errorf("Close: %v", err)
	}
	if _, err := os.Stat(name + "-wal"); err != nil {
		t.Errorf("the application's log: %v", err)
	}
}

func TestAnotherLibraryOnAnotherFileIsAccepted(t *testing.T) {
	t.Parallel()
	exec(t, connect(t, "sqlite3", newFile(t)+"?_journal_mode=WAL"), "INSERT INTO orders VALUES (1)")
	for _, mode := range []string{"DELETE", "WAL"} {
		name := newFile(t)
		exec(t, connect(t, "sqlite", name+"?_pragma=journal_mode("+mode+")"), "INSERT INTO outbox (topic) VALUES ('t')")
		first, second := openStore(t, sqlite.Config{URL: name}), openStore(t, sqlite.Config{URL: name})
		if fetched, err := second.Fetch(t.Context(), storeapi.FetchQuery{Rows: 1}); err != nil || len(fetched.Rows) != 1 {
			t.Errorf("%s: %d rows, %v", mode, len(fetched.Rows), err)
		}
		borrower := openStore(t, sqlite.Config{DB: connect(t, "sqlite", name)})
		must(t, errors.Join(first.Close(), second.Close(), borrower.Close()))
	}
}
