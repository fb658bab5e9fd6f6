package tracing_test

import (
	"context"
	"fmt"

	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/outboxtest"
	"github.com/postrider/postrider/tracing"
)

// The writer's hook stores the trace of the request in the event. Give t.Publish to
// relay.Config and t.Apply to consumer.Config in the same way.
func ExampleNew() {
	provider := noop.NewTracerProvider() // in an application: otel.GetTracerProvider()
	t := tracing.New(provider)
	w, err := outbox.NewWriter(outbox.Postgres, outbox.Config{Trace: t.Write})
	if err != nil {
		panic(err)
	}

	request := propagation.MapCarrier{"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}
	ctx := propagation.TraceContext{}.Extract(context.Background(), request)
	tx := &outboxtest.Recorder{} // stands in for a transaction
	if err := w.Write(ctx, tx, outbox.Event{Topic: "orders"}); err != nil {
		panic(err)
	}
	fmt.Println(tx.Events()[0].Headers["traceparent"])
	// Output: 00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01
}
