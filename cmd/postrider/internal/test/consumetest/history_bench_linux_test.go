package consumetest

import (
	"cmp"
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The benchmarks of this file search large histories on PostgreSQL. CPU time and memory are those of
// the command. If POSTRIDER_BENCH_BASELINE names another build of it, that one is measured instead.

// BenchmarkOrphans lists what a producer has lost: every hundredth of the newest tenth of the events.
// The backup is older than all events, so each one is checked.
func BenchmarkOrphans(b *testing.B) {
	for _, events := range []int{100_000, 1_000_000} {
		b.Run(fmt.Sprint("events=", events), func(b *testing.B) {
			h := benchHistory{events: events, keys: 10_000}
			producer := h.atProducer(b, fmt.Sprintf("n <= %d OR n %% 100 <> 0", events/10*9))
			consumer := h.atConsumer(b)
			for b.Loop() {
				reportSearch(b, fmt.Sprintf("checked=%d orphans=%d ", events, events/1000), "reconcile", "--orphans", "--only-producer",
					"--database", producer, "--consumer", "billing", "--consumer-database", consumer, "--topic", "orders", "--since", "3h")
			}
		})
	}
}

// BenchmarkErase erases a tenth of the keys, whose events are spread evenly over the history.
func BenchmarkErase(b *testing.B) {
	for _, h := range []benchHistory{{100_000, 10_000}, {1_000_000, 10_000}, {1_000_000, 100_000}} {
		var pairs strings.Builder
		for key := 0; key < h.keys; key += 10 {
			fmt.Fprintf(&pairs, "orders,k%d\n", key)
		}
		file := filepath.Join(b.TempDir(), "keys.csv")
		testutil.Must(b, os.WriteFile(file, []byte(pairs.String()), 0o600))
		name, want := fmt.Sprintf("keys=%d/events=%d", h.keys/10, h.events), fmt.Sprintf("removed delivered=%d ", h.events/10)

		b.Run(name+"/producer", func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				database := h.atProducer(b, "true")
				b.StartTimer()
				reportSearch(b, want, "erase", "--database", database, "--csv", file, "--yes")
			}
		})
		b.Run(name+"/consumer", func(b *testing.B) {
			for b.Loop() {
				b.StopTimer()
				database := h.atConsumer(b)
				b.StartTimer()
				reportSearch(b, want, "erase", "--database", database, "--consumer", "billing", "--csv", file, "--yes")
			}
		})
	}
}

func benchProgram(b *testing.B) string {
	return cmp.Or(os.Getenv("POSTRIDER_BENCH_BASELINE"), testenv.Command(b))
}

func reportSearch(b *testing.B, want string, args ...string) {
	cmd := exec.CommandContext(b.Context(), benchProgram(b), args...)
	cmd.Env = []string{}
	if said, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(said), want) {
		b.Fatalf("%v\n%.1000s", err, said)
	}
	cpu := cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	b.ReportMetric(cpu.Seconds(), "cpu-s/op")
	b.ReportMetric(float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss>>10), "peak-MiB")
}

// benchHistory has an event for each millisecond from two hours ago on. Its keys take turns.
type benchHistory struct{ events, keys int }

// atProducer returns a new database with the events whose number n meets a condition.
func (h benchHistory) atProducer(b *testing.B, condition string) (url string) {
	return benchDatabase(b, nil, h.insert("outbox_delivered", "orders", "NULL")+" WHERE "+condition)
}

// atConsumer returns a new database in which the consumer "billing" has applied the events.
func (h benchHistory) atConsumer(b *testing.B) (url string) {
	const headers = `jsonb_build_object('ce-specversion', '1.0', 'ce-id', md5(n::text)::uuid, 'ce-source', 'postrider/default',
		'ce-type', 'placed', 'ce-time', at, 'ce-outboxtopic', 'orders', 'postrider-topic', 'orders')`
	versions := fmt.Sprintf("INSERT INTO inbox_version (consumer, topic, key, version) SELECT 'billing', 'orders', 'k' || n, 1 FROM generate_series(0, %d) n", h.keys-1)
	return benchDatabase(b, []string{"--consumer", "billing"}, h.insert("consume_billing_delivered", "received", headers)+"; "+versions)
}

func (h benchHistory) insert(table, topic, headers string) string {
	return fmt.Sprintf(`
		INSERT INTO %s (slot, delivered_at, id, event_id, generation, topic, key, payload, content_type, headers, created_at, queued_at, attempts)
		SELECT 0, at, n, md5(n::text)::uuid, 0, '%s', 'k' || n %% %d, repeat('x', 256)::bytea, 'text/plain', %s, at, at, 0
		FROM generate_series(1, %d) n, LATERAL (SELECT timestamptz '%s' + n * interval '1 ms' AS at) t`,
		table, topic, h.keys, headers, h.events, time.Now().Add(-2*time.Hour).Format(time.RFC3339))
}

func benchDatabase(b *testing.B, migrateFlags []string, fill string) (url string) {
	url = testenv.Postgres(b).Database(b)
	args := append([]string{"migrate", "up", "--database", url}, migrateFlags...)
	testutil.Must(b, exec.CommandContext(b.Context(), benchProgram(b), args...).Run())
	db, err := sql.Open("pgx", url)
	testutil.Must(b, err)
	defer db.Close()
	_, err = db.ExecContext(b.Context(), fill+"; ANALYZE")
	testutil.Must(b, err)
	return url
}
