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
	"github.com/postrider/postrider/broker/nats"
	natsconsumer "github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/database/postgres"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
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
	_, program, _ := strings.Cut(read("main.go"), "package main")
	if !strings.Contains(strings.ReplaceAll(read("../../doc.go"), "\n//", "\n"), program) {
		t.Error("the package's comment does not have the program")
	}
	for _, guide := range []string{"go", "../reference/go", "go-consumer", "tracing"} {
		// The code for MongoDB needs modules that this one does not have.
		page, _, _ := strings.Cut(read("../../docs/guides/"+guide+".md"), "\n## MongoDB\n")
		blocks := strings.Split(page, "```go\n")[1:]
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
	cmd.Env = append(os.Environ(), "EMBEDDING_RUN_MAIN=1", "DATABASE_URL="+url)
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

func TestGuide_HandlersBesideABroker(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	url := testenv.StartNATS(t, testenv.NATSConfig{}).URL()
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db")+"?_pragma=busy_timeout(180000)")
	testutil.Must(t, err)
	t.Cleanup(func() { _ = db.Close() })
	database := sqlite.SQL(db)
	var billed, mailed int
	handler := func(_ context.Context, _ *sql.Tx, o Order, _ postrider.Event) error {
		billed += o.Cents
		stop()
		return nil
	}

	broker, err := nats.New(nats.Config{URL: url, CreateStream: true})
	testutil.Must(t, err)
	svc, err := postrider.New(database, postrider.Config{Broker: broker, Local: "mailer", LocalTopics: []string{"mail.*"}})
	testutil.Must(t, err)
	orders, err := natsconsumer.New(natsconsumer.Config{URL: url, Stream: "orders", Consumer: "billing"})
	testutil.Must(t, err)
	billing, err := svc.Subscribe("billing", orders)
	testutil.Must(t, err)
	postrider.On(billing, "order.placed", handler)
	postrider.OnWithoutTx(svc.Local(), "receipt", func(_ context.Context, o Order, _ postrider.Event) error {
		mailed += o.Cents
		return nil
	})
	testutil.Must(t, svc.Migrate(ctx))
	tx, err := db.BeginTx(ctx, nil)
	testutil.Must(t, err)
	testutil.Must(t, svc.WriteJSON(ctx, tx, "orders", "42", "order.placed", Order{999}))
	testutil.Must(t, svc.WriteJSON(ctx, tx, "mail.orders", "42", "receipt", Order{7}))
	testutil.Must(t, tx.Commit())

	t.Cleanup(svc.Close)
	report, err := svc.Drain(ctx)
	if err != nil || report.Delivered != 2 || mailed != 7 {
		t.Fatalf("report %+v, error %v, %d cents mailed", report, err, mailed)
	}
	testutil.Must(t, svc.Run(ctx))
	if billed != 999 {
		t.Errorf("%d cents billed, want 999", billed)
	}
}
