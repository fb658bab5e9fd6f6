// Package outboxtest checks in an application's tests which events were written.
//
// With a database, RequireWritten reads the outbox, either in the writing transaction or
// after its commit.
//
//	outboxtest.RequireWritten(t, tx, outboxtest.Topic("orders"), outboxtest.Key("42"),
//		outboxtest.JSON(`{"id": 42}`))
//	outboxtest.RequireWritten(t, outboxtest.Pgx(pgxTx), outboxtest.Type("order.placed"))
//
// Without a database, a Recorder replaces the transaction and keeps the events.
//
//	rec := &outboxtest.Recorder{}
//	err := placeOrder(ctx, rec) // calls writer.Write(ctx, rec, …)
//	rec.RequireWritten(t, outboxtest.Topic("orders"))
//
// Deliver posts the written events to a webhook handler.
//
// A running relay removes delivered events from the outbox. Run no relay during the test,
// or check before the commit.
package outboxtest
