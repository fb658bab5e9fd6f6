// Package postrider embeds Postrider in a Go service. A [Service] writes events in the
// application's transactions, and delivers them to its own handlers or to a broker, in order for
// each key. This program needs only a database:
//
//	package main
//
//	import (
//		"context"
//		"fmt"
//		"os"
//		"os/signal"
//		"syscall"
//
//		"github.com/jackc/pgx/v5"
//		"github.com/jackc/pgx/v5/pgxpool"
//
//		"github.com/postrider/postrider"
//		"github.com/postrider/postrider/database/postgres"
//	)
//
//	// Order is the event's payload.
//	type Order struct {
//		Cents int `json:"cents"`
//	}
//
//	func main() {
//		ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//		defer stop()
//		pool, err := pgxpool.New(ctx, os.Getenv("DATABASE_URL"))
//		check(err)
//		defer pool.Close()
//
//		svc, err := postrider.New(postgres.Pool(pool), postrider.Config{Local: "billing"})
//		check(err)
//		check(svc.Migrate(ctx))
//		postrider.On(svc.Local(), "order.placed", func(ctx context.Context, tx pgx.Tx, o Order, e postrider.Event) error {
//			fmt.Printf("order %s: %d cents\n", e.Key, o.Cents)
//			return nil // changes in tx commit exactly once
//		})
//		check(pgx.BeginFunc(ctx, pool, func(tx pgx.Tx) error { // first change your rows in tx
//			return svc.WriteJSON(ctx, tx, "orders", "42", "order.placed", Order{Cents: 999})
//		}))
//		check(svc.Run(ctx))
//	}
//
//	func check(err error) {
//		if err != nil {
//			panic(err)
//		}
//	}
//
// [OnWithoutTx] registers a handler for work outside the database, and [Service.Drain] replaces
// Run in a test. Config.Broker sends events to other services, which get them with [Service.Subscribe].
//
// This package imports no database driver and no broker client. The database comes from
// package database/postgres, database/mysql, database/sqlite or database/mongodb. The broker
// comes from a package below broker/, and a subscription's client from a package below consumer/.
//
// A Service only connects the packages outbox, relay and consumer. Use them directly for
// several databases in one relay, for an adopted table, or for one outbox per schema.
// docs/guides/go.md is the guide.
package postrider
