package sqlinbox_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/sqlinbox"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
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

// source is an outbox whose events have the first letter of their id as their key.
type source struct{ *memory.Store }

// drain writes events, and delivers them with a new relay.
func (s source) drain(t *testing.T, b relay.Broker, ids ...string) error {
	t.Helper()
	for _, id := range ids {
		s.Insert(relay.Row{Key: relay.Key{Topic: "orders", Key: id[:1]}, Identity: id, Payload: []byte(id)})
	}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "db", Store: s.Connect()}}, Brokers: map[string]relay.Broker{"default": b}, Routes: []relay.Route{{}},
		PublishTimeout: 5 * time.Minute, Lease: 10 * time.Minute,
	})
	testutil.Must(t, err)
	_, err = r.Drain(t.Context())
	return err
}

func TestFollow_SendsAgainWhatTheOldServerAccepted(t *testing.T) {
	t.Parallel()
	test := func(t *testing.T, blue, green *shard) {
		url, events := new(movingURL), source{memory.New(memory.Config{})}
		connect := func() relay.Broker { return newBroker(t, sqlinbox.Config{URL: "sql+" + blue.relay, URLSource: url}) }
		exec := func(statement string) {
			_, err := green.db.ExecContext(t.Context(), statement)
			testutil.Must(t, err)
		}
		url.Store(blue)
		testutil.Must(t, events.drain(t, connect(), "a1", "a2", "a3"))
		testutil.Must(t, events.drain(t, connect(), "b1"))
		blue.wantApplied(t, "a1 a2 a3 b1")
		exec("INSERT INTO inbox (consumer, identity) VALUES ('postrider', 'a1')") // replicated in time
		exec("ALTER TABLE applied ADD CONSTRAINT picky CHECK (identity <> 'b1')")
		url.Store(green)

		if err := events.drain(t, connect(), "a4"); err == nil || !strings.Contains(err.Error(), "event b1") {
			t.Fatalf("after the move: %v, want the refused event", err)
		}
		green.wantApplied(t, "a2 a3 a4")
		exec("ALTER TABLE applied DROP CONSTRAINT picky")
		testutil.Must(t, events.drain(t, connect(), "b2"))
		green.wantApplied(t, "a2 a3 a4 b1 b2")

		// The broker's connections stay with green until a check moves them.
		b := newBroker(t, sqlinbox.Config{URL: "sql+" + blue.relay, URLSource: url})
		testutil.Must(t, send(t, b, "a5"))
		site, err := b.Locate(t.Context())
		testutil.Must(t, err)
		url.Store(blue)
		testutil.Must(t, send(t, b, "a6"))
		if news, err := b.Follow(t.Context()); !news.Moved || news.From == news.To || err != nil || site.Data == "" {
			t.Fatalf("after the move from %+v: %+v, %v", site, news, err)
		}
		if err := b.Publish(brokerapi.WithCall(t.Context(), brokerapi.Call{Site: site.ID}), []relay.Event{event("a7")})[0]; !errors.Is(err, relay.ErrOtherSite) {
			t.Errorf("an event for the former server: %v", err)
		}
		blue.wantApplied(t, "a1 a2 a3 b1")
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
	b, events := newBroker(t, sqlinbox.Config{URL: "sql+" + pooler.URL(blue.relay), MaxConns: 1}), source{memory.New(memory.Config{})}
	testutil.Must(t, errors.Join(events.drain(t, b, "a1"), events.drain(t, b, "b1")))
	name.Redirect(next.Addr())
	testutil.Eventually(t, "the pooler leaves the old server", func() bool { return name.Conns() == 0 })
	testutil.Must(t, events.drain(t, b, "a2"))
	green.wantApplied(t, "a1 b1 a2")
}

func TestFollow_AsksNothingWithoutEvents(t *testing.T) {
	t.Parallel()
	b := newBroker(t, sqlinbox.Config{URL: "sql+postgres://127.0.0.1/inbox", URLSource: forbiddenURL{t}})
	if news, err := b.Follow(t.Context()); err != nil || news.Moved {
		t.Errorf("%+v, %v", news, err)
	}
}

type forbiddenURL struct{ t *testing.T }

func (u forbiddenURL) URL(context.Context) (string, error) {
	u.t.Error("the broker connects")
	return "", errors.New("no URL")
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
	testutil.Must(t, source{memory.New(memory.Config{})}.drain(t, b, "a3"))
	s.wantApplied(t, "a1 a2 a3")
}

func TestFollow_LeavesTheOnlyConnectionToDelivery(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s := newShard(t, pg, pg.Database(t))
	pg.Exec(t, pg.Admin(), "ALTER ROLE "+strings.TrimPrefix(s.schema, "shard_")+" CONNECTION LIMIT 1")
	b := newBroker(t, s.config(sqlinbox.Config{MaxConns: 1, RecordOnly: true}))
	checks := func() bool { _, err := b.Locate(t.Context()); return err == nil }
	testutil.Eventually(t, "a check, which takes the connection", checks)
	testutil.Eventually(t, "a delivery", func() bool { return checks() && send(t, b, "a1") == nil })
	testutil.Eventually(t, "a check after a delivery", checks)
	testutil.Eventually(t, "a delivery after a check", func() bool { return send(t, b, "a2") == nil })
}

func TestFollow_DeliversForAUserWhoOverridesReadOnly(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server := testenv.StartMariaDB(t, testenv.MySQLConfig{})
	s := newMySQLShard(t, server, mysqlShard)
	server.Exec(t, "GRANT READ_ONLY ADMIN ON *.* TO PUBLIC; SET GLOBAL read_only = 1")
	b := newBroker(t, s.config(sqlinbox.Config{RecordOnly: true}))
	events := source{memory.New(memory.Config{})}
	if testutil.Must(t, events.drain(t, b, "a1")); len(events.Delivered()) != 1 {
		t.Error("the event was not delivered")
	}
}
