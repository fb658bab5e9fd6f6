package endtoend

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkHalfWorkingReceiver drains a backlog from PostgreSQL to a webhook that takes 10 ms, but
// 2 s for one request in a hundred. It reports the rate, as such and as a share of what 32 concurrent
// requests allow. It then answers 500 for a fifth of the keys, and reports the share of their rate
// that the other keys keep, with and without the slow requests.
func BenchmarkHalfWorkingReceiver(b *testing.B) {
	const allowed = 32 / (0.99*0.010 + 0.01*2)
	for b.Loop() {
		tail := drainHalfWorking(b, true, false)
		b.ReportMetric(halfWorkingEvents/tail, "events/s")
		b.ReportMetric(halfWorkingEvents/tail/allowed, "of-allowed")
		b.ReportMetric(tail/drainHalfWorking(b, true, true), "kept-beside-500")
		b.ReportMetric(drainHalfWorking(b, false, false)/drainHalfWorking(b, false, true), "kept-without-tail")
	}
}

const halfWorkingEvents = 30_000

// drainHalfWorking returns the seconds from the relay's start to the last answer for a healthy key.
// Each event has its own key, so that a failure spares the receiver no later event.
func drainHalfWorking(b *testing.B, tail, failing bool) float64 {
	b.Helper()
	url := testenv.Postgres(b).Database(b)
	db, _ := prepare(b, url, outbox.MigrationOptions{})
	insert(b, db, "'orders'", "convert_to(n::text, 'UTF8')", halfWorkingEvents)
	_, err := db.ExecContext(b.Context(), "ANALYZE outbox")
	testutil.Must(b, err)
	answered := make(chan struct{}, halfWorkingEvents)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		n, err := strconv.Atoi(string(body))
		if err != nil { // the relay's check of the connection
			return
		}
		takes := 10 * time.Millisecond
		if tail && n%100 == n/100%100 {
			takes = 2 * time.Second
		}
		if time.Sleep(takes); n%5 != 0 {
			answered <- struct{}{}
		} else if failing {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}))
	defer server.Close()
	began := time.Now()
	defer relayTo(b, url, server.URL)()
	for range halfWorkingEvents * 4 / 5 {
		<-answered
	}
	return time.Since(began).Seconds()
}
