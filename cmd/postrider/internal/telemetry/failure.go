package telemetry

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"regexp"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc/status"
)

// The SDK's errors quote the endpoint, the values of variables and the collector's answer,
// each of which may hold a token. So no text of theirs is logged, only the kind of failure:
// once when it begins, and once when it ends.

type watchedSpans struct {
	trace.SpanExporter
	signal *signal
}

func (w watchedSpans) ExportSpans(ctx context.Context, spans []trace.ReadOnlySpan) error {
	w.signal.note(w.SpanExporter.ExportSpans(ctx, spans))
	return nil
}

type watchedMetrics struct {
	metric.Exporter
	signal *signal
}

func (w watchedMetrics) Export(ctx context.Context, metrics *metricdata.ResourceMetrics) error {
	if err := w.Exporter.Export(ctx, metrics); !errors.Is(ctx.Err(), context.Canceled) { // as a stop does before the last export
		w.signal.note(err)
	}
	return nil
}

// note is told the outcome of each export.
func (s *signal) note(err error) {
	switch before := s.failing.Swap(err != nil); {
	case err != nil && !before:
		s.log.Warn("telemetry not exported", "error", kindOf(err),
			"hint", "events are not affected; check the collector, and OTEL_EXPORTER_OTLP_ENDPOINT, _PROTOCOL and _HEADERS")
	case err == nil && before:
		s.log.Info("telemetry exported again")
	}
}

var httpStatus = regexp.MustCompile(`: [345]\d\d\b`)

func kindOf(err error) string {
	if network, ok := errors.AsType[*net.OpError](err); ok {
		return network.Error()
	}
	if certificate, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return certificate.Error()
	}
	if s, ok := status.FromError(err); ok {
		return "gRPC status " + s.Code().String()
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return "not accepted in time"
	}
	return "not accepted" + cmp.Or(httpStatus.FindString(err.Error()), ", or only in part")
}

// redirectSDK keeps the SDK from writing to the error output by itself.
func redirectSDK(log *slog.Logger) {
	otel.SetLogger(logr.FromSlogHandler(sdkLog{log}))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(error) { log.Warn(sdkComplaint, "hint", sdkHint) }))
}

const (
	sdkComplaint = "telemetry met an error"
	sdkHint      = "check the values of the OTEL_* variables"
)

// sdkLog passes on the SDK's messages of errors, which are constants, without their attributes.
type sdkLog struct{ to *slog.Logger }

func (sdkLog) Enabled(_ context.Context, level slog.Level) bool { return level >= slog.LevelError }
func (l sdkLog) WithAttrs([]slog.Attr) slog.Handler             { return l }
func (l sdkLog) WithGroup(string) slog.Handler                  { return l }

func (l sdkLog) Handle(ctx context.Context, r slog.Record) error {
	l.to.WarnContext(ctx, sdkComplaint, "error", r.Message, "hint", sdkHint)
	return nil
}
