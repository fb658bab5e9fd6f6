package cli

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	metrics "go.opentelemetry.io/proto/otlp/collector/metrics/v1"
	traces "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/postrider/postrider/internal/test/testutil"
)

const (
	writersSpan = "00f067aa0ba902b7"
	traceparent = "00-4bf92f3577b34da6a3ce929d0e0e4736-" + writersSpan + "-01"
)

// collector receives OTLP. It notes each request whole, and a line for each span and sum.
type collector struct{ testutil.Buffer }

func (c *collector) receive(method string, decode func(proto.Message) error) error {
	var spans traces.ExportTraceServiceRequest
	var numbers metrics.ExportMetricsServiceRequest
	request := proto.Message(&numbers)
	if strings.Contains(method, "trace") {
		request = &spans
	}
	err := decode(request)
	fmt.Fprintln(c, request)
	for _, resource := range spans.GetResourceSpans() {
		for _, s := range resource.GetScopeSpans()[0].GetSpans() {
			fmt.Fprintln(c, s.GetName(), s.GetKind(), s.GetStatus().GetCode(), hex.EncodeToString(s.GetParentSpanId()), len(s.GetLinks()))
		}
	}
	for _, resource := range numbers.GetResourceMetrics() {
		for _, scope := range resource.GetScopeMetrics() {
			for _, m := range scope.GetMetrics() {
				for _, point := range slices.Concat(m.GetSum().GetDataPoints(), m.GetGauge().GetDataPoints()) {
					fmt.Fprintln(c, m.GetName(), point.GetAsDouble())
				}
			}
		}
	}
	return err
}

// listen serves both protocols at the URL that it returns.
func (c *collector) listen(t *testing.T) string {
	rpc := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		if err := c.receive(method, func(m proto.Message) error { return stream.RecvMsg(m) }); err != nil {
			return err
		}
		return stream.SendMsg(&traces.ExportTraceServiceResponse{}) // empty, as that of metrics is
	}))
	t.Cleanup(rpc.Stop)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintln(c, r.Header.Get("Content-Type"), "authorized", r.Header.Get("Authorization") == canary)
		if r.ProtoMajor == 2 {
			rpc.ServeHTTP(w, r)
		} else if body, err := io.ReadAll(r.Body); err != nil || c.receive(r.URL.Path, func(m proto.Message) error { return proto.Unmarshal(body, m) }) != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	server.Config.Protocols = new(http.Protocols)
	server.Config.Protocols.SetHTTP1(true)
	server.Config.Protocols.SetUnencryptedHTTP2(true)
	server.Start()
	t.Cleanup(server.Close)
	return server.URL
}

