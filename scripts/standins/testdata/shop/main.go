// Shop is a development server on SQLite, with the default settings. It writes its argument as an
// event, and prints how long after its start it handles each event.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"os"
	"time"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/database/sqlite"
)

func main() {
	ctx, began := context.Background(), time.Now()
	db, err := sql.Open("sqlite", "shop.db?_pragma=busy_timeout(5000)")
	check(err)
	svc, err := postrider.New(sqlite.SQL(db), postrider.Config{Local: "shop"})
	check(err)
	check(svc.Migrate(ctx))
	postrider.On(svc.Local(), "order.placed", func(_ context.Context, _ *sql.Tx, item string, _ postrider.Event) error {
		fmt.Printf("handled %s after %.1f s\n", item, time.Since(began).Seconds())
		return nil
	})
	tx, err := db.BeginTx(ctx, nil)
	check(err)
	check(svc.WriteJSON(ctx, tx, "orders", "17", "order.placed", os.Args[1]))
	check(tx.Commit())
	check(svc.Run(ctx))
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
