//go:build linux

package chaos

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// BenchmarkBranches drains the same backlog, in turns, by a plain route and by two branches, into
// JetStream. The branches also drain it from 100 topics. If POSTRIDER_BENCH_BASELINE names another
// build of the command, that build drains by a plain route too.
func BenchmarkBranches(b *testing.B) {
	const rounds, events = 3, 40_000
	const branches = "{branches: [{name: a, destination: a}, {name: b, destination: b}]}"
	inputOf := func(topics int) string {
		var backlog strings.Builder
		for n := range events {
			fmt.Fprintf(&backlog, `{"topic": "orders%d", "key": "key-%d", "payload": %q}`+"\n", n%topics, n%10_000, strings.Repeat("x", 300))
		}
		input := filepath.Join(b.TempDir(), "events.jsonl")
		testutil.Must(b, os.WriteFile(input, []byte(backlog.String()), 0o600))
		return input
	}
	for _, store := range []struct {
		name     string
		database func(*testing.B) string
	}{
		{"PostgreSQL", func(b *testing.B) string { return testenv.Postgres(b).Database(b) }},
		{"MariaDB", func(b *testing.B) string { return testenv.MariaDB(b).Database(b) }},
		{"SQLite", func(b *testing.B) string { return "sqlite:" + filepath.Join(b.TempDir(), "app.db") }},
		{"MongoDB", func(b *testing.B) string { return testenv.MongoDB(b).Database(b) }},
	} {
		b.Run(store.name, func(b *testing.B) {
			broker := testenv.StartNATS(b, testenv.NATSConfig{}).URL()
			drainer := func(program, name, route string, topics, messages int) func() time.Duration {
				input := inputOf(topics)
				file := filepath.Join(b.TempDir(), name+".yaml")
				testutil.Must(b, os.WriteFile(file, fmt.Appendf(nil, "databases: [{url: %q}]\nbrokers: [{url: %q, options: {create_stream: true}}]\nroutes: [%s]\n",
					store.database(b), broker, route), 0o600))
				postrider(b, "migrate", "up", "--config", file)
				return func() time.Duration {
					postrider(b, "write", "--config", file, "--jsonl", input)
					began := time.Now()
					out, err := exec.Command(program, "relay", "--once", "--config", file).CombinedOutput()
					if err != nil || !strings.Contains(strings.ReplaceAll(string(out), ",", ""), fmt.Sprintf("delivered %d events", messages)) {
						b.Fatalf("%s: %v\n%s", name, err, out)
					}
					return time.Since(began)
				}
			}
			drains := []func() time.Duration{
				drainer(testenv.Command(b), "plain", "{destination: plain}", 1, events),
				drainer(testenv.Command(b), "branches", branches, 1, 2*events),
				drainer(testenv.Command(b), "topics", branches, 100, 2*events),
			}
			if baseline := os.Getenv("POSTRIDER_BENCH_BASELINE"); baseline != "" {
				drains = append(drains, drainer(baseline, "baseline", "{destination: baseline}", 1, events))
			}
			seconds := make([]float64, len(drains))
			for round := range rounds {
				for turn := range drains {
					i := (round + turn) % len(drains)
					seconds[i] += drains[i]().Seconds()
				}
			}
			b.ReportMetric(rounds*events/seconds[0], "plain-events/s")
			b.ReportMetric(seconds[0]/seconds[1], "branches/plain")
			b.ReportMetric(seconds[1]/seconds[2], "100-topics/branches")
			if len(drains) > 3 {
				b.ReportMetric(seconds[3]/seconds[0], "plain/baseline")
			}
		})
	}
}
