package endtoend

import (
	"crypto/tls"
	"database/sql"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

const (
	benchEndpoints    = 5000
	eventsPerEndpoint = 2
	// Each failingEvery-th endpoint is one of those that fail.
	failingEvery = 10
)

// BenchmarkWebhookCustomers delivers a backlog to 5,000 HTTPS endpoints, each with a port and a secret
// of its own: once while all work, and once while a tenth fail. It reports what the other nine tenths get.
func BenchmarkWebhookCustomers(b *testing.B) {
	for b.Loop() {
		calm, troubled := deliverToCustomers(b, false), deliverToCustomers(b, true)
		b.ReportMetric(calm.rate, "calm-events/s")
		b.ReportMetric(troubled.rate/calm.rate, "kept-rate")
		b.ReportMetric(max(calm.peakMiB, troubled.peakMiB), "peak-MiB")
		b.ReportMetric(float64(strings.Count(troubled.status, "\n")), "status-lines")
		b.Logf("%.0f and %.0f events/s, %.0f and %.0f MiB\n%s", calm.rate, troubled.rate, calm.peakMiB, troubled.peakMiB, troubled.status)
	}
}

type customersResult struct {
	rate, peakMiB float64
	status        string
}

// customerServers count the requests of the endpoints that never fail.
type customerServers struct {
	failing bool
	done    chan struct{}

	mu         sync.Mutex
	got        map[string]bool
	duplicates int
}

func (c *customerServers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body)
	n, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/"))
	switch {
	case err != nil: // the broker's check
	case n%failingEvery != 0:
		c.count(r.Header.Get("Webhook-Id"))
	case c.failing:
		if status := []int{0, 410, 429, 500, 503}[n/failingEvery%5]; status != 0 {
			w.WriteHeader(status)
		} else {
			<-r.Context().Done()
		}
	}
}

const healthyEvents = (benchEndpoints - benchEndpoints/failingEvery) * eventsPerEndpoint

func (c *customerServers) count(id string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.got[id] {
		c.duplicates++
		return
	}
	c.got[id] = true
	if len(c.got) == healthyEvents {
		close(c.done)
	}
}

// serveEndpoints starts the endpoints, and returns their URLs, the file with their certificate, and what stops them.
func serveEndpoints(b *testing.B, server *http.Server, endpoints int) (urls []string, caFile string, stop func() error) {
	certified := testenv.StartWebhook(b, testenv.WebhookConfig{TLS: true})
	certified.Kill()
	caFile = certified.CAFile()
	pair, err := tls.LoadX509KeyPair(filepath.Join(filepath.Dir(caFile), "server.pem"), filepath.Join(filepath.Dir(caFile), "server-key.pem"))
	testutil.Must(b, err)
	secure := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	server.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	for n := range endpoints {
		listener, err := new(net.ListenConfig).Listen(b.Context(), "tcp", "127.0.0.1:0")
		testutil.Must(b, err)
		urls = append(urls, fmt.Sprintf("https://%s/%d#sub_%[2]d", listener.Addr(), n))
		go server.Serve(tls.NewListener(listener, secure)) //nolint:errcheck // it ends with the server
	}
	return urls, caFile, server.Close
}

func serveSecrets(w http.ResponseWriter, r *http.Request) {
	endpoint, _ := io.ReadAll(r.Body)
	if _, id, known := strings.Cut(string(endpoint), "#sub_"); known {
		fmt.Fprintf(w, "whsec_%032s", id)
	} else {
		w.WriteHeader(http.StatusGone)
	}
}

func deliverToCustomers(b *testing.B, failing bool) (result customersResult) {
	customers := &customerServers{failing: failing, done: make(chan struct{}), got: map[string]bool{}}
	urls, caFile, stop := serveEndpoints(b, &http.Server{Handler: customers}, benchEndpoints)
	defer stop() //nolint:errcheck // the measurement is over
	app := httptest.NewServer(http.HandlerFunc(serveSecrets))
	defer app.Close()

	databaseURL := testenv.Postgres(b).Database(b, testenv.Migrated(outbox.Names{}))
	db, err := sql.Open("pgx", databaseURL)
	testutil.Must(b, err)
	defer db.Close()
	_, err = db.ExecContext(b.Context(), `INSERT INTO outbox (topic, key, payload, headers)
		SELECT 'webhooks', n || '/' || round, '{}', jsonb_build_object('endpoint', url)
		FROM generate_series(1, $1) round, unnest($2::text[]) WITH ORDINALITY endpoints (url, n) ORDER BY round, n`, eventsPerEndpoint, urls)
	testutil.Must(b, err)
	config := filepath.Join(b.TempDir(), "postrider.yaml")
	testutil.Must(b, os.WriteFile(config, fmt.Appendf(nil, `
databases: [{url: %q}]
admin: {listen: "off"}
brokers:
  - url: %q
    tls: {ca_file: %q}
    options: {event_urls: true, allow_private: 127.0.0.1, secret_url: %q, reject_statuses: [500, 503]}
routes: [{topic: webhooks, destination: "{header.endpoint}", retry: {first: 5m}, on_failure: dead_letter}]
`, databaseURL, strings.Split(urls[1], "/1#")[0], caFile, app.URL), 0o600))

	var log testutil.Buffer
	relay := exec.CommandContext(b.Context(), testenv.Command(b), "relay", "--config", config)
	relay.Stderr, relay.Env = &log, []string{} // without the GOGC of a test run
	began := time.Now()
	testutil.Must(b, relay.Start())
	defer func() {
		_ = relay.Process.Kill()
		_ = relay.Wait()
	}()
	select {
	case <-customers.done:
	case <-time.After(10 * time.Minute):
		b.Fatalf("the healthy endpoints lack events\n%.4000s", &log)
	}
	result.rate = healthyEvents / time.Since(began).Seconds()
	testutil.Eventually(b, "the record of all deliveries", func() bool { // a duplicate would come before that
		var waiting int
		testutil.Must(b, db.QueryRowContext(b.Context(), "SELECT count(*) FROM outbox WHERE (split_part(key, '/', 1)::int - 1) % $1 <> 0", failingEvery).Scan(&waiting))
		return waiting == 0
	})
	status, err := exec.CommandContext(b.Context(), testenv.Command(b), "status", "--database", databaseURL).Output()
	testutil.Must(b, err)
	process, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", relay.Process.Pid))
	testutil.Must(b, err)
	peakKiB, _ := strconv.Atoi(regexp.MustCompile(`VmHWM:\s*(\d+)`).FindStringSubmatch(string(process))[1])
	customers.mu.Lock()
	defer customers.mu.Unlock()
	if customers.duplicates > 0 {
		causes := regexp.MustCompile(`error=".*"`).FindAllString(log.String(), -1)
		slices.Sort(causes)
		b.Errorf("healthy endpoints got %d duplicates; the relay logged %s", customers.duplicates, slices.Compact(causes))
	}
	result.status, result.peakMiB = string(status), float64(peakKiB)/1024
	return result
}
