//go:build linux

package chaos

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/outbox"
)

// BenchmarkTenants reports what two relays cost while they serve 120 idle databases of one
// server. Each figure is the sum of both relays.
func BenchmarkTenants(b *testing.B) {
	const databases, seconds = 120, 30
	pg := testenv.StartPostgres(b, testenv.PGConfig{Settings: map[string]string{"max_connections": "1500"}})
	var config strings.Builder
	config.WriteString("brokers: [{url: 'stdout:'}]\nadmin: {listen: '127.0.0.1:0'}\nrelay: {active: 1}\ndatabases:\n")
	for i := range databases {
		fmt.Fprintf(&config, "  - {name: tenant%d, url: %q}\n", i, pg.Database(b, testenv.Migrated(outbox.Names{})))
	}
	server := &rig{B: b, url: pg.Database(b)}
	server.conn = server.connect()
	var relays []*rig
	for _, name := range []string{"first", "second"} {
		r := &rig{B: b, relay: newProcess(b, b.TempDir(), name, config.String())}
		r.relay.start()
		relays = append(relays, r)
	}
	for _, r := range relays {
		r.relay.awaitLine("relay started")
	}
	used := func() (ticks, kib float64) {
		for _, r := range relays {
			stat := r.proc("stat") // utime and stime, in hundredths of a second: proc_pid_stat(5)
			_, resident, _ := strings.Cut(r.proc("status"), "VmRSS:")
			ticks, kib = ticks+r.field(stat, 13)+r.field(stat, 14), kib+r.field(resident, 0)
		}
		return ticks, kib
	}
	time.Sleep(seconds * time.Second) // until the lanes have their owners
	before, _ := used()
	began := time.Now()
	var counts []float64
	for time.Since(began) < seconds*time.Second {
		time.Sleep(time.Second / 5)
		counts = append(counts, float64(server.ask(`SELECT count(*) FROM pg_stat_activity WHERE application_name = 'postrider'`)))
	}
	after, kib := used()
	slices.Sort(counts)
	b.ReportMetric(counts[len(counts)/2], "connections")
	b.ReportMetric(counts[len(counts)-1], "peak-connections")
	b.ReportMetric(kib/1024, "MiB")
	b.ReportMetric((after-before)/time.Since(began).Seconds(), "%core")
}
