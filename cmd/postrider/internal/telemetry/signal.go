package telemetry

import (
	"cmp"
	"context"
	"log/slog"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
)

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
	for _, variable := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(variable, name+"="); ok {
			return strings.ToLower(strings.TrimSpace(value))
		}
	}
	return ""
}

func isURL(text string) bool {
	u, err := url.Parse(text)
	return err == nil && u.Host != ""
}
