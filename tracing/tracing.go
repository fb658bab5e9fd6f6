// Package tracing follows an event in one OpenTelemetry trace, from the request that wrote
// it to the consumer that applied it.
//
//	POST /orders               the application's span
//	├─ outbox orders           from when the event was due to the send that succeeded
//	├─ send orders             each call of the broker
//	└─ process order.placed    each transaction of a consumer, with its commit
//	   └─ …                    the handler's spans
//
// All three spans are children of the writer's span, because the traceparent header is
// delivered unchanged. An event without that header has no spans. Spans contain no
// payload, key, header value, destination name or error text, because these may hold
// personal data.
//
// The package uses only the OpenTelemetry API. The application configures sampling and
// export.
package tracing

import (
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/text/escape"
	"github.com/postrider/postrider/relay/driver"
)

// Tracer has a method for the field Trace of each part's Config. Safe for concurrent use.
type Tracer struct{ spans trace.Tracer }

// New returns a Tracer whose spans go to provider: otel.GetTracerProvider(), for example.
func New(provider trace.TracerProvider) *Tracer {
	return &Tracer{provider.Tracer("github.com/postrider/postrider/tracing", trace.WithSchemaURL(conventions))}
}

// Write is for outbox.Config: it puts the trace of ctx into an event's headers.
func (*Tracer) Write(ctx context.Context, headers map[string]string) {
	propagation.TraceContext{}.Inject(ctx, propagation.MapCarrier(headers))
}

// Publish is for spec.Config: it records a call of a broker that has just returned.
func (t *Tracer) Publish(events []driver.Event, results []error, began time.Time) {
	ended := time.Now()
	for i, e := range events {
		ctx, traced := writerOf(context.Background(), e.Headers)
		if !traced || errors.Is(results[i], errclass.ErrHeld) {
			continue
		}
		topic := escape.Label(e.Topic)
		about := trace.WithAttributes(messageID.String(escape.Label(e.Identity)), attribute.String("postrider.database", e.Database))
		if results[i] == nil {
			due := e.Due
			if due.IsZero() || due.After(began) { // a table without times, or a database whose clock is ahead
				due = began
			}
			_, waited := t.spans.Start(ctx, "outbox "+topic, about, trace.WithTimestamp(due))
			waited.End(trace.WithTimestamp(began))
		}
		_, sent := t.spans.Start(ctx, "send "+topic, about, trace.WithTimestamp(began), trace.WithSpanKind(trace.SpanKindProducer),
			trace.WithLinks(trace.LinkFromContext(ctx)), messaging("send", e.Payload), trace.WithAttributes(destination.String(topic)))
		end(sent, results[i], ended)
	}
}

// Apply is for consumer.Config: it begins the span of one transaction.
func (t *Tracer) Apply(ctx context.Context, e consumer.Event) (context.Context, func(applied bool, err error)) {
	ctx, traced := writerOf(ctx, e.Headers)
	if !traced {
		return ctx, func(bool, error) {}
	}
	ctx, span := t.spans.Start(ctx, "process "+escape.Label(e.Type), trace.WithSpanKind(trace.SpanKindConsumer), messaging("process", e.Payload),
		trace.WithAttributes(messageID.String(escape.Label(e.ID)), attribute.Int("postrider.attempt", e.Attempt)))
	return ctx, func(applied bool, err error) {
		span.SetAttributes(attribute.Bool("postrider.applied", applied))
		end(span, err, time.Now())
	}
}

// conventions is the version of the semantic conventions whose names the spans have.
const conventions = "https://opentelemetry.io/schemas/1.37.0"

const (
	messageID   attribute.Key = "messaging.message.id"
	destination attribute.Key = "messaging.destination.name"
)

// messaging is what the conventions ask of every span. The system is the outbox, whose
// destinations are topics: the name at the broker may hold a key.
func messaging(operation string, payload []byte) trace.SpanStartOption {
	return trace.WithAttributes(
		attribute.String("messaging.system", "postrider"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.operation.type", operation),
		attribute.Int("messaging.message.body.size", len(payload)))
}

func writerOf(ctx context.Context, headers map[string]string) (_ context.Context, traced bool) {
	ctx = propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier(headers))
	return ctx, trace.SpanContextFromContext(ctx).IsRemote()
}

func end(span trace.Span, err error, at time.Time) {
	if err != nil {
		span.SetStatus(codes.Error, "")
		span.SetAttributes(attribute.String("error.type", classOf(err)))
	}
	span.End(trace.WithTimestamp(at))
}

func classOf(err error) string {
	switch {
	case errclass.IsPermanent(err):
		return "permanent"
	case errclass.IsRejected(err):
		return "rejected"
	case errclass.IsUnavailable(err):
		return "unavailable"
	}
	return "_OTHER" // as the conventions spell it
}
