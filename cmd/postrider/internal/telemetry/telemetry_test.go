package telemetry

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestNewSignal_ReadsTheStandardVariables(t *testing.T) {
	const endpoint = "OTEL_EXPORTER_OTLP_ENDPOINT=http://collector:4318 "
	for _, c := range []struct{ env, want string }{
		{"OTEL_SERVICE_NAME=shop", ""},
		{"OTEL_EXPORTER_OTLP_METRICS_ENDPOINT=http://collector", ""},
		{endpoint + "OTEL_SDK_DISABLED=TRUE", ""},
		{endpoint + "OTEL_TRACES_EXPORTER=none", ""},
		{endpoint, "protocol=http/protobuf"},
		{"OTEL_TRACES_EXPORTER=console,otlp", "protocol=http/protobuf"},
		{endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=http/protobuf OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=grpc", "protocol=grpc"},
		{endpoint + "OTEL_TRACES_EXPORTER=zipkin", "is otlp or none"},
		{endpoint + "OTEL_EXPORTER_OTLP_PROTOCOL=udp", "is http/protobuf or grpc"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=collector:4318", "is a URL"},
	} {
		var log strings.Builder
		s := newSignal(strings.Fields(c.env), "traces", slog.New(slog.NewTextHandler(&log, nil)))
		if (s != nil) != strings.HasPrefix(c.want, "protocol") || !strings.Contains(log.String(), c.want) || c.want == "" && log.Len() > 0 {
			t.Errorf("%s: on: %t, log: %s", c.env, s != nil, &log)
		}
	}
}

func TestStop_WaitsASecondAtMostAndNotForADeadCollector(t *testing.T) {
	for failing, want := range map[bool]time.Duration{false: time.Second, true: 0} {
		t.Run(fmt.Sprint("failing ", failing), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hung := &signal{shutdown: func(context.Context) error { <-t.Context().Done(); return nil }}
				hung.failing.Store(failing)
				began := time.Now()
				if (&Exporter{traces: hung, metrics: hung, cancel: func() {}}).Stop(); time.Since(began) != want {
					t.Errorf("it took %v", time.Since(began))
				}
			})
		})
	}
}
