package postrider_test

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"path/filepath"

	"github.com/postrider/postrider"
	queue "github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/wire"
)

// This service writes an event and handles it, as a test would.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	db, err := sql.Open("sqlite", filepath.Join(dir, "app.db")+"?_pragma=busy_timeout(5000)")
	if err != nil {
		panic(err)
	}
	defer db.Close()

	svc, err := postrider.New(sqlite.SQL(db), postrider.Config{Local: "mailer"})
	if err != nil {
		panic(err)
	}
	defer svc.Close()
	postrider.OnWithoutTx(svc.Local(), "order.placed", func(_ context.Context, order map[string]int, e postrider.Event) error {
		fmt.Println("order", e.Key, "costs", order["cents"])
		return nil
	})
	if err := svc.Migrate(ctx); err != nil {
		panic(err)
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		panic(err)
	}
	defer tx.Rollback()
	if err := svc.WriteJSON(ctx, tx, "orders", "42", "order.placed", map[string]int{"cents": 999}); err != nil {
		panic(err)
	}
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	if _, err := svc.Drain(ctx); err != nil {
		panic(err)
	}
	// Output: order 42 costs 999
}

// This service consumes an event from a queue in memory.
func ExampleOn() {
	type Order struct {
		Cents int `json:"cents"`
	}
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	dir, err := os.MkdirTemp("", "example")
	if err != nil {
		panic(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	db, err := sql.Open("sqlite", filepath.Join(dir, "app.db")+"?_pragma=busy_timeout(5000)")
	if err != nil {
		panic(err)
	}
	defer db.Close()
	orders := queue.New(0)
	orders.Send("orders", wire.Message{
		Headers: map[string]string{"ce-specversion": "1.0", "ce-id": "1", "ce-type": "order.placed", "ce-subject": "42"},
		Payload: []byte(`{"cents":999}`),
	})

	svc, err := postrider.New(sqlite.SQL(db), postrider.Config{})
	if err != nil {
		panic(err)
	}
	if err := svc.Migrate(ctx); err != nil {
		panic(err)
	}
	billing, err := svc.Subscribe("billing", orders.Open())
	if err != nil {
		panic(err)
	}
	postrider.On(billing, "order.placed", func(_ context.Context, _ *sql.Tx, o Order, e postrider.Event) error {
		fmt.Println("order", e.Key, "costs", o.Cents)
		stop()
		return nil
	})
	if err := svc.Run(ctx); err != nil {
		panic(err)
	}
	// Output: order 42 costs 999
}
