package mqtt_test

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/eclipse/paho.golang/paho"
	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

const (
	drainTopic   = "orders"
	drainKeys    = 10_000
	drainPayload = 300
)

// BenchmarkDrain compares the command's drain of a backlog on PostgreSQL with the client library
// alone, in turns. Both publish at QoS 1 over one connection. The library keeps no order, and has as
// many messages in flight as the server allows, which is 20 with Mosquitto's defaults.
//
// Each iteration is one round. If POSTRIDER_BENCH_BASELINE names another build of the command, that
// build takes a turn too. POSTRIDER_BENCH_EVENTS replaces the size of the backlog.
func BenchmarkDrain(b *testing.B) {
	for _, c := range []drainCase{
		{roundTrip: 20 * time.Millisecond, inFlight: 20, events: 10_000},
		{roundTrip: 20 * time.Millisecond, inFlight: 1000, events: 50_000},
		{inFlight: 20, events: 50_000},
		{inFlight: 1000, events: 50_000},
	} {
		if events, err := strconv.Atoi(os.Getenv("POSTRIDER_BENCH_EVENTS")); err == nil {
			c.events = events
		}
		b.Run(fmt.Sprintf("distance=%v/inflight=%d", c.roundTrip, c.inFlight), c.run)
	}
}

type drainCase struct {
	roundTrip        time.Duration
	inFlight, events int
}

func (c drainCase) run(b *testing.B) {
	program, baseline := testenv.Command(b), os.Getenv("POSTRIDER_BENCH_BASELINE")
	var alone, relayed, relayedByBaseline time.Duration
	for b.Loop() {
		alone += c.publishAlone(b)
		relayed += c.drain(b, program)
		if baseline != "" {
			relayedByBaseline += c.drain(b, baseline)
		}
	}
	events := float64(b.N * c.events)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(events/alone.Seconds(), "library-events/s")
	b.ReportMetric(events/relayed.Seconds(), "relay-events/s")
	b.ReportMetric(alone.Seconds()/relayed.Seconds(), "relay/library")
	if baseline != "" {
		b.ReportMetric(relayedByBaseline.Seconds()/relayed.Seconds(), "relay/baseline")
	}
}

// startServer returns the URL of a new server. Its subscriber is an absent session, which takes no
// CPU time from the publishers.
func (c drainCase) startServer(b *testing.B) string {
	cfg := testenv.MosquittoConfig{ReceiveMaximum: c.inFlight}
	if c.inFlight > 20 {
		cfg.Extra = "set_tcp_nodelay true" // the manual recommends both settings together
	}
	url := testenv.StartMosquitto(b, cfg).URL()
	hello := &paho.Connect{ClientID: "consumer", Properties: &paho.ConnectProperties{SessionExpiryInterval: new(uint32(math.MaxUint32))}}
	consumer, _, err := connectAs(b.Context(), url, hello, nil)
	testutil.Must(b, err)
	_, err = consumer.Subscribe(b.Context(), &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: drainTopic, QoS: 1}}})
	testutil.Must(b, err)
	testutil.Must(b, consumer.Disconnect(&paho.Disconnect{}))
	return testenv.Distant(b, url, c.roundTrip)
}

// publishAlone sends messages like the relay's, and returns the time after it has connected.
func (c drainCase) publishAlone(b *testing.B) time.Duration {
	client, _, err := connect(b.Context(), c.startServer(b), nil)
	testutil.Must(b, err)
	defer func() { _ = client.Disconnect(&paho.Disconnect{}) }()
	payload := make([]byte, drainPayload)
	properties := &paho.PublishProperties{ContentType: "application/json", User: paho.UserProperties{
		{Key: "specversion", Value: "1.0"},
		{Key: "id", Value: rand.Text()},
		{Key: "source", Value: "postrider"},
		{Key: "type", Value: drainTopic},
		{Key: "subject", Value: "key-1000"},
		{Key: "time", Value: time.Now().Format(time.RFC3339Nano)},
	}}
	var taken atomic.Int64
	var senders sync.WaitGroup
	began := time.Now()
	for range c.inFlight {
		senders.Go(func() {
			for taken.Add(1) <= int64(c.events) {
				if _, err := client.Publish(b.Context(), &paho.Publish{QoS: 1, Topic: drainTopic, Properties: properties, Payload: payload}); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	senders.Wait()
	return time.Since(began)
}

// drain returns the time from a relay's start until the outbox is empty. It does not use
// "relay --once", which would then wait for the server's next count of dropped messages.
func (c drainCase) drain(b *testing.B, program string) time.Duration {
	database := testenv.Postgres(b).Database(b)
	if out, err := exec.Command(program, "migrate", "up", "--database", database).CombinedOutput(); err != nil {
		b.Fatalf("%v\n%s", err, out)
	}
	db, err := pgx.Connect(b.Context(), database)
	testutil.Must(b, err)
	defer func() { _ = db.Close(b.Context()) }()
	_, err = db.Exec(b.Context(), fmt.Sprintf(`
		INSERT INTO outbox (topic, key, payload)
		SELECT '%s', 'key-' || n %% %d, convert_to(repeat('1', %d), 'UTF8') FROM generate_series(1, %d) n;
		ANALYZE outbox`, drainTopic, drainKeys, drainPayload, c.events))
	testutil.Must(b, err)

	config := filepath.Join(b.TempDir(), "postrider.yaml")
	settings := fmt.Appendf(nil, "databases: [{url: %q}]\nbrokers: [{url: %q}]\nadmin: {listen: 'off'}\n", database, c.startServer(b))
	testutil.Must(b, os.WriteFile(config, settings, 0o600))
	var log bytes.Buffer
	relay := exec.Command(program, "relay", "--config", config)
	relay.Stderr = &log
	began := time.Now()
	testutil.Must(b, relay.Start())
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = relay.Wait()
	}()
	defer func() {
		_ = relay.Process.Kill()
		<-exited
	}()
	for !isDrained(b, db) {
		select {
		case <-exited:
			b.Fatalf("the relay has exited:\n%s", &log)
		case <-time.After(20 * time.Millisecond):
		}
	}
	took := time.Since(began)
	var delivered int
	testutil.Must(b, db.QueryRow(b.Context(), "SELECT count(*) FROM outbox_delivered").Scan(&delivered))
	if delivered != c.events {
		b.Fatalf("%d of %d events were delivered", delivered, c.events)
	}
	return took
}

// isDrained searches from the newest event, so that it does not pass over the deleted rows.
func isDrained(b *testing.B, db *pgx.Conn) (drained bool) {
	testutil.Must(b, db.QueryRow(b.Context(), "SELECT max(id) IS NULL FROM outbox").Scan(&drained))
	return drained
}
