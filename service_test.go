//go:build unix

package postrider_test

import (
	"context"
	"database/sql"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/broker/nats"
	queue "github.com/postrider/postrider/consumer/memory"
	natsconsumer "github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/database/mysql"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
	"github.com/postrider/postrider/wire"
)

type order struct {
	Cents int `json:"cents"`
}

// Each pool has one connection, which the application and the handlers share.
func TestService_EndToEnd(t *testing.T) {
	t.Parallel()
	t.Run("pgxpool", func(t *testing.T) { endToEnd(t, pgxApp(t, poolConfig(t, testenv.Postgres(t).Database(t), 1))) })
	t.Run("pgx stdlib", func(t *testing.T) { endToEnd(t, stdlibApp(t)) })
	t.Run("mariadb", func(t *testing.T) { endToEnd(t, mysqlApp(t)) })
	t.Run("sqlite", func(t *testing.T) { endToEnd(t, sqliteApp(t)) })
}

func endToEnd[T any](t *testing.T, a app[T]) {
	t.Parallel()
	ctx, url, topic := patient(t), testenv.NATS(t).URL(), newTopic()
	var log testutil.Buffer
	broker, err := nats.New(nats.Config{URL: url, CreateStream: true})
	testutil.Must(t, err)
	svc, err := postrider.New(a.database, postrider.Config{Broker: broker, Logger: log.Logger()})
	testutil.Must(t, err)
	testutil.Must(t, svc.Migrate(ctx))
	client, err := natsconsumer.New(natsconsumer.Config{URL: url, Stream: topic, Consumer: "billing"})
	testutil.Must(t, err)
	billing, err := svc.Subscribe("billing", client)
	testutil.Must(t, err)
	var seen []int // one key, so one handler at a time
	invoice := func(ctx context.Context, tx T, o order, _ postrider.Event) error {
		seen = append(seen, o.Cents)
		return a.exec(ctx, tx, fmt.Sprintf("INSERT INTO invoices VALUES (%d)", o.Cents))
	}
	postrider.On(billing, "order.placed", invoice)
	billing.Ignore("order.viewed")

	tx, end := a.begin()
	testutil.Must(t, a.exec(ctx, tx, "CREATE TABLE invoices (cents integer)"))
	end(true)
	stop := start(t, svc)
	write := func(eventType string, payload any, commit bool) {
		tx, end := a.begin()
		testutil.Must(t, svc.WriteJSON(ctx, tx, topic, "42", eventType, payload))
		end(commit)
	}
	write("order.placed", order{1}, true)
	write("order.placed", order{1000}, false)
	write("order.viewed", order{2000}, true)
	write("order.amended", order{4}, true)
	write("order.placed", map[string]string{"cents": "top secret"}, true)
	write("order.placed", order{2}, true)
	testutil.Within(t, time.Minute, "five events in the inbox", func() bool { return a.count("SELECT count(*) FROM inbox") == 5 })
	testutil.Must(t, stop())

	if sum := a.count("SELECT sum(cents) FROM invoices"); sum != 3 || !slices.Equal(seen, []int{1, 2}) {
		t.Errorf("handled %v and invoiced %d, want [1 2] and 3", seen, sum)
	}
	if dead, pending := a.count("SELECT count(*) FROM inbox_dead"), a.count("SELECT count(*) FROM outbox"); dead != 2 || pending != 0 {
		t.Errorf("%d dead letters and %d pending events, want 2 and 0", dead, pending)
	}
	if relays := a.count("SELECT count(*) FROM outbox_relay"); relays != 0 {
		t.Errorf("%d relays hold a lease after the stop", relays)
	}
	if text := log.String(); !strings.Contains(text, "no handler for event type") || !strings.Contains(text, "cannot decode") || strings.Contains(text, "top secret") {
		t.Errorf("the log must name both causes and no payload:\n%s", text)
	}
	if err := broker.Publish(ctx, []relay.Event{{Destination: topic}})[0]; !relay.IsUnavailable(err) {
		t.Errorf("the broker was not closed: %v", err)
	}

	// The event of the unknown type is applied once it has a handler.
	postrider.On(billing, "order.amended", invoice)
	_, line, _ := strings.Cut(log.String(), `msg="dead letter"`)
	_, id, _ := strings.Cut(line, " event=")
	testutil.Must(t, billing.Consumer.Revive(ctx, strings.Fields(id)[0]))
	if sum := a.count("SELECT sum(cents) FROM invoices"); sum != 7 {
		t.Errorf("invoiced %d after Revive, want 7", sum)
	}
}

