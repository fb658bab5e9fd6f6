//go:build unix

package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/database/sqlite"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/tracing"
)

func TestTrace_SpansFromTheRequestToTheHandler(t *testing.T) {
	t.Parallel()
	const canary = "ada@example.com"
	recorded := tracetest.NewInMemoryExporter()
	provider := sdk.NewTracerProvider(sdk.WithSyncer(recorded))
	own, tracer := provider.Tracer("bank"), tracing.New(provider)
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db")+"?_pragma=busy_timeout(180000)")
	testutil.Must(t, err)
	defer db.Close()
	svc, err := postrider.New(sqlite.SQL(db), postrider.Config{
		Local:        "bank",
		Logger:       slog.New(slog.DiscardHandler),
		Writer:       func(c *outbox.Config) { c.Trace = tracer.Write },
		Relay:        func(c *relay.Config) { c.Trace = tracer.Publish },
		LocalOptions: func(c *consumer.Config) { c.Trace = tracer.Apply },
	})
	testutil.Must(t, err)
	defer svc.Close()
	testutil.Must(t, svc.Migrate(t.Context()))
	write := func(ctx context.Context, typ string) {
		tx, err := db.BeginTx(ctx, nil)
		testutil.Must(t, err)
		e := outbox.Event{Topic: "accounts", Type: typ, Key: canary, Payload: []byte(canary), Headers: map[string]string{"who": canary}}
		testutil.Must(t, errors.Join(svc.Write(ctx, tx, e), tx.Commit()))
	}
	write(t.Context(), "untraced")
	http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		ctx, span := own.Start(r.Context(), "request")
		defer span.End()
		write(ctx, "opened")
	}).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/accounts", nil))

	svc.Local().Handle("*", func(ctx context.Context, _ *sql.Tx, e consumer.Event) error {
		if e.Type == "untraced" {
			return nil
		}
		if e.Attempt == 1 {
			return errors.New(canary)
		}
		_, span := own.Start(ctx, "handler")
		span.End()
		return nil
	})
	go func() { _ = svc.Run(t.Context()) }() // without it, no span comes
	await := func(name string, status codes.Code) tracetest.SpanStub {
		find := func() int {
			return slices.IndexFunc(recorded.GetSpans(), func(s tracetest.SpanStub) bool { return s.Name == name && s.Status.Code == status })
		}
		testutil.Eventually(t, "the span "+name, func() bool { return find() >= 0 })
		return recorded.GetSpans()[find()]
	}
	request, waited, sent := await("request", codes.Unset), await("outbox accounts", codes.Unset), await("send accounts", codes.Unset)
	refused, processed, handler := await("process opened", codes.Error), await("process opened", codes.Unset), await("handler", codes.Unset)

	for _, s := range []tracetest.SpanStub{waited, sent, refused, processed} {
		if s.Parent.SpanID() != request.SpanContext.SpanID() {
			t.Errorf("%s is no child of the request", s.Name)
		}
	}
	if handler.Parent.SpanID() != processed.SpanContext.SpanID() || !slices.Contains(processed.Attributes, attribute.Bool("postrider.applied", true)) {
		t.Errorf("the handler is no child of a span that applied the event: %v", processed.Attributes)
	}
	if !waited.StartTime.Before(request.EndTime) || !waited.EndTime.Equal(sent.StartTime) {
		t.Errorf("in the outbox from %v to %v; written by %v, sent at %v", waited.StartTime, waited.EndTime, request.EndTime, sent.StartTime)
	}
	for _, s := range recorded.GetSpans() {
		if text := fmt.Sprint(s.Name, s.Attributes, s.Events, s.Status); s.SpanContext.TraceID() != request.SpanContext.TraceID() || strings.Contains(text, canary) {
			t.Errorf("of another trace, or with personal data: %s", text)
		}
	}
}
