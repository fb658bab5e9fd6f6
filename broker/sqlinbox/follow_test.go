package sqlinbox_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/switchover"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// movingURL leads new connections to a shard.
type movingURL struct{ atomic.Pointer[shard] }

func (u *movingURL) URL(context.Context) (string, error) { return "sql+" + u.Load().relay, nil }

func publicShard(t *testing.T, pg *testenv.PG, url string) *shard {
	t.Helper()
	pg.Exec(t, url, inbox(t, outbox.Postgres, "public")+";"+fmt.Sprintf(postgresShard, "public", "PUBLIC"))
	return &shard{db: open(t, "pgx", url), schema: "public", relay: url + "&" + slowLogin}
}

// send publishes an event whose key is the first letter of its id.
func send(t *testing.T, b relay.Broker, id string) error {
	e := event(id)
	e.Key = id[:1]
	return b.Publish(t.Context(), []relay.Event{e})[0]
}

func (s *shard) wantApplied(t *testing.T, want string) {
	t.Helper()
	var ids []string
	for _, r := range s.read(t) {
		ids = append(ids, r.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		t.Fatalf("applied %q, want %q", got, want)
	}
}

func TestFollow_SendsAgainWhatTheOldServerAccepted(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, blue, green *shard) {
		url := new(movingURL)
		url.Store(blue)
		b := newBroker(t, sqlinbox.Config{URL: "sql+" + blue.relay, URLSource: url})
		exec := func(statement string) {
			_, err := green.db.ExecContext(t.Context(), statement)
			testutil.Must(t, err)
		}
		testutil.Must(t, errors.Join(send(t, b, "a1"), send(t, b, "a2")))
		if news, err := b.Follow(t.Context()); err != nil || news.Moved {
			t.Fatalf("before the move: %+v, %v", news, err)
		}
		exec("INSERT INTO inbox (consumer, identity) VALUES ('postrider', 'a1')") // replicated in time
		exec("ALTER TABLE applied ADD CONSTRAINT picky CHECK (identity <> 'b1')")
		url.Store(green)
		testutil.Must(t, errors.Join(send(t, b, "a3"), send(t, b, "b1")))
		blue.wantApplied(t, "a1 a2 a3 b1")

		if news, err := b.Follow(t.Context()); !news.Moved || news.From == news.To || err == nil || !strings.Contains(err.Error(), "event b1") {
			t.Fatalf("after the move: %+v, %v", news, err)
		}
		green.wantApplied(t, "a2 a3")
		if err := send(t, b, "b2"); err == nil || relay.IsRejected(err) {
			t.Fatalf("behind a refused event: %v, want an error that uses no attempt", err)
		}
		testutil.Must(t, send(t, b, "a4"))
		exec("ALTER TABLE applied DROP CONSTRAINT picky")
		testutil.Must(t, send(t, b, "b2"))
		green.wantApplied(t, "a2 a3 a4 b1 b2")
	}
	t.Run("PostgreSQL", func(t *testing.T) {
		t.Parallel()
		pg := testenv.Postgres(t)
		test(t, publicShard(t, pg, pg.Database(t)), publicShard(t, pg, pg.Database(t)))
	})
	onBoth(t, func(t *testing.T, server *testenv.MySQLServer) {
		test(t, newMySQLShard(t, server, mysqlShard), newMySQLShard(t, server, mysqlShard))
	})
}

// The broker's connection stays open while the pooler changes servers.
func TestFollow_KeepsTheOrderBehindPgBouncer(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	old, next := testenv.StartPostgres(t, testenv.PGConfig{}), testenv.StartPostgres(t, testenv.PGConfig{})
	blue, green := publicShard(t, old, old.Admin()), publicShard(t, next, next.Admin())
	name := testenv.Proxy(t, old.Addr())
	pooler := testenv.PgBouncer(t, old, testenv.PgBouncerConfig{Via: name.Addr(), Settings: map[string]string{"server_lifetime": "0"}})
	b := newBroker(t, sqlinbox.Config{URL: "sql+" + pooler.URL(blue.relay)})
	testutil.Must(t, errors.Join(send(t, b, "a1"), send(t, b, "b1")))
	name.Redirect(next.Addr())
	testutil.Eventually(t, "the pooler leaves the old server", func() bool { return name.Conns() == 0 })
	testutil.Must(t, send(t, b, "a2"))
	if news, err := b.Follow(t.Context()); err != nil || !news.Moved {
		t.Fatalf("%+v, %v", news, err)
	}
	green.wantApplied(t, "a1 a2 b1")
}

func TestFollow_AFullJournalWaitsForACheck(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s, url := publicShard(t, pg, pg.Database(t)), new(movingURL)
	url.Store(s)
	b := newBroker(t, sqlinbox.Config{URL: "sql+" + s.relay, URLSource: url, RecordOnly: true})
	fillJournal(t, b)
	url.Store(&shard{relay: pg.URL("", "missing")})
	if err := send(t, b, "a1"); !relay.IsUnavailable(err) {
		t.Fatalf("while no check succeeds: %v, want an outage", err)
	}
	url.Store(s)
	testutil.Must(t, send(t, b, "a1"))
}

// fillJournal publishes an event after which delivery needs a check.
func fillJournal(t *testing.T, b relay.Broker) {
	t.Helper()
	large := event("large")
	large.Payload = make([]byte, 32<<20)
	testutil.Must(t, b.Publish(t.Context(), []relay.Event{large})[0])
}

func TestFollow_DeliversToAServerThatHidesItsIdentity(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	database := pg.Database(t)
	s := newShard(t, pg, database)
	pg.Exec(t, database, "REVOKE EXECUTE ON FUNCTION pg_postmaster_start_time() FROM PUBLIC")
	b := newBroker(t, s.config(sqlinbox.Config{}))
	testutil.Must(t, errors.Join(send(t, b, "a1"), send(t, b, "a2"), send(t, b, "a1")))
	s.wantApplied(t, "a1 a2")
	if news, err := b.Follow(t.Context()); news.Moved || !errors.Is(err, switchover.ErrUnidentified) {
		t.Errorf("%+v, %v, want a warning", news, err)
	}
	b = newBroker(t, s.config(sqlinbox.Config{RecordOnly: true}))
	fillJournal(t, b)
	testutil.Must(t, send(t, b, "a3"))
}

func TestFollow_LeavesTheOnlyConnectionToDelivery(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s := newShard(t, pg, pg.Database(t))
	pg.Exec(t, pg.Admin(), "ALTER ROLE "+strings.TrimPrefix(s.schema, "shard_")+" CONNECTION LIMIT 1")
	b := newBroker(t, s.config(sqlinbox.Config{MaxConns: 1, RecordOnly: true}))
	for range 2 { // the first check takes the connection, and the second finds no room
		_, err := b.Follow(t.Context())
		testutil.Must(t, err)
	}
	testutil.Eventually(t, "a delivery", func() bool { return send(t, b, "a1") == nil })
	fillJournal(t, b)
	testutil.Eventually(t, "a delivery after a check", func() bool { return send(t, b, "a2") == nil })
}

func TestFollow_DeliversForAUserWhoOverridesReadOnly(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{})
	s := newMySQLShard(t, server, mysqlShard)
	server.Exec(t, "GRANT READ_ONLY ADMIN ON *.* TO PUBLIC; SET GLOBAL read_only = 1")
	b := newBroker(t, s.config(sqlinbox.Config{RecordOnly: true}))
	fillJournal(t, b)
	testutil.Must(t, send(t, b, "a1"))
}
