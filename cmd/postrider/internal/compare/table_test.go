//go:build linux

package compare

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/dustin/go-humanize"
)

// A figure names one result of a run.
type figure string

const (
	databaseCPU   figure = "database_cpu_percent"
	relayCPU      figure = "relay_cpu_percent"
	p50           figure = "p50_ms"
	p99           figure = "p99_ms"
	businessRatio figure = "business_ratio"
	behind        figure = "behind_percent"
	walPerEvent   figure = "wal_bytes_per_event"
	drainRate     figure = "drain_per_second"
	peakMemory    figure = "peak_mib"
)

type figures map[figure]float64

// results are the figures of each round, by contestant.
type results map[string][]figures

// A row shows one figure of Postrider, Debezium and the loop.
type row struct {
	label       string
	figure      figure
	contestants [3]string
}

func rows() []row {
	jetStream, kafka := [3]string{"postrider", "debezium", "loop"}, [3]string{"postrider-kafka", "debezium-kafka"}
	noTriggers, mysql := [3]string{"postrider-no-triggers", "debezium", "loop"}, [3]string{"postrider-mysql", "debezium-mysql"}
	mongo := [3]string{"postrider-mongodb", "debezium-mongodb", "loop-mongodb"}
	atRate := fmt.Sprintf("at %d events/s", *rateFlag)
	return slices.Concat([]row{
		{"PostgreSQL's CPU " + atRate + ", writers included, % of a core", databaseCPU, jetStream},
		{"The relay's CPU " + atRate + ", % of a core", relayCPU, jetStream},
		{"Commit to consumer " + atRate + ", p50 ms", p50, jetStream},
		{"Commit to consumer " + atRate + ", p99 ms", p99, jetStream},
		{"Commit rate of 16 writers, relative to their rate without an outbox", businessRatio, jetStream},
		{"Events not yet delivered when those writers stop, %", behind, jetStream},
		{"WAL bytes for each event", walPerEvent, jetStream},
		{"Drain, events/s", drainRate, jetStream},
		{"Drain with `retention: 0s`, events/s", drainRate, [3]string{"postrider-0s", "", "loop"}},
		{"Peak memory in a drain, MiB", peakMemory, jetStream},
		{"Without triggers: PostgreSQL's CPU " + atRate + ", % of a core", databaseCPU, noTriggers},
		{"Without triggers: commit rate of 16 writers", businessRatio, noTriggers},
		{"To Kafka: commit to consumer " + atRate + ", p50 ms", p50, kafka},
		{"To Kafka: commit to consumer " + atRate + ", p99 ms", p99, kafka},
		{"To Kafka: drain, events/s", drainRate, kafka},
		{"To Kafka: drain of a captured table with expanded JSON, events/s", drainRate, [3]string{"postrider-expanded", "debezium-expanded"}},
		{"From MySQL: the server's CPU " + atRate + ", writers included, % of a core", databaseCPU, mysql},
		{"From MySQL: the relay's CPU " + atRate + ", % of a core", relayCPU, mysql},
		{"From MySQL: commit to consumer " + atRate + ", p50 ms", p50, mysql},
		{"From MySQL: commit to consumer " + atRate + ", p99 ms", p99, mysql},
		{"From MySQL: drain, events/s", drainRate, mysql},
		{"From MongoDB: the server's CPU " + atRate + ", writers included, % of a core", databaseCPU, mongo},
		{"From MongoDB: the relay's CPU " + atRate + ", % of a core", relayCPU, mongo},
		{"From MongoDB: commit to consumer " + atRate + ", p50 ms", p50, mongo},
		{"From MongoDB: commit to consumer " + atRate + ", p99 ms", p99, mongo},
		{"From MongoDB: drain, events/s", drainRate, mongo},
		{"From MongoDB: drain with `retention: 0s`, events/s", drainRate, [3]string{"postrider-mongodb-0s", "", "loop-mongodb"}},
		{"From MongoDB: peak memory in a drain, MiB", peakMemory, mongo},
	}, sustainedRows("PostgreSQL", jetStream), sustainedRows("MySQL", mysql), sustainedRows("MongoDB", mongo))
}

// shown reports whether the table has a figure of a contestant.
func shown(contestant string, f figure) bool {
	return slices.ContainsFunc(rows(), func(r row) bool { return r.figure == f && slices.Contains(r.contestants[:], contestant) })
}

// table is Markdown. Its ratios divide the medians.
func (all results) table() string {
	var b strings.Builder
	b.WriteString("| PostgreSQL to JetStream | Postrider | Debezium | Hand-written loop | Postrider ÷ Debezium | Postrider ÷ loop |\n")
	b.WriteString("|---|---|---|---|---|---|\n")
	for _, row := range rows() {
		var cells [5]string
		var medians [3]float64
		for i, name := range row.contestants {
			medians[i], cells[i] = all.summary(name, row.figure)
			if i > 0 && cells[0] != "" && medians[i] > 0 {
				cells[2+i] = fmt.Sprintf("%.2f", medians[0]/medians[i])
			}
		}
		if cells != [5]string{} {
			fmt.Fprintf(&b, "| %s | %s |\n", row.label, strings.Join(cells[:], " | "))
		}
	}
	return b.String()
}

// summary returns the median of a figure, and a text with the median and the range. The text is
// empty if the figure was not measured.
func (all results) summary(contestant string, f figure) (median float64, text string) {
	var values []float64
	for _, round := range all[contestant] {
		if v, ok := round[f]; ok {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	n := len(values)
	if n == 0 {
		return 0, ""
	}
	median = (values[n/2] + values[(n-1)/2]) / 2
	if n == 1 {
		return median, number(median)
	}
	return median, fmt.Sprintf("%s (%s–%s)", number(median), number(values[0]), number(values[n-1]))
}

func number(v float64) string {
	switch {
	case math.Abs(v) < 1:
		return fmt.Sprintf("%.2f", v)
	case math.Abs(v) < 100:
		return fmt.Sprintf("%.1f", v)
	}
	return humanize.Comma(int64(math.Round(v)))
}

func TestTable_ShowsMediansAndTheirRatios(t *testing.T) {
	t.Parallel()
	got := results{
		"postrider":      {{drainRate: 30_000}, {drainRate: 90_000}, {drainRate: 20_000}},
		"loop":           {{drainRate: 50_000}, {drainRate: 30_000}},
		"debezium-kafka": {{p50: 14}},
	}.table()
	want := "| Drain, events/s | 30,000 (20,000–90,000) |  | 40,000 (30,000–50,000) |  | 0.75 |\n" +
		"| Drain with `retention: 0s`, events/s |  |  | 40,000 (30,000–50,000) |  |  |\n" +
		"| To Kafka: commit to consumer at 500 events/s, p50 ms |  | 14.0 |  |  |  |\n"
	if _, body, _ := strings.Cut(got, "---|\n"); body != want {
		t.Errorf("got\n%swant\n%s", body, want)
	}
}
