package tracing_test

import (
	"context"
	"testing"
	"time"

	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/tracing"
)

// namingProvider collects the names of the spans that are started.
type namingProvider struct {
	noop.TracerProvider
	tracer *namingTracer
}

func (p namingProvider) Tracer(string, ...trace.TracerOption) trace.Tracer { return p.tracer }

type namingTracer struct {
	noop.Tracer
	names []string
}

func (n *namingTracer) Start(ctx context.Context, name string, options ...trace.SpanStartOption) (context.Context, trace.Span) {
	n.names = append(n.names, name)
	return n.Tracer.Start(ctx, name, options...)
}

func TestPublish_EscapesControlCharacters(t *testing.T) {
	t.Parallel()
	var got namingTracer
	e := driver.Event{Topic: "a\x1b\u202e", Headers: map[string]string{"traceparent": "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"}}
	tracing.New(namingProvider{tracer: &got}).Publish([]driver.Event{e}, []error{nil}, time.Now())
	if len(got.names) != 2 || got.names[0] != `outbox a\x1b\u202e` || got.names[1] != `send a\x1b\u202e` {
		t.Errorf("spans %q", got.names)
	}
}
