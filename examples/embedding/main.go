// Command embedding is the program of docs/guides/go.md. It writes an event and handles it,
// and needs only the PostgreSQL database in DATABASE_URL.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/postgres"
)

// Order is the event's payload.
type Order struct {
	Cents int `json:"cents"`
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
	check(err)
	defer pool.Close()

	svc, err := postrider.New(postgres.Pool(pool), postrider.Config{Local: "billing"})
	check(err)
	check(svc.Migrate(ctx))
	postrider.On(svc.Local(), "order.placed", func(ctx context.Context, tx pgx.Tx, o Order, e postrider.Event) error {
		fmt.Printf("order %s: %d cents\n", e.Key, o.Cents)
		return nil // changes in tx commit exactly once
	})
	check(pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { // first change your rows in tx
		return svc.WriteJSON(ctx, tx, "orders", "42", "order.placed", Order{Cents: 999})
	}))
	check(svc.Run(ctx))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
