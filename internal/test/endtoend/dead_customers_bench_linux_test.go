package endtoend

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkDeadCustomers reports how long the events of healthy customers wait in the first 45 seconds
// after 20,000 events were written for dead ones. Those refuse connections, never complete one, never
// answer, or answer 503.
func BenchmarkDeadCustomers(b *testing.B) {
	for _, dead := range []int{100, 1000} {
		b.Run(fmt.Sprint(dead), func(b *testing.B) {
			for b.Loop() {
				s := startSaaS(b, 100+dead)
				for i := 100; i < len(s.urls); i++ {
					s.urls[i] = deadURL(b, s.urls[i], i)
				}
				s.write(slices.Repeat(s.urls[100:], 20_000/dead))
				s.measure(s.urls[:100], 1, 45*time.Second)
			}
		})
	}
}

// BenchmarkSteadyCustomers sends 400 events a second to 1,000 hosts in turn.
func BenchmarkSteadyCustomers(b *testing.B) {
	for b.Loop() {
		s := startSaaS(b, 1000)
		s.measure(s.urls, 40, 20*time.Second)
		b.ReportMetric(float64(s.connections.Load())/1000, "connections/host")
	}
}

func deadURL(b *testing.B, url string, n int) string {
	switch n % 4 {
	case 0:
		return strings.Replace(url, "#", "/hangs#", 1)
	case 1:
		return strings.Replace(url, "#", "/busy#", 1)
	case 2:
		return fmt.Sprintf("https://%s/#sub_%d", testenv.UnusedAddr(b), n)
	}
	listener, err := new(net.ListenConfig).Listen(b.Context(), "tcp", "127.0.0.1:0")
	testutil.Must(b, err)
	context.AfterFunc(b.Context(), func() { _ = listener.Close() })
	return fmt.Sprintf("https://%s/#sub_%d", listener.Addr(), n)
}

// saas is a relay that is set up as the guide to webhooks says, and its customers.
type saas struct {
	b           *testing.B
	db          *sql.DB
	urls        []string
	waits       chan time.Duration
	connections atomic.Int64
}

func (s *saas) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	written, err := strconv.ParseInt(string(body), 10, 64)
	switch {
	case err != nil: // the broker's check
	case strings.HasSuffix(r.URL.Path, "/hangs"):
		<-r.Context().Done()
	case strings.HasSuffix(r.URL.Path, "/busy"):
		w.WriteHeader(http.StatusServiceUnavailable)
	default:
		s.waits <- time.Since(time.Unix(0, written))
	}
}

func startSaaS(b *testing.B, endpoints int) *saas {
	s := &saas{b: b, waits: make(chan time.Duration, 1<<16)}
	server := &http.Server{Handler: s, ConnState: func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			s.connections.Add(1)
		}
	}}
	urls, caFile, stop := serveEndpoints(b, server, endpoints)
	app := httptest.NewServer(http.HandlerFunc(serveSecrets))
	databaseURL := testenv.Postgres(b).Database(b, testenv.Migrated(outbox.Names{}))
	db, err := sql.Open("pgx", databaseURL)
	testutil.Must(b, err)
	s.db, s.urls = db, urls
	config := filepath.Join(b.TempDir(), "postrider.yaml")
	testutil.Must(b, os.WriteFile(config, fmt.Appendf(nil, `
databases: [{url: %q}]
admin: {listen: "off"}
brokers:
  - url: %q
    tls: {ca_file: %q}
    options: {event_urls: true, customers: true, allow_private: 127.0.0.1, secret_url: %q}
routes: [{topic: webhooks, destination: "{header.endpoint}", retry: {first: 5m}, on_failure: dead_letter}]
`, databaseURL, strings.Split(urls[0], "#")[0], caFile, app.URL), 0o600))
	relay := exec.CommandContext(b.Context(), testenv.Command(b), "relay", "--config", config)
	relay.Env = []string{} // without the GOGC of a test run
	testutil.Must(b, relay.Start())
	b.Cleanup(func() {
		_, _, _ = relay.Wait(), stop(), db.Close()
		app.Close()
	})
	s.write(urls[:1])
	s.nextWait()
	return s
}

// write commits an event for each URL. Its payload is the time.
func (s *saas) write(urls []string) {
	_, err := s.db.ExecContext(s.b.Context(), `INSERT INTO outbox (topic, key, payload, headers)
		SELECT 'webhooks', gen_random_uuid(), $1, jsonb_build_object('endpoint', url) FROM unnest($2::text[]) url`,
		[]byte(fmt.Sprint(time.Now().UnixNano())), urls)
	testutil.Must(s.b, err)
}

func (s *saas) nextWait() (wait time.Duration) {
	select {
	case wait = <-s.waits:
	case <-time.After(2 * time.Minute):
		s.b.Fatal("a healthy customer lacks an event")
	}
	return wait
}

// measure writes some events ten times a second, and reports their waits.
func (s *saas) measure(urls []string, each int, length time.Duration) {
	const every = 100 * time.Millisecond
	tick := time.NewTicker(every)
	defer tick.Stop()
	waits := make([]time.Duration, each*int(length/every))
	for n := 0; n < len(waits); n += each {
		<-tick.C
		s.write(urls[n%len(urls):][:each])
	}
	for i := range waits {
		waits[i] = s.nextWait()
	}
	slices.Sort(waits)
	s.b.ReportMetric(waits[len(waits)/2].Seconds(), "median-s")
	s.b.ReportMetric(slices.Max(waits).Seconds(), "longest-s")
}
