//go:build unix

package main

import (
	"bufio"
	"bytes"
	"context"
	"database/sql"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/broker/file"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

func TestMain(m *testing.M) {
	if os.Getenv("EMBEDDING_RUN_MAIN") != "" {
		main()
		return
	}
	os.Exit(m.Run())
}

// Every Go block of these guides is code that a test runs.
func TestGuide_PrintsTheTestedCode(t *testing.T) {
	read := func(name string) string {
		text, err := os.ReadFile(name)
		testutil.Must(t, err)
		return strings.ReplaceAll(string(text), "\t", "")
	}
	tests := read("guide_test.go") + read("components_test.go") + read("../../internal/test/outboxsql/guide_test.go")
	code := read("main.go") + strings.ReplaceAll(tests, "testutil.Must(t, err)\n", "") + read("../../tracing/example_test.go")
	for _, guide := range []string{"embedding", "writing-events", "consumers", "tracing"} {
		blocks := strings.Split(read("../../docs/guides/"+guide+".md"), "```go\n")[1:]
		if len(blocks) == 0 {
			t.Errorf("the guide %s has no Go code", guide)
		}
		for _, block := range blocks {
			if block, _, _ = strings.Cut(block, "```"); !strings.Contains(code, block) {
				t.Errorf("no test runs this code of the guide %s:\n%s", guide, block)
			}
		}
	}
}

func TestGuide_Program(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	url := pg.Database(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, os.Args[0])
	cmd.Env = append(os.Environ(), "EMBEDDING_RUN_MAIN=1", "DATABASE_URL="+url, "NATS_URL="+testenv.StartNATS(t, testenv.NATSConfig{}).URL())
	var log bytes.Buffer
	cmd.Stderr = &log
	stdout, err := cmd.StdoutPipe()
	testutil.Must(t, err)
	testutil.Must(t, cmd.Start())
	line, _ := bufio.NewReader(stdout).ReadString('\n')
	_ = cmd.Process.Signal(os.Interrupt) // Wait reports a process that has ended early
	if err := cmd.Wait(); err != nil || line != "order 42: 999 cents\n" {
		t.Fatalf("printed %q, ended with %v\n%s", line, err, &log)
	}
	t.Log(&log)
	if log.Len() == 0 {
		t.Error("nothing was logged to slog.Default()")
	}
	state := pg.Query(t, url, `SELECT (SELECT count(*) FROM inbox) || ' applied, ' || (SELECT count(*) FROM outbox) || ' pending'`)
	if state[0] != "1 applied, 0 pending" {
		t.Errorf("after the stop: %s", state[0])
	}
}

func TestGuide_SQL(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	ctx, dsn := t.Context(), pg.Database(t)
	broker, err := file.New(file.Config{Writer: t.Output()})
	testutil.Must(t, err)

	db, err := sql.Open("pgx", dsn)
	testutil.Must(t, err)
	svc, err := postrider.New(postgres.SQL(db, dsn), postrider.Config{Broker: broker})
	testutil.Must(t, err)
	defer db.Close()
	testutil.Must(t, svc.Migrate(ctx))
	if got := pg.Query(t, dsn, `SELECT count(*) FROM outbox`); got[0] != "0" {
		t.Fatalf("new outbox: %v", got)
	}
}

func TestGuide_OptionsAndStop(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	ctx, dsn := t.Context(), pg.Database(t)
	var sent bytes.Buffer
	broker, err := file.New(file.Config{Writer: &sent})
	testutil.Must(t, err)
	pool, err := pgxpool.New(ctx, dsn)
	testutil.Must(t, err)
	defer pool.Close()
	database := postgres.Pool(pool, func(c *postgres.StoreConfig) { c.Retention = 7 * 24 * time.Hour })
	svc, err := postrider.New(database, postrider.Config{
		Broker: broker,
		Names:  outbox.Names{Prefix: "shop_outbox"},
		Logger: slog.New(slog.DiscardHandler),
		Writer: func(c *outbox.Config) { c.MaxPayload = 64 << 10 },
		Relay:  func(c *relay.Config) { c.Routes = []relay.Route{{Source: "shop"}} },
	})
	testutil.Must(t, err)
	testutil.Must(t, svc.Migrate(ctx))
	tx, err := pool.Begin(ctx)
	testutil.Must(t, err)
	if err := svc.WriteJSON(ctx, tx, "orders", "1", "order.placed", strings.Repeat("x", 65<<10)); err == nil {
		t.Error("the writer's option has no effect")
	}
	testutil.Must(t, svc.WriteJSON(ctx, tx, "orders", "1", "order.placed", Order{1}))
	testutil.Must(t, tx.Commit(ctx))

	ctx, stop := context.WithCancel(ctx)
	done := make(chan error, 1)
	go func() { done <- svc.Run(ctx) }()
	testutil.Within(t, time.Minute, "the event is delivered", func() bool { return pg.Query(t, dsn, `SELECT count(*) FROM shop_outbox_delivered`)[0] == "1" })
	stop()
	err = <-done // close the pool after this
	testutil.Must(t, err)
	if !strings.Contains(sent.String(), `"ce-source":"shop"`) {
		t.Errorf("the route has no effect: %s", &sent)
	}
}

func TestGuide_Handlers(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db")+"?_pragma=busy_timeout(5000)")
	testutil.Must(t, err)
	defer db.Close()
	svc, err := postrider.New(sqlite.SQL(db), postrider.Config{Logger: slog.New(slog.DiscardHandler)})
	testutil.Must(t, err)
	testutil.Must(t, svc.Migrate(ctx))
	_, err = db.ExecContext(ctx, `CREATE TABLE invoices (order_id text, cents integer)`)
	testutil.Must(t, err)
	queue := memory.New(0)
	client := queue.Open()

	billing, err := svc.Subscribe("billing", client, func(c *consumer.Config) { c.MaxAttempts = 5 })
	testutil.Must(t, err)
	postrider.On(billing, "order.placed", func(ctx context.Context, tx *sql.Tx, o Order, e postrider.Event) error {
		if _, err := tx.ExecContext(ctx, `INSERT INTO invoices VALUES ($1, $2)`, e.Key, o.Cents); err != nil {
			return err
		}
		return svc.WriteJSON(ctx, tx, "invoices", e.Key, "invoice.created", o)
	})
	billing.Ignore("order.viewed", "cart.*")

	for _, eventType := range []string{"order.viewed", "cart.filled", "order.placed"} {
		queue.Send("orders", wire.Message{
			Headers: map[string]string{"ce-specversion": "1.0", "ce-id": eventType, "ce-type": eventType, "ce-subject": "42"},
			Payload: []byte(`{"cents": 999}`),
		})
	}
	done := make(chan error, 1)
	go func() { done <- svc.Run(ctx) }()
	testutil.Within(t, time.Minute, "the queue is empty", func() bool { return queue.Len() == 0 })
	stop()
	testutil.Must(t, <-done)
	var cents, written, dead int
	testutil.Must(t, db.QueryRow(`SELECT (SELECT sum(cents) FROM invoices), (SELECT count(*) FROM outbox), (SELECT count(*) FROM inbox_dead)`).Scan(&cents, &written, &dead))
	if cents != 999 || written != 1 || dead != 0 {
		t.Errorf("%d cents invoiced, %d events written, %d dead letters; want 999, 1, 0", cents, written, dead)
	}
}
