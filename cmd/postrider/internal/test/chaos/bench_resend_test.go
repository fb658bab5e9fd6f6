//go:build linux

package chaos

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkResend lets "relay --once" drain a backlog from PostgreSQL, wipes the broker, and lets the same
// command send the events again. Each rate counts the whole command. POSTRIDER_BENCH_EVENTS sets the number of events.
func BenchmarkResend(b *testing.B) {
	events, err := strconv.Atoi(cmp.Or(os.Getenv("POSTRIDER_BENCH_EVENTS"), "100000"))
	testutil.Must(b, err)
	for _, broker := range []struct {
		name  string
		start func(*testing.B) forgetfulBroker
	}{{"valkey", startForgetfulValkey}, {"jetstream", startForgetfulNATS}} {
		for _, keys := range []int{10_000, 10} {
			name := fmt.Sprintf("%s/keys=%d", broker.name, keys)
			local := resendRound{events: events, keys: keys}
			far := resendRound{events: events, keys: keys, toDatabase: 2 * time.Millisecond, toBroker: 20 * time.Millisecond}
			b.Run(name+"/local", func(b *testing.B) { local.measure(b, broker.start(b)) })
			b.Run(name+"/far", func(b *testing.B) { far.measure(b, broker.start(b)) })
		}
	}
}

// resendRound is a backlog, and the round trips from the relay to its servers.
type resendRound struct {
	events, keys         int
	toDatabase, toBroker time.Duration
}

func (r resendRound) measure(b *testing.B, broker forgetfulBroker) {
	program, pg := testenv.Command(b), testenv.Postgres(b)
	var drain, resend time.Duration
	for b.Loop() {
		database := pg.Database(b, testenv.Migrated(outbox.Names{}))
		pg.Exec(b, database, fmt.Sprintf(`INSERT INTO outbox (topic, key, payload)
			SELECT 'orders', 'key-' || n %% %d, convert_to(repeat('x', 256), 'UTF8') FROM generate_series(1, %d) n`, r.keys, r.events))
		args := []string{"relay", "--once", "--database", testenv.Distant(b, database, r.toDatabase), "--broker", testenv.Distant(b, broker.url, r.toBroker)}
		refill := func() time.Duration {
			broker.wipe()
			began := time.Now()
			said, err := exec.CommandContext(b.Context(), program, args...).CombinedOutput()
			took := time.Since(began)
			if err != nil || broker.count() != r.events {
				b.Fatalf("%v, with %d of %d events in the broker: %s", err, broker.count(), r.events, said)
			}
			return took
		}
		drain += refill()
		resend += refill()
	}
	b.ReportMetric(float64(b.N*r.events)/drain.Seconds(), "drain-events/s")
	b.ReportMetric(float64(b.N*r.events)/resend.Seconds(), "resend-events/s")
	b.ReportMetric(drain.Seconds()/resend.Seconds(), "ratio")
}

// forgetfulBroker has the topic "orders". wipe restarts it without its data.
type forgetfulBroker struct {
	url   string
	wipe  func()
	count func() int
}

func startForgetfulValkey(b *testing.B) forgetfulBroker {
	server := testenv.StartRedis(b, testenv.RedisConfig{AppendOnly: true})
	return forgetfulBroker{
		url: server.URL(),
		wipe: func() {
			server.Kill()
			server.Wipe()
			server.Start()
		},
		count: func() int { return int(server.Do(b, "XLEN", "orders").(int64)) },
	}
}

func startForgetfulNATS(b *testing.B) forgetfulBroker {
	server := testenv.StartNATS(b, testenv.NATSConfig{})
	ensureStream := func() *jetstream.StreamInfo {
		conn, err := natsgo.Connect(server.URL())
		testutil.Must(b, err)
		defer conn.Close()
		js, err := jetstream.New(conn)
		testutil.Must(b, err)
		stream, err := js.CreateStream(b.Context(), jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders"}, AllowAtomicPublish: true})
		testutil.Must(b, err)
		return stream.CachedInfo()
	}
	return forgetfulBroker{
		url: server.URL(),
		wipe: func() {
			server.Kill()
			server.Wipe()
			server.Start()
			ensureStream()
		},
		count: func() int { return int(ensureStream().State.Msgs) },
	}
}
