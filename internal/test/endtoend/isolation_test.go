package endtoend

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/spec"
	"github.com/postrider/postrider/store/postgres"
)

// BenchmarkIsolation relays from PostgreSQL to one webhook host that takes 50 ms, first alone and
// then beside failures on the same host: 100 URLs that hang, and 10,000 keys that the healthy URL
// rejects. It reports the healthy keys' figures, and the ratios between the two runs.
func BenchmarkIsolation(b *testing.B) {
	var alone, beside isolated
	for b.Loop() {
		alone, beside = measureIsolation(b, 0, 0), measureIsolation(b, 100, 10_000)
	}
	b.ReportMetric(alone.rate, "events/s")
	b.ReportMetric(alone.p99.Seconds()*1000, "p99-ms")
	b.ReportMetric(beside.rate/alone.rate, "rate-ratio")
	b.ReportMetric(beside.p99.Seconds()/alone.p99.Seconds(), "p99-ratio")
}

type isolated struct {
	rate float64       // of a backlog of 10,000 events
	p99  time.Duration // from the insert to the answer, at 100 events a second
}

func measureIsolation(b *testing.B, hanging, rejected int) (got isolated) {
	b.Helper()
	url := testenv.Postgres(b).Database(b)
	db, _ := prepare(b, url, outbox.MigrationOptions{})
	r := &slowReceiver{answered: make(chan time.Duration, 1<<16)}
	server := httptest.NewServer(r)
	defer server.Close()
	defer relayTo(b, url, server.URL)()

	insert(b, db, "'hangs' || n % 100", "'hangs'", 20*hanging)
	insert(b, db, "'orders'", "'rejected'", rejected)
	for failing := true; failing; time.Sleep(time.Second) { // until each key has had its first attempt
		testutil.Must(b, db.QueryRowContext(b.Context(), `SELECT EXISTS (SELECT FROM outbox WHERE topic = 'orders' AND attempts = 0)`).Scan(&failing))
	}
	stamp := func() string { return fmt.Sprintf("'%d'", time.Now().UnixNano()) }

	const backlog, paced = 10_000, 2000
	began := time.Now()
	insert(b, db, "'orders'", stamp(), backlog)
	for range backlog {
		<-r.answered
	}
	got.rate = backlog / time.Since(began).Seconds()

	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for range paced {
		<-tick.C
		insert(b, db, "'orders'", stamp(), 1)
	}
	waits := make([]time.Duration, paced)
	for i := range waits {
		waits[i] = <-r.answered
	}
	slices.Sort(waits)
	got.p99 = waits[paced*99/100]
	return got
}

// insert writes events with a key each. topic and payload are SQL.
func insert(b *testing.B, db *sql.DB, topic, payload string, events int) {
	b.Helper()
	_, err := db.ExecContext(b.Context(), fmt.Sprintf(
		`INSERT INTO outbox (topic, key, payload) SELECT %s, gen_random_uuid(), %s FROM generate_series(1, %d) n`, topic, payload, events))
	testutil.Must(b, err)
}

func relayTo(b *testing.B, database, receiver string) (stop func()) {
	b.Helper()
	store, err := postgres.New(postgres.Config{URL: database})
	testutil.Must(b, err)
	broker, err := webhook.New(webhook.Config{URL: receiver + "/{destination}", AllowPrivate: []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}})
	testutil.Must(b, err)
	r, err := relay.New(spec.Config{
		Databases: []spec.Database{{Name: "db", Store: store}}, Brokers: map[string]driver.Broker{"default": broker}, Routes: []spec.Route{{}},
	})
	testutil.Must(b, err)
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	running.Go(func() { err = r.Run(ctx) })
	return func() {
		cancel()
		running.Wait()
		testutil.Must(b, err)
		testutil.Must(b, broker.Close(b.Context()))
		testutil.Must(b, store.Close())
	}
}

// slowReceiver takes 50 ms. The body of a healthy event is the time of its insert.
type slowReceiver struct{ answered chan time.Duration }

func (s *slowReceiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	if strings.HasPrefix(r.URL.Path, "/hangs") {
		<-r.Context().Done()
		return
	}
	time.Sleep(50 * time.Millisecond)
	inserted, err := strconv.ParseInt(string(body), 10, 64)
	if err != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	s.answered <- time.Since(time.Unix(0, inserted))
}
