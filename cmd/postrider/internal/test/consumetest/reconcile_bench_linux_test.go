package consumetest

import (
	"database/sql"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkReconcile checks a million events with random ids between two PostgreSQL databases.
// Every thousandth is missing, so the command reads the whole history twice. CPU time and memory
// are those of the command.
func BenchmarkReconcile(b *testing.B) {
	const events = 1_000_000
	program, server := testenv.Command(b), testenv.Postgres(b)
	producer, consumer := server.Database(b, testenv.Migrated(outbox.Names{})), server.Database(b, testenv.Migrated(outbox.Names{}))
	series := fmt.Sprintf(" FROM generate_series(1, %d) n, LATERAL (SELECT now() - interval '2 hours' + n * interval '1 ms' AS at) t", events)
	fill := func(url, statement string) {
		db, err := sql.Open("pgx", url)
		testutil.Must(b, err)
		defer db.Close()
		_, err = db.ExecContext(b.Context(), statement+"; ANALYZE")
		testutil.Must(b, err)
	}
	history := func(table, topic string) string {
		return "INSERT INTO " + table + " (slot, delivered_at, id, event_id, generation, topic, key, payload, content_type, created_at, queued_at, attempts) " +
			"SELECT 0, at, n, md5(n::text)::uuid, 0, '" + topic + "', 'k' || n % 1000, repeat('x', 256)::bytea, 'text/plain', at, at, 0" + series
	}
	const arrived = " WHERE n % 1000 <> 0"
	testutil.Must(b, exec.CommandContext(b.Context(), program, "migrate", "up", "--database", consumer, "--consumer", "consume").Run())
	fill(producer, history("outbox_delivered", "orders"))
	fill(consumer, history("consume_consume_delivered", "received")+arrived)
	for _, name := range []string{"library", "consume:consume"} {
		fill(consumer, "INSERT INTO inbox (consumer, identity, applied_at) SELECT '"+name+"', md5(n::text)::uuid::text, at"+series+arrived)
	}
	for _, name := range []string{"library", "consume"} {
		b.Run(name, func(b *testing.B) {
			var cpu time.Duration
			var peakKiB float64
			for b.Loop() {
				cmd := exec.CommandContext(b.Context(), program, "reconcile", "--database", producer, "--consumer", name, "--consumer-database", consumer)
				cmd.Env, cmd.Stderr = []string{}, os.Stderr
				out, err := cmd.Output()
				if !strings.Contains(string(out), "checked=1000000 applied=999000 in_flight=0 dead=0 missing=1000 unknown=0") {
					b.Fatalf("%v\n%.500s", err, out)
				}
				cpu += cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
				peakKiB = max(peakKiB, float64(cmd.ProcessState.SysUsage().(*syscall.Rusage).Maxrss))
			}
			b.ReportMetric(cpu.Seconds()/float64(b.N), "cpu-s/op")
			b.ReportMetric(peakKiB/1024, "peak-MiB")
		})
	}
}
