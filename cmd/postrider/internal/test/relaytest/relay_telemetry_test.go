package relaytest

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

	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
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
		fmt.Fprintln(c, r.Header.Get("Content-Type"), "authorized", r.Header.Get("Authorization") == clitest.Canary)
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
func startExporting(t *testing.T, endpoint string, env ...string) clitest.Running {
	t.Helper()
	return startExportingCommand(t, []string{"relay"}, endpoint, env...)
}

func startExportingCommand(t *testing.T, args []string, endpoint string, env ...string) clitest.Running {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var log testutil.Buffer
	cmd := exec.CommandContext(ctx, os.Args[0], args...)
	cmd.Stderr, cmd.Cancel = &log, func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.Env = append([]string{
		"POSTRIDER_TEST_AS_PROGRAM=1", "POSTRIDER_ADMIN__LISTEN=off", "POSTRIDER_LOG__LEVEL=debug",
		"OTEL_EXPORTER_OTLP_ENDPOINT=" + endpoint, "OTEL_EXPORTER_OTLP_HEADERS=authorization=" + clitest.Canary,
		"OTEL_BSP_SCHEDULE_DELAY=50", "OTEL_METRIC_EXPORT_INTERVAL=500",
		"OTEL_EXPORTER_OTLP_TIMEOUT=36000000", "OTEL_BSP_EXPORT_TIMEOUT=36000000", "OTEL_METRIC_EXPORT_TIMEOUT=36000000",
	}, env...)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	r := clitest.Running{Errors: &log, Stop: sync.OnceValue(func() int {
		cancel()
		cmd.Wait() //nolint:errcheck // the exit code tells
		return cmd.ProcessState.ExitCode()
	})}
	t.Cleanup(func() {
		r.MustStop(t)
		clitest.SilentOn(t, "the log", log.String())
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
			d := clitest.NewFileDB(t).Migrated(t)
			for _, topic := range []string{"orders", "refused"} {
				clitest.Must(t, d.Env(), append(clitest.SecretEvent(topic, clitest.Whisper+topic, 1), "--header", "traceparent="+traceparent)...)
			}
			var c collector
			r := startExporting(t, c.listen(t), append(d.Env(), "POSTRIDER_BROKER="+hook.URL+"/in?allow_private=true",
				"POSTRIDER_RELAY__MAX_RATE=50", "OTEL_EXPORTER_OTLP_PROTOCOL="+protocol, "OTEL_SERVICE_NAME=shop-relay")...)
			for _, want := range []string{
				"send orders SPAN_KIND_PRODUCER STATUS_CODE_UNSET " + writersSpan + " 1", "outbox orders SPAN_KIND_INTERNAL",
				"send refused SPAN_KIND_PRODUCER STATUS_CODE_ERROR", "messaging.destination.name", "error.type",
				"outbox_delivered_total", "outbox_blocked_keys 1", "outbox_max_rate 50", "outbox_publish_seconds",
				"shop-relay", "service.instance.id", contentType + " authorized true",
			} {
				clitest.Eventually(t, func() bool { return strings.Contains(c.String(), want) }, func() string { return "no " + want + "\n" + r.Errors.String() })
			}
			r.Stop()
			clitest.SilentOn(t, "a span, a metric or a column", c.String()+columnsOf(t, d))
		})
	}
}

func TestOTLP_S69_ABadCollectorHoldsUpNoEventAndNoStop(t *testing.T) {
	t.Parallel()
	silent := clitest.Listen(t)
	quoting := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		http.Error(w, fmt.Sprint(r.URL, r.Header, len(body)), http.StatusUnauthorized)
	}))
	t.Cleanup(quoting.Close)
	for name, c := range map[string]struct{ endpoint, variable, logged string }{
		"silent":         {"http://" + silent.Addr().String(), "OTEL_BSP_MAX_EXPORT_BATCH_SIZE=" + clitest.Whisper, "telemetry by OTLP"},
		"silent to gRPC": {"http://" + silent.Addr().String(), "OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "telemetry by OTLP"},
		"gone":           {"http://u:" + clitest.Canary + "@" + testenv.UnusedAddr(t) + "/" + clitest.Canary, "OTEL_EXPORTER_OTLP_HEADERS=a=%zz" + clitest.Canary + "," + clitest.Canary, "refused"},
		"quoting":        {quoting.URL + "/" + clitest.Canary, "OTEL_RESOURCE_ATTRIBUTES=" + clitest.Canary, "not accepted: 401"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const events = 100 // far more than the queue holds
			d, out := clitest.NewFileDB(t), filepath.Join(t.TempDir(), "out")
			clitest.Must(t, d.Env(), "migrate", "up")
			row := `('orders', '{}', '{"traceparent": "` + traceparent + `"}')`
			d.Exec(t, "INSERT INTO outbox (topic, payload, headers) VALUES "+strings.Repeat(row+", ", events-1)+row)
			r := startExporting(t, c.endpoint, append(d.Env(), "POSTRIDER_BROKER=file:"+out, "OTEL_BSP_MAX_QUEUE_SIZE=4", c.variable)...)
			clitest.Eventually(t, func() bool { return len(clitest.ReadLines(t, out)) >= events }, r.Errors.String)
			r.WaitFor(t, c.logged)
			if r.Stop(); strings.Count(r.Errors.String(), "telemetry not exported") > 2 {
				t.Errorf("a signal's outage is logged more than once:\n%s", r.Errors)
			}
		})
	}
}

func TestTelemetry_CarriesTheMetricsOfConsumersAndWatches(t *testing.T) {
	t.Parallel()
	var c collector
	endpoint, d, closed := c.listen(t), clitest.NewFileDB(t).Migrated(t), testenv.UnusedAddr(t)
	for _, step := range []struct{ command, want string }{
		{"consume --migrate --name billing --from nats://" + closed + "?stream=s --to http://" + closed, "inbox_source_up 0"},
		{"reconcile --watch --consumer billing --consumer-database " + d.URL, "postrider_reconcile_proven_until_timestamp_seconds"},
	} {
		r := startExportingCommand(t, strings.Fields(step.command), endpoint, d.Env()...)
		clitest.Eventually(t, func() bool { return strings.Contains(c.String(), step.want) }, r.Errors.String)
	}
}
