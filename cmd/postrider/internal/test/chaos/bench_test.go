//go:build linux

package chaos

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
)

// These benchmarks measure what "postrider bench" cannot show on a user's servers: the
// program as a process of its own, on a database in a bad state. Run them with
// -benchtime 1x.

// BenchmarkBurden drains the same backlog, in turns, from a clean outbox and from one with
// a burden.
func BenchmarkBurden(b *testing.B) {
	for _, burden := range []struct {
		name string
		lay  func(*rig)
	}{
		{"100,000 held events", func(r *rig) {
			r.exec(`INSERT INTO outbox (topic, key, payload, held)
				SELECT 'orders', 'held-' || n % 1000, '{}', CASE WHEN n <= 1000 THEN 'blocked' ELSE 'behind' END
				FROM generate_series(1, 100000) n`)
		}},
		{"10 million rows of history", func(r *rig) {
			r.exec(`INSERT INTO outbox_delivered (slot, id, event_id, generation, topic, key, content_type, created_at, queued_at, attempts)
				SELECT n % 8, -n, (SELECT gen_random_uuid()), 0, 'orders', '', '', now(), now(), 0 FROM generate_series(1, 10000000) n`)
			r.exec(`VACUUM ANALYZE outbox_delivered`)
		}},
		{"an old snapshot", func(r *rig) {
			if _, err := r.connect().Exec(r.Context(), `BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1`); err != nil {
				r.Fatal(err)
			}
			r.drain(300_000, 300) // ten minutes at 500 events/s
		}},
	} {
		b.Run(burden.name, func(b *testing.B) {
			clean, burdened := newRig(b), newRig(b)
			burden.lay(burdened)
			const rounds, events = 3, 200_000
			var without, with time.Duration
			for range rounds {
				without += clean.drain(events, 300)
				with += burdened.drain(events, 300)
			}
			b.ReportMetric(rounds*events/with.Seconds(), "events/s")
			b.ReportMetric(without.Seconds()/with.Seconds(), "×clean")
		})
	}
}

// BenchmarkMemory reports the most resident memory of a relay that drains a backlog.
func BenchmarkMemory(b *testing.B) {
	for _, c := range []struct{ events, payload int }{{500_000, 300}, {100_000, 8_000}, {1_000, 1_000_000}} {
		b.Run(fmt.Sprintf("%d events of %d bytes", c.events, c.payload), func(b *testing.B) {
			r := newRig(b)
			r.drain(c.events, c.payload)
			_, peak, _ := strings.Cut(r.proc("status"), "VmHWM:")
			b.ReportMetric(r.field(peak, 0)/1024, "MiB")
		})
	}
}

// BenchmarkIdle reports what a relay with little to do costs. Each of its round trips is
// one transaction.
func BenchmarkIdle(b *testing.B) {
	for _, rate := range []int{0, 5} {
		b.Run(fmt.Sprintf("%d events a second", rate), func(b *testing.B) {
			const seconds = 30
			r := newRig(b)
			used := func() (transactions, ticks float64) {
				stat := r.proc("stat") // utime and stime, in hundredths of a second: proc_pid_stat(5)
				return float64(r.ask(`SELECT xact_commit FROM pg_stat_database WHERE datname = current_database()`)),
					r.field(stat, 13) + r.field(stat, 14)
			}
			time.Sleep(11 * time.Second) // until idle sessions have reported the start to the statistics
			transactions, ticks := used()
			for range 5 * seconds {
				if time.Sleep(time.Second / 5); rate > 0 {
					r.exec(`INSERT INTO outbox (topic, key, payload) VALUES ('orders', 'k', '{}')`)
				}
			}
			moreTransactions, moreTicks := used()
			b.ReportMetric((moreTransactions-transactions)/seconds-float64(rate), "transactions/s")
			b.ReportMetric((moreTicks-ticks)/seconds, "%core")
		})
	}
}

// rig is one running relay with its default settings, between servers of its own.
type rig struct {
	*testing.B
	url   string
	conn  *pgx.Conn
	relay *process
}

func newRig(b *testing.B) *rig {
	pg := testenv.StartPostgres(b, testenv.PGConfig{Settings: map[string]string{
		"fsync": "on", "wal_level": "replica", "shared_buffers": "1GB", "max_wal_size": "4GB", "autovacuum_naptime": "1min",
	}})
	r := &rig{B: b, url: pg.Database(b)}
	postrider(b, "migrate", "up", "--database", r.url)
	r.conn = r.connect()
	r.relay = newProcess(b, b.TempDir(), "relay", fmt.Sprintf(`
databases: [{name: app, url: %q}]
brokers: [{name: default, url: %q, options: {create_stream: true}}]
admin: {listen: "127.0.0.1:0"}
`, r.url, testenv.StartNATS(b, testenv.NATSConfig{}).URL()))
	r.relay.start()
	r.drain(1, 1)
	return r
}

// drain commits a backlog over 10,000 keys and returns how long it took to leave.
func (r *rig) drain(events, payload int) time.Duration {
	r.fill(events, payload)
	return r.drained()
}

func (r *rig) fill(events, payload int) {
	r.exec(fmt.Sprintf(`INSERT INTO outbox (topic, key, payload)
		SELECT 'orders', 'key-' || n %% 10000, convert_to(repeat('x', %d), 'UTF8') FROM generate_series(1, %d) n`, payload, events))
}

func (r *rig) drained() time.Duration {
	began := time.Now()
	// The newest rows stand for all: counting all would be a burden itself.
	for r.ask(`SELECT count(*) FROM outbox WHERE id = ANY (ARRAY(SELECT lastval() - generate_series(0, 99)))`) > 0 {
		if time.Sleep(20 * time.Millisecond); time.Since(began) > patience {
			r.Fatalf("the backlog does not leave\n%s", r.relay.tail(20))
		}
	}
	return time.Since(began)
}

func (r *rig) connect() *pgx.Conn {
	conn, err := pgx.Connect(r.Context(), r.url+"&enable_seqscan=off")
	if err != nil {
		r.Fatal(err)
	}
	r.Cleanup(func() { _ = conn.Close(context.WithoutCancel(r.Context())) })
	return conn
}

func (r *rig) exec(sql string) {
	if _, err := r.conn.Exec(r.Context(), sql); err != nil {
		r.Fatal(err)
	}
}

func (r *rig) ask(sql string) (n int) {
	if err := r.conn.QueryRow(r.Context(), sql).Scan(&n); err != nil {
		r.Fatal(err)
	}
	return n
}

// proc reads one of the kernel's files about the relay.
func (r *rig) proc(name string) string {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", r.relay.cmd.Process.Pid, name))
	if err != nil {
		r.Fatal(err)
	}
	return string(text)
}

// field is word i of a text, as a number.
func (r *rig) field(text string, i int) float64 {
	n, err := strconv.ParseFloat(strings.Fields(text)[i], 64)
	if err != nil {
		r.Fatal(err)
	}
	return n
}
