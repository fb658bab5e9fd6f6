package endtoend

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/tracing"
)

// This module must not require OpenTelemetry's SDK, so examples/embedding checks the spans. Without
// the SDK, a span has the context of its parent.
func TestTrace_OneFromTheRequestThroughOutboxAndBrokerToTheHandler(t *testing.T) {
	onEachPath(t, func(t *testing.T, w *world) {
		tracer := tracing.New(noop.NewTracerProvider())
		writer, err := outbox.NewWriter(outbox.Postgres, outbox.Config{Trace: tracer.Write})
		testutil.Must(t, err)
		request := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{1}, SpanID: trace.SpanID{2}, TraceFlags: trace.FlagsSampled})
		ctx := trace.ContextWithSpanContext(t.Context(), request)
		tx, err := w.source.BeginTx(ctx, nil)
		testutil.Must(t, err)
		e := outbox.Event{Topic: "accounts", Type: "opened", Key: "ada", Payload: []byte("{}")}
		testutil.Must(t, errors.Join(writer.Write(ctx, tx, e), tx.Commit()))

		var handled atomic.Int64
		background(t, func(ctx context.Context) error { return w.relay(ctx, spec.Config{Trace: tracer.Publish}) })
		background(t, func(ctx context.Context) error {
			return w.consume(ctx, consumer.Config{Trace: tracer.Apply}, func(ctx context.Context, _ *sql.Tx, _ consumer.Event) error {
				if got := trace.SpanContextFromContext(ctx); !got.WithRemote(false).Equal(request) {
					t.Errorf("the handler continues %v, want %v", got, request)
				}
				handled.Add(1)
				return nil
			})
		})
		reach(t, "handled events", 1, func() int { return int(handled.Load()) })
	})
}
