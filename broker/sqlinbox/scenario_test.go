package sqlinbox_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

var publishOne = adaptertest.PublishOne

func unknown(err error) bool {
	return !relay.IsUnavailable(err) && !relay.IsRejected(err) && !relay.IsPermanent(err)
}

// shards are one of each kind.
func shards(t *testing.T) map[string]*shard {
	t.Helper()
	pg := testenv.Postgres(t)
	return map[string]*shard{
		"postgres": newShard(t, pg, pg.Database(t)), "sqlite": newFile(t),
		"mariadb": newMySQLShard(t, testenv.MariaDB(t), mysqlShard), "mysql": newMySQLShard(t, testenv.MySQL(t), mysqlShard),
	}
}

// TestS71_RefusedByTheCommit: the function has returned without an error, and
// the transaction does not commit.
func TestS71_RefusedByTheCommit(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	s := newShard(t, pg, database)
	pg.Exec(t, database, fmt.Sprintf(`ALTER TABLE %s.applied ADD CONSTRAINT one_per_key UNIQUE (key) DEFERRABLE INITIALLY DEFERRED`, s.schema))
	b := newBroker(t, s.config(sqlinbox.Config{}))
	events := []relay.Event{event("1"), event("2"), event("3"), event("4")}
	events[0].Key, events[1].Key, events[2].Key, events[3].Key = "a", "a", "a", "b"
	errs := b.Publish(t.Context(), events)
	if errs[0] != nil || !relay.IsRejected(errs[1]) || !strings.Contains(errs[1].Error(), "one_per_key") || errs[3] != nil {
		t.Errorf("%v, want the second refused with its constraint's name", errs)
	}
	if got := s.read(t); len(got) != 2 {
		t.Errorf("%d events applied, want 2", len(got))
	}
}

// TestS75_WrongPassword: no attempt is burnt, and the new password needs no
// restart.
func TestS75_WrongPassword(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s := newShard(t, pg, pg.Database(t))
	file := filepath.Join(t.TempDir(), "url")
	adaptertest.WriteFile(t, file, "sql+"+strings.Replace(s.relay, testenv.Password, "old-s3cret", 1)+"\n")
	d := s.target(t, sqlinbox.Config{URLFile: file})
	err := publishOne(t, d.Broker.(*sqlinbox.Broker), event("1"))
	if !relay.IsUnavailable(err) || relay.HintOf(err) == "" || strings.Contains(err.Error(), "s3cret") {
		t.Errorf("wrong password: %v (hint %q), want unavailable, a hint and no password", err, relay.HintOf(err))
	}
	brokertest.Outage(t, d, func() { adaptertest.WriteFile(t, file, "sql+"+s.relay+"\n") })
}

// TestSQLSTATE: the class of a function's error decides, and nothing of what it
// said is repeated.
func TestSQLSTATE(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s := newShard(t, pg, pg.Database(t))
	b := newBroker(t, s.config(sqlinbox.Config{}))
	for state, class := range map[string]func(error) bool{
		"P0001": relay.IsRejected, // raise_exception
		"22012": relay.IsRejected, // division_by_zero
		"23514": relay.IsRejected, // check_violation
		"55000": relay.IsRejected, // object_not_in_prerequisite_state, raised by the function
		"42P01": relay.IsUnavailable,
		"42703": relay.IsUnavailable,
		"42501": relay.IsUnavailable,
		"53100": relay.IsUnavailable, // disk_full
		"57P03": relay.IsUnavailable, // cannot_connect_now
		"25006": relay.IsUnavailable, // read_only_sql_transaction
		"40001": unknown,             // serialization_failure
		"40P01": unknown,             // deadlock_detected
		"55P03": unknown,             // lock_not_available
		"57014": unknown,             // query_canceled
		"XX000": unknown,
	} {
		e := event("secret-" + state)
		e.Type, e.Headers = "refuse", map[string]string{"sqlstate": state}
		err := publishOne(t, b, e)
		if err == nil || !class(err) || !strings.Contains(err.Error(), state) {
			t.Errorf("SQLSTATE %s: %v of another class", state, err)
		}
		if err != nil && strings.Contains(err.Error(), "secret") {
			t.Errorf("SQLSTATE %s: %v quotes the event", state, err)
		}
	}
	if got := s.read(t); len(got) > 0 {
		t.Errorf("%d refused events applied", len(got))
	}
}

// TestOnce: the same events from several relays at once, as after a lost lease.
func TestOnce(t *testing.T) {
	t.Parallel()
	for name, s := range shards(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			events := make([]relay.Event, 100)
			for i := range events {
				events[i] = event(fmt.Sprint(i))
			}
			var relays sync.WaitGroup
			for range 3 {
				b := newBroker(t, s.config(sqlinbox.Config{}))
				relays.Go(func() {
					for end := time.Now().Add(4 * time.Minute); time.Now().Before(end); {
						failed := 0
						for _, err := range b.Publish(t.Context(), events) {
							if err != nil {
								failed++ // another writer had SQLite's lock for too long
							}
						}
						if failed == 0 {
							return
						}
					}
					t.Error("not accepted within minutes")
				})
			}
			relays.Wait()
			if got := s.read(t); len(got) != len(events) {
				t.Errorf("%d events applied, want %d", len(got), len(events))
			}
		})
	}
}

func TestRecordOnly(t *testing.T) {
	t.Parallel()
	for name, s := range shards(t) {
		b := newBroker(t, s.config(sqlinbox.Config{RecordOnly: true, Consumer: "ledger"}))
		for range 2 {
			if err := publishOne(t, b, event("1")); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		var rows int
		testutil.Must(t, s.db.QueryRowContext(t.Context(), fmt.Sprintf("SELECT count(*) FROM %s.inbox WHERE consumer = 'ledger' AND identity = '1'", s.schema)).Scan(&rows))
		if rows != 1 || len(s.read(t)) > 0 {
			t.Errorf("%s: %d rows in the inbox and %d events applied, want one and none", name, rows, len(s.read(t)))
		}
	}
}

func TestPublish_AStalledEventFailsNoUnsentEvent(t *testing.T) {
	t.Parallel()
	s := newFile(t)
	adaptertest.StalledEvent(t, newBroker(t, s.config(sqlinbox.Config{})), event("e"), func() {
		tx, err := s.db.BeginTx(t.Context(), nil) // it holds the write lock until the test ends
		testutil.Must(t, err)
		t.Cleanup(func() { _ = tx.Rollback() })
		_, err = tx.ExecContext(t.Context(), "DELETE FROM applied")
		testutil.Must(t, err)
	})
}