// The relay logs in as the pool does, hooks included, and needs none of its connections.
func TestService_RelaysWhileThePoolIsExhausted(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	url, owner := pg.Database(t), pg.Role(t, "")
	pg.Exec(t, url, fmt.Sprintf(`GRANT CREATE ON SCHEMA public TO %q`, owner))
	cfg := poolConfig(t, url, 1)
	database := cfg.ConnConfig.Database
	cfg.ConnConfig.Database = "set_by_the_hook"
	cfg.BeforeConnect = func(_ context.Context, cc *pgx.ConnConfig) error { cc.Database = database; return nil }
	cfg.AfterConnect = func(ctx context.Context, conn *pgx.Conn) error {
		_, err := conn.Exec(ctx, fmt.Sprintf("SET ROLE %q", owner))
		return err
	}
	t.Run("pgxpool", func(t *testing.T) { relayWhileExhausted(t, pgxApp(t, cfg)) })
	if got := pg.Query(t, url, `SELECT tableowner FROM pg_tables WHERE tablename = 'outbox'`); !slices.Equal(got, []string{owner}) {
		t.Errorf("the outbox belongs to %v, want the role that AfterConnect sets", got)
	}
	t.Run("pgx stdlib", func(t *testing.T) { relayWhileExhausted(t, stdlibApp(t)) })
}

func relayWhileExhausted[T any](t *testing.T, a app[T]) {
	broker := memory.NewBroker(memory.ServerConfig{})
	svc, err := postrider.New(a.database, postrider.Config{Broker: broker, Logger: slog.New(slog.DiscardHandler)})
	testutil.Must(t, err)
	testutil.Must(t, svc.Migrate(patient(t)))
	tx, end := a.begin()
	testutil.Must(t, svc.WriteJSON(t.Context(), tx, "orders", "1", "order.placed", order{1}))
	end(true)
	_, end = a.begin()
	stop := start(t, svc)
	testutil.Within(t, time.Minute, "the event at the broker", func() bool { return len(broker.Log()) == 1 })
	testutil.Must(t, stop())
	end(false)
}

// Three subscriptions share half of a pool of four, and a stop waits for their handlers.
func TestService_HandlersLeaveHalfOfThePoolAndFinish(t *testing.T) {
	t.Parallel()
	a := pgxApp(t, poolConfig(t, testenv.Postgres(t).Database(t), 4))
	svc, err := postrider.New(a.database, postrider.Config{})
	testutil.Must(t, err)
	testutil.Must(t, svc.Migrate(patient(t)))
	var begun atomic.Int64
	var subs []*postrider.Subscription[pgx.Tx]
	proceed, release := context.WithCancel(t.Context())
	defer release()
	for i := range 3 {
		q := queue.New(0)
		for j := range 8 {
			id := fmt.Sprint(j)
			q.Send("orders", wire.Message{Headers: map[string]string{"ce-specversion": "1.0", "ce-id": id, "ce-subject": id}})
		}
		sub, err := svc.Subscribe(fmt.Sprint("consumer", i), q.Open())
		testutil.Must(t, err)
		sub.Handle("*", func(ctx context.Context, _ pgx.Tx, _ postrider.Event) error {
			begun.Add(1)
			<-proceed.Done()
			return ctx.Err()
		})
		subs = append(subs, sub)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- svc.Run(ctx) }()
	testutil.Within(t, time.Minute, "two handlers", func() bool { return begun.Load() >= 2 })
	for range 20 {
		_, first := a.begin()
		_, second := a.begin()
		first(false)
		second(false)
	}
	if n := begun.Load(); n != 2 {
		t.Errorf("%d handlers run at once, want 2", n)
	}
	cancel()
	select {
	case err := <-done:
		t.Fatalf("Run returned %v while handlers were running", err)
	default:
	}
	release()
	testutil.Must(t, <-done)
	var applied int64
	for _, sub := range subs {
		applied += sub.Consumer.Status().Applied
	}
	if rows := a.count("SELECT count(*) FROM inbox"); int64(rows) != begun.Load() || applied != begun.Load() {
		t.Errorf("%d handlers began, %d applied their event, and the inbox has %d rows", begun.Load(), applied, rows)
	}
}

