// Package telemetry sends a relay's spans and metrics to a collector by OTLP, as the
// standard OTEL_* variables say.
//
// Events never wait for it. Spans go into the SDK's bounded queue, which drops what does
// not fit; metrics are read by a goroutine of their own, as a scrape reads them. A variable
// that is wrong is a warning and no reason not to start: platforms set these variables for
// all their programs alike.
//
// The metrics are those of Prometheus, converted by a bridge, so the same alerts work with
// both. They are therefore cumulative, and delta temporality is not supported.
package telemetry

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"github.com/prometheus/client_golang/prometheus"
	bridge "go.opentelemetry.io/contrib/bridges/prometheus"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetricgrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlpmetric/otlpmetrichttp"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	"go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	"go.opentelemetry.io/otel/sdk/resource"
	"go.opentelemetry.io/otel/sdk/trace"
	"google.golang.org/grpc/status"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/tracing"
)

// lastExport is how long Stop waits for a collector.
const lastExport = time.Second

// Exporter is the telemetry of one process. Its methods belong to one goroutine.
type Exporter struct {
	traces, metrics *signal // nil if not asked for
	resource        *resource.Resource
	cancel          context.CancelFunc // ends the reading of metrics
}

// New reads from env, which has the form of os.Environ, what is to be exported. The SDK
// reads all else from the environment of the process.
func New(env []string, version string, log *slog.Logger) *Exporter {
	e := &Exporter{traces: newSignal(env, "traces", log), metrics: newSignal(env, "metrics", log), cancel: func() {}}
	if e.traces == nil && e.metrics == nil {
		return e
	}
	redirectSDK(log)
	var err error
	e.resource, err = resource.New(context.Background(), resource.WithAttributes(
		attribute.String("service.name", "postrider"),
		attribute.String("service.version", version),
		attribute.String("service.instance.id", outbox.NewID().String()), // or the counters of all relays would be one series
	), resource.WithHost(), resource.WithTelemetrySDK(), resource.WithFromEnv())
	if err != nil {
		log.Warn("telemetry lacks attributes", "hint", "OTEL_RESOURCE_ATTRIBUTES is name=value,name=value")
	}
	return e
}

// Trace begins to export spans and returns the hook for relay.Config; nil if none are asked for.
func (e *Exporter) Trace(ctx context.Context) func([]relay.Event, []error, time.Time) {
	s := e.traces
	if s == nil {
		return nil
	}
	var to trace.SpanExporter
	var err error
	if s.grpc {
		to, err = otlptracegrpc.New(ctx)
	} else {
		to, err = otlptracehttp.New(ctx)
	}
	if s.note(err); err != nil {
		return nil
	}
	provider := trace.NewTracerProvider(trace.WithResource(e.resource), trace.WithBatcher(watchedSpans{to, s}))
	s.shutdown = provider.Shutdown
	return tracing.New(provider).Publish
}

// Measure begins to export the metrics of a relay and cfg.Collectors, if they are asked for. r may be nil.
func (e *Exporter) Measure(ctx context.Context, r admin.Relay, cfg admin.Config) {
	s := e.metrics
	if s == nil {
		return
	}
	var to metric.Exporter
	var err error
	if s.grpc {
		to, err = otlpmetricgrpc.New(ctx)
	} else {
		to, err = otlpmetrichttp.New(ctx)
	}
	if s.note(err); err != nil {
		return
	}
	ctx, e.cancel = context.WithCancel(context.WithoutCancel(ctx))
	registry := prometheus.NewRegistry()
	registry.MustRegister(cfg.Collectors...)
	if r != nil {
		registry.MustRegister(admin.Collector(stoppable{r, ctx}, cfg))
	}
	reader := metric.NewPeriodicReader(watchedMetrics{to, s}, metric.WithProducer(bridge.NewMetricProducer(bridge.WithGatherer(registry))))
	s.shutdown = metric.NewMeterProvider(metric.WithResource(e.resource), metric.WithReader(reader)).Shutdown
}

// Stop exports what is left. It waits for a second at most, and not at all for a
// collector whose last export has failed.
func (e *Exporter) Stop() {
	defer e.cancel()
	ctx, cancel := context.WithTimeout(context.Background(), lastExport)
	defer cancel()
	var awaited sync.WaitGroup
	for _, s := range []*signal{e.traces, e.metrics} {
		if s == nil || s.shutdown == nil {
			continue
		}
		shutdown := func() { _ = s.shutdown(ctx) } // an export that fails logs it
		if s.failing.Load() {
			go shutdown()
		} else {
			awaited.Go(shutdown)
		}
	}
	go func() { awaited.Wait(); cancel() }()
	<-ctx.Done()
}

// stoppable is a relay whose Status can be cut short: a store does not close while it
// counts, and its database may hang.
type stoppable struct {
	admin.Relay
	running context.Context //nolint:containedctx // Prometheus passes none to a collector
}

func (s stoppable) Status(ctx context.Context) relay.Status {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.running, cancel)()
	return s.Relay.Status(ctx)
}

// signal is OpenTelemetry's word for traces or metrics.
type signal struct {
	grpc     bool
	log      *slog.Logger
	failing  atomic.Bool
	shutdown func(context.Context) error // nil until it is exported
}

// newSignal reads the variables that Go's SDK leaves to its user. It returns nil for a
// signal that is off, as it is unless an endpoint or the exporter is named.
func newSignal(env []string, name string, log *slog.Logger) *signal {
	upper := strings.ToUpper(name)
	otlp := func(setting string) string {
		return cmp.Or(lookup(env, "OTEL_EXPORTER_OTLP_"+upper+"_"+setting), lookup(env, "OTEL_EXPORTER_OTLP_"+setting))
	}
	exporters, endpoint, protocol := lookup(env, "OTEL_"+upper+"_EXPORTER"), otlp("ENDPOINT"), otlp("PROTOCOL")
	log = log.With("signal", name)
	var hint string
	switch {
	case lookup(env, "OTEL_SDK_DISABLED") == "true", exporters == "none", exporters == "" && endpoint == "":
		return nil
	case exporters != "" && !strings.Contains(exporters, "otlp"):
		hint = "OTEL_" + upper + "_EXPORTER is otlp or none; Prometheus scrapes admin.listen"
	case !slices.Contains([]string{"", "http/protobuf", "grpc"}, protocol):
		hint = "OTEL_EXPORTER_OTLP_PROTOCOL is http/protobuf or grpc"
	case endpoint != "" && !isURL(endpoint):
		hint = "OTEL_EXPORTER_OTLP_ENDPOINT is a URL such as http://collector:4318"
	default:
		log.Info("telemetry by OTLP", "protocol", cmp.Or(protocol, "http/protobuf"))
		return &signal{grpc: protocol == "grpc", log: log}
	}
	log.Warn("telemetry is off", "hint", hint)
	return nil
}

// lookup returns the value of a variable in lower case.
func lookup(env []string, name string) string {
	value, _ := config.LookupIn(env)(name)
	return strings.ToLower(strings.TrimSpace(value))
}

func isURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != ""
}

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
