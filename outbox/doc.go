// Package outbox writes events as rows, in the same database transaction as the change
// that they describe. A relay publishes the committed rows at least once, and the events
// of one key in order.
//
//	w, err := outbox.NewWriter(outbox.Postgres, outbox.Config{}) // once
//
//	tx, err := db.BeginTx(ctx, nil)
//	defer tx.Rollback()
//	// … the change: INSERT INTO orders …
//	event, err := outbox.JSON("orders", "42", "order.placed", order)
//	err = w.Write(ctx, tx, event)
//	err = tx.Commit()
//
// The event exists if and only if the transaction commits. Writing it takes one INSERT and
// the INSERT privilege on one table. It needs no relay, no broker and no extra connection.
//
// With pgx, pass outbox.Pgx(tx). Passing a pool or a connection does not compile, because
// the event would be written outside the transaction of its change.
//
// The package needs only the standard library. Package inbox is for consumers, and package
// outboxtest is for an application's tests. docs/guides/sql.md covers headers,
// limits, ORMs and SQL for other languages.
package outbox