// This test replaces the default logger, so it does not run in parallel.
func TestService_RunReportsWhatWaitingCannotFix(t *testing.T) {
	var log testutil.Buffer
	defer slog.SetDefault(slog.Default())
	slog.SetDefault(log.Logger())
	for want, prepare := range map[string]func(*postrider.Config) (subscribe, handle bool){
		"nothing to run": func(*postrider.Config) (bool, bool) { return false, false },
		"has no handler": func(*postrider.Config) (bool, bool) { return true, false },
		"inbox":          func(*postrider.Config) (bool, bool) { return true, true },
		"postrider migrate up": func(c *postrider.Config) (bool, bool) {
			c.Broker = memory.NewBroker(memory.ServerConfig{})
			return false, false
		},
	} {
		var cfg postrider.Config
		subscribe, handle := prepare(&cfg)
		svc, err := postrider.New(sqliteApp(t).database, cfg) // not migrated
		testutil.Must(t, err)
		if subscribe {
			sub, err := svc.Subscribe("billing", queue.New(0).Open())
			testutil.Must(t, err)
			if handle {
				sub.Ignore("*")
			}
		}
		before := len(log.String())
		if err := svc.Run(patient(t)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Run returned %v, want %q", err, want)
		}
		if text := log.String()[before:]; !strings.Contains(text, "level=ERROR") || !strings.Contains(text, want) {
			t.Errorf("the default logger got %q, want an error with %q", text, want)
		}
		if err := svc.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "already") {
			t.Errorf("second Run: %v", err)
		}
		if _, err := svc.Subscribe("late", queue.New(0).Open()); err == nil {
			t.Error("Subscribe after Run succeeded")
		}
	}
}

func TestNew_RefusesWhatCannotWork(t *testing.T) {
	t.Parallel()
	db, err := sql.Open("sqlite", ":memory:")
	testutil.Must(t, err)
	defer db.Close()
	for want, database := range map[string]postrider.Database[*sql.Tx]{
		"no database given":            nil,
		"is nil":                       sqlite.SQL(nil),
		"does not reveal its settings": postgres.SQL(db, ""),
		"not a valid PostgreSQL":       postgres.SQL(db, "postgres://app:hunter2@127.0.0.1:port/db"),
		"the DSN is empty":             mysql.SQL(db, ""),
		"not a valid DSN":              mysql.SQL(db, "app:hunter2/db"),
		"no database in the DSN":       mysql.SQL(db, "app:hunter2@tcp(127.0.0.1)/"),
	} {
		if _, err := postrider.New(database, postrider.Config{}); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("got %v, want %q and no password", err, want)
		}
	}
	if _, err := postrider.New(postgres.Pool(nil), postrider.Config{}); err == nil {
		t.Error("a nil pool was accepted")
	}
	svc, err := postrider.New(sqlite.SQL(db), postrider.Config{})
	testutil.Must(t, err)
	if err := svc.WriteJSON(t.Context(), nil, "orders", "", "", 1); err == nil {
		t.Error("an event was written without a transaction")
	}
}
