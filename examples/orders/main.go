// Command orders is a shop that writes events to an outbox of its own design, a relay
// that brings them to Kafka, and consumers that keep a ledger. See the README.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib"

	"github.com/postrider/postrider/broker/kafka"
)

// system is what one run needs.
type system struct {
	shop, ledger, kafka string // URLs
	topic               string
	read                string // poll or tail
	orders              int    // to place; the run ends when the ledger has them
	table               Table
}

func main() {
	s := system{table: UUID()}
	flag.StringVar(&s.shop, "shop", "postgres://localhost/shop", "database of the shop")
	flag.StringVar(&s.ledger, "ledger", "postgres://localhost/ledger", "database of the consumers")
	flag.StringVar(&s.kafka, "kafka", "kafka://localhost:9092", "Kafka")
	flag.StringVar(&s.topic, "topic", "orders", "Kafka topic, made where it is missing")
	flag.StringVar(&s.read, "read", "poll", "poll the table, or tail the transaction log")
	flag.IntVar(&s.orders, "orders", 100, "orders to place")
	serial := flag.Bool("serial", false, "use the outbox with numbers, not that with uuids")
	flag.Parse()
	if *serial {
		s.table = Serial()
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// run starts everything in one process, places orders, and ends when all of them are in
// the ledger.
func (s system) run(ctx context.Context, out io.Writer) error {
	shop, err := prepare(ctx, s.shop, "orders", func() (string, error) { return shopScript(s.table) })
	if err != nil {
		return fmt.Errorf("shop: %w", err)
	}
	defer shop.Close() //nolint:errcheck // nothing is left to be said
	books, err := prepare(ctx, s.ledger, "ledger", ledgerScript)
	if err != nil {
		return fmt.Errorf("ledger: %w", err)
	}
	defer books.Close() //nolint:errcheck // nothing is left to be said
	broker, err := kafka.New(kafka.Config{URL: s.kafka, CreateTopic: true})
	if err != nil {
		return err
	}
	defer broker.Close(context.WithoutCancel(ctx)) //nolint:errcheck // it has nothing to lose

	ctx, cancel := context.WithCancelCause(ctx)
	var parts sync.WaitGroup
	defer parts.Wait()
	defer cancel(nil)
	for _, part := range []func() error{
		func() error { return publish(ctx, s.shop, s.table, s.read, broker, s.topic) },
		func() error { return consume(ctx, s.kafka, s.topic, "ledger", books, ledger("ledger")) },
		func() error { return consume(ctx, s.kafka, s.topic, "board", books, board) },
	} {
		parts.Go(func() {
			if err := part(); err != nil {
				cancel(err)
			}
		})
	}

	began := time.Now().UnixNano()
	for i := range s.orders {
		if err := s.place(ctx, shop, Order{ID: fmt.Sprintf("%d-%d", began, i), Cents: int64(100 + i)}); err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
	}
	again := time.NewTicker(100 * time.Millisecond)
	defer again.Stop()
	for {
		var entries, distinct int
		if err := books.QueryRowContext(ctx, `SELECT count(*), count(DISTINCT order_id) FROM ledger WHERE order_id LIKE $1`, fmt.Sprint(began, "-%")).Scan(&entries, &distinct); err != nil {
			return errors.Join(context.Cause(ctx), err)
		}
		if distinct == s.orders {
			_, err := fmt.Fprintf(out, "orders=%d in_ledger=%d twice=%d\n", s.orders, distinct, entries-distinct)
			return err
		}
		select {
		case <-again.C:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func (s system) place(ctx context.Context, db *sql.DB, o Order) error {
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
	if err := (Shop{s.table}).Place(ctx, tx, o); err != nil {
		return err
	}
	return tx.Commit()
}

// prepare opens a database, and makes its tables where one of them is missing.
func prepare(ctx context.Context, url, table string, script func() (string, error)) (*sql.DB, error) {
	db, err := sql.Open("pgx", url)
	if err != nil {
		return nil, err
	}
	var there bool
	if err := db.QueryRowContext(ctx, `SELECT to_regclass($1) IS NOT NULL`, table).Scan(&there); err != nil {
		return nil, errors.Join(err, db.Close())
	}
	if there {
		return db, nil
	}
	text, err := script()
	if err == nil {
		_, err = db.ExecContext(ctx, text)
	}
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return db, nil
}
