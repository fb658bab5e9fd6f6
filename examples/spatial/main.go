// Command spatial edits map features in PostGIS, relays their events to NATS by H3 cell, and
// notes which tiles are to be rebuilt. See the README.
package main

import (
	"context"
	"database/sql"
	"embed"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/outbox"
)

// system is what one run needs.
type system struct {
	database, nats string // URLs
	stream, listen string
	timeout        time.Duration
	log            *slog.Logger
}

func main() {
	s := system{log: slog.Default()}
	flag.StringVar(&s.database, "database", "postgres://localhost/maps", "PostgreSQL with PostGIS")
	flag.StringVar(&s.nats, "nats", "nats://localhost:4222", "NATS with JetStream")
	flag.StringVar(&s.stream, "stream", "features", "stream, made where it is missing")
	flag.StringVar(&s.listen, "listen", "", "keep running, and serve /metrics at this address: 127.0.0.1:9464")
	flag.DurationVar(&s.timeout, "publish-timeout", 5*time.Second, "time to resolve and publish a batch")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run starts everything in one process, and moves a feature through it.
func (s system) run(ctx context.Context, out io.Writer) error {
	db, err := sql.Open("pgx", s.database)
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // everything has committed
	if err := migrate(ctx, db); err != nil {
		return fmt.Errorf("make the tables: %w", err)
	}
	broker, err := nats.New(nats.Config{URL: s.nats, CreateStream: true})
	if err != nil {
		return err
	}
	defer broker.Close(context.WithoutCancel(ctx)) //nolint:errcheck // it has nothing to lose
	r, store, err := s.newRelay(broker)
	if err != nil {
		return err
	}
	defer store.Close() //nolint:errcheck // Run has ended

	running, cancel := context.WithCancel(ctx)
	defer cancel()
	var parts sync.WaitGroup
	var relayed, consumed error
	parts.Go(func() { relayed = r.Run(running); cancel() })
	parts.Go(func() { consumed = s.consume(running, db); cancel() })
	parts.Go(func() { s.keepLocating(running, db) })
	if err = tour(running, db, out); err == nil && s.listen != "" {
		err = serve(running, s.listen, metrics(r))
	}
	cancel()
	parts.Wait()
	return errors.Join(relayed, consumed, err)
}

// keepLocating runs locate every second until ctx ends, and at once after a full batch.
func (s system) keepLocating(ctx context.Context, db *sql.DB) {
	const batch, interval = 1000, time.Second
	for ctx.Err() == nil {
		switch n, err := locate(ctx, db, batch); {
		case err == nil && n == batch:
			continue
		case err != nil && ctx.Err() == nil:
			s.log.Error("events not located", "retry_in", interval, "error", err)
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
		}
	}
}

func serve(ctx context.Context, address string, h http.Handler) error {
	server := &http.Server{Addr: address, Handler: h, ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	if err := server.ListenAndServe(); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

//go:embed schema
var schema embed.FS

// migrate makes the tables where they are missing.
func migrate(ctx context.Context, db *sql.DB) error {
	var there bool
	if err := db.QueryRowContext(ctx, `SELECT to_regclass('feature_outbox') IS NOT NULL`).Scan(&there); err != nil || there {
		return err
	}
	var script strings.Builder
	for _, name := range []string{"1_tables.sql", "2_geometry.sql", "3_trigger.sql"} {
		text, err := schema.ReadFile("schema/" + name)
		if err != nil {
			return err
		}
		script.Write(text)
	}
	if err := outbox.Print(&script, outbox.FormatSQL, outbox.Postgres, names, outbox.MigrationOptions{}); err != nil {
		return err
	}
	_, err := db.ExecContext(ctx, script.String())
	return err
}