// startExporting runs a relay as a process, since the SDK reads the environment. No export
// times out, so a relay that waited for one would never end.
func startExporting(t *testing.T, endpoint string, env ...string) running {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var log testutil.Buffer
	cmd := exec.CommandContext(ctx, os.Args[0], "relay")
	cmd.Stderr, cmd.Cancel = &log, func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Env = append([]string{
		"POSTRIDER_TEST_AS_PROGRAM=1", "POSTRIDER_ADMIN__LISTEN=off", "POSTRIDER_LOG__LEVEL=debug",
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + endpoint, "OTEL_EXPORTER_OTLP_HEADERS=authorization=" + canary,
		"OTEL_BSP_SCHEDULE_DELAY=50", "OTEL_METRIC_EXPORT_INTERVAL=500",
		"OTEL_EXPORTER_OTLP_TIMEOUT=36000000", "OTEL_BSP_EXPORT_TIMEOUT=36000000", "OTEL_METRIC_EXPORT_TIMEOUT=36000000",
	}, env...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r := running{errors: &log, stop: sync.OnceValue(func() int {
		cancel()
		cmd.Wait() //nolint:errcheck // the exit code tells
		return cmd.ProcessState.ExitCode()
	})}
	t.Cleanup(func() {
		r.mustStop(t)
		silentOn(t, "the log", log.String())
	})
	return r
}

func TestOTLP_S69_SpansAndMetricsArriveWithoutSecrets(t *testing.T) {
	t.Parallel()
	for protocol, contentType := range map[string]string{"http/protobuf": "application/x-protobuf", "grpc": "application/grpc"} {
		t.Run(protocol, func(t *testing.T) {
			t.Parallel()
			hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				if r.Method == http.MethodPost && (r.Header.Get("Ce-Type") == "refused" || r.Header.Get("Traceparent") != traceparent) {
					http.Error(w, fmt.Sprint(r.URL, r.Header, string(body)), http.StatusRequestEntityTooLarge)
				}
			}))
			t.Cleanup(hook.Close)
			d := newFileDB(t).migrated(t)
			for _, topic := range []string{"orders", "refused"} {
				must(t, d.env(), append(secretEvent(topic, whisper+topic, 1), "--header", "traceparent="+traceparent)...)
			}
			var c collector
			r := startExporting(t, c.listen(t), append(d.env(), "POSTRIDER_BROKER="+hook.URL+"/in?allow_private=true",
				"POSTRIDER_RELAY__MAX_RATE=50", "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol, "OTEL_SERVICE_NAME=shop-relay")...)
			for _, want := range []string{
				"send orders SPAN_KIND_PRODUCER STATUS_CODE_UNSET " + writersSpan + " 1", "outbox orders SPAN_KIND_INTERNAL",
				"send refused SPAN_KIND_PRODUCER STATUS_CODE_ERROR", "messaging.destination.name", "error.type",
				"outbox_delivered_total", "outbox_blocked_keys 1", "outbox_max_rate 50", "outbox_publish_seconds",
				"shop-relay", "service.instance.id", contentType + " authorized true",
			} {
				eventually(t, func() bool { return strings.Contains(c.String(), want) }, func() string { return "no " + want + "\n" + r.errors.String() })
			}
			r.stop()
			silentOn(t, "a span, a metric or a column", c.String()+d.columns(t))
		})
	}
}

func TestOTLP_S69_ABadCollectorHoldsUpNoEventAndNoStop(t *testing.T) {
	t.Parallel()
	silent := listen(t)
	quoting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		http.Error(w, fmt.Sprint(r.URL, r.Header, len(body)), http.StatusUnauthorized)
	}))
	t.Cleanup(quoting.Close)
	for name, c := range map[string]struct{ endpoint, variable, logged string }{
		"silent":         {"http://" + silent.Addr().String(), "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=" + whisper, "telemetry by OTLP"},
		"silent to gRPC": {"http://" + silent.Addr().String(), "OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "telemetry by OTLP"},
		"gone":           {"http://u:" + canary + "@127.0.0.1:1/" + canary, "OTEL_EXPORTER_OTLP_HEADERS=a=%zz" + canary + "," + canary, "refused"},
		"quoting":        {quoting.URL + "/" + canary, "OTEL_RESOURCE_ATTRIBUTES=" + canary, "not accepted: 401"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const events = 100 // far more than the queue holds
			d, out := newFileDB(t), filepath.Join(t.TempDir(), "out")
			must(t, d.env(), "migrate", "up")
			row := `('orders', '{}', '{"traceparent": "` + traceparent + `"}')`
			d.exec(t, "INSERT INTO outbox (topic, payload, headers) VALUES "+strings.Repeat(row+", ", events-1)+row)
			r := startExporting(t, c.endpoint, append(d.env(), "POSTRIDER_BROKER=file:"+out, "OTEL_BSP_MAX_QUEUE_SIZE=4", c.variable)...)
			eventually(t, func() bool { return len(readLines(t, out)) >= events }, r.errors.String)
			r.waitFor(t, c.logged)
			if r.stop(); strings.Count(r.errors.String(), "telemetry not exported") > 2 {
				t.Errorf("a signal's outage is logged more than once:\n%s", r.errors)
			}
		})
	}
}
