//go:build unix

package postrider_test

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/internal/test/vectors"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/memory"
)

func withSearchPath(url, path string) string {
	if strings.Contains(url, "?") {
		return url + "&search_path=" + path
	}
	return url + "?search_path=" + path
}

func relayingService[T any](t *testing.T, a app[T], schema string, logger *slog.Logger) (*postrider.Service[T], *memory.Broker) {
	broker := memory.NewBroker(memory.ServerConfig{})
	svc, err := postrider.New(a.database, postrider.Config{Broker: broker, Names: outbox.Names{Schema: schema}, Logger: logger})
	testutil.Must(t, err)
	return svc, broker
}

func TestService_NeedsASchemaOutsidePublic(t *testing.T) {
	t.Parallel()
	t.Run("pgxpool", func(t *testing.T) {
		needsASchema(t, func(url string) app[pgx.Tx] { return pgxApp(t, poolConfig(t, url, 1)) })
	})
	t.Run("pgx stdlib", func(t *testing.T) {
		needsASchema(t, func(url string) app[*sql.Tx] {
			return sqlApp(t, "pgx", url, func(db *sql.DB) postrider.Database[*sql.Tx] { return postgres.SQL(db, "") })
		})
	})
}

func needsASchema[T any](t *testing.T, open func(url string) app[T]) {
	pg, quiet := testenv.Postgres(t), slog.New(slog.DiscardHandler)
	url := pg.Database(t)
	pg.Exec(t, url, "CREATE SCHEMA staging")
	for path, want := range map[string]string{"staging": `Names.Schema to "staging"`, "missing": "names no schema"} {
		svc, _ := relayingService(t, open(withSearchPath(url, path)), "", quiet)
		for _, err := range []error{svc.Migrate(patient(t)), svc.Run(patient(t))} {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("search_path %s: got %v, want %q", path, err, want)
			}
		}
	}
	a := open(withSearchPath(url, "staging"))
	if n := a.count("SELECT count(*) FROM pg_tables WHERE tablename = 'outbox'"); n != 0 {
		t.Errorf("a refused Migrate created %d outboxes", n)
	}
	for _, schema := range []string{"staging", "public"} {
		svc, broker := relayingService(t, a, schema, quiet)
		testutil.Must(t, svc.Migrate(patient(t)))
		tx, end := a.begin()
		testutil.Must(t, svc.WriteJSON(t.Context(), tx, "orders", "1", "order.placed", order{1}))
		end(true)
		if n := a.count("SELECT count(*) FROM " + schema + ".outbox"); n != 1 {
			t.Errorf("%d events in %s.outbox, want 1", n, schema)
		}
		stop := start(t, svc)
		testutil.Within(t, time.Minute, "the event at the broker", func() bool { return len(broker.Log()) == 1 })
		testutil.Must(t, stop())
	}
}

func TestService_SchemaVectors(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	pg := testenv.Postgres(t)
	url := pg.Database(t)
	pg.Exec(t, url, "CREATE SCHEMA shop; CREATE SCHEMA billing")
	for _, c := range vectors.Load[vectors.SchemaCase](t, "schemas.json") {
		t.Run(c.Name, func(t *testing.T) {
			a := pgxApp(t, poolConfig(t, withSearchPath(url, cmp.Or(c.SearchPath, "public")), 1))
			svc, _ := relayingService(t, a, c.Schema, slog.New(slog.DiscardHandler))
			err := svc.Migrate(patient(t))
			if (err == nil) != (c.Migration == "accept") {
				t.Fatalf("Migrate: %v, and the verdict is %s", err, c.Migration)
			}
			if err != nil {
				return
			}
			tx, end := a.begin()
			testutil.Must(t, svc.WriteJSON(t.Context(), tx, "orders", c.Name, "order.placed", order{1}))
			end(true)
			if a.count("SELECT count(*) FROM "+c.Writes+".outbox WHERE key = '"+c.Name+"'") != 1 {
				t.Errorf("the event is not in schema %s", c.Writes)
			}
		})
	}
}

func TestService_RunWaitsToCheckTheSchema(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	url := pg.Database(t)
	pg.Exec(t, url, "CREATE SCHEMA staging")
	migrator, _ := relayingService(t, pgxApp(t, poolConfig(t, url, 1)), "", slog.New(slog.DiscardHandler))
	testutil.Must(t, migrator.Migrate(patient(t)))
	testutil.Must(t, start(t, migrator)()) // closes its connections

	// waiting runs a service on a pool of one connection whose dialer fails until up is set.
	waiting := func(ctx context.Context, path string) (a app[pgx.Tx], up *atomic.Bool, done chan error) {
		up, done = new(atomic.Bool), make(chan error, 1)
		cfg := poolConfig(t, withSearchPath(url, path), 1)
		dial := cfg.ConnConfig.DialFunc
		cfg.ConnConfig.DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if !up.Load() {
				return nil, errors.New("the database is down")
			}
			return dial(ctx, network, addr)
		}
		var log testutil.Buffer
		a = pgxApp(t, cfg)
		svc, _ := relayingService(t, a, "", log.Logger())
		if err := svc.Migrate(ctx); err == nil || !strings.Contains(err.Error(), "is down") {
			t.Errorf("Migrate without a database: %v", err)
		}
		go func() { done <- svc.Run(ctx) }()
		testutil.Within(t, time.Minute, "a warning", func() bool { return strings.Contains(log.String(), "waiting for the database") })
		return a, up, done
	}

	_, up, done := waiting(patient(t), "staging")
	up.Store(true)
	if err := <-done; err == nil || !strings.Contains(err.Error(), "Names.Schema") {
		t.Errorf("Run returned %v after the outage, want a refusal", err)
	}

	ctx, stop := context.WithCancel(t.Context())
	_, _, done = waiting(ctx, "public")
	stop()
	testutil.Must(t, <-done)

	ctx, stop = context.WithCancel(t.Context())
	defer stop()
	a, up, done := waiting(ctx, "public")
	up.Store(true)
	testutil.Within(t, time.Minute, "the relay's lease", func() bool { return a.count("SELECT count(*) FROM outbox_relay") == 1 })
	stop()
	testutil.Must(t, <-done)
}
