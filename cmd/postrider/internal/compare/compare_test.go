//go:build linux

package compare

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

var (
	debeziumFlag  = flag.String("debezium", "", "`folder` of Debezium's jars; without it, nothing is measured")
	postriderFlag = flag.String("postrider", "", "`binary` to measure (default: built from this checkout)")
	onlyFlag      = flag.String("only", "", "comma-separated `names` of contestants (default: all)")
	roundsFlag    = flag.Int("rounds", 3, "number of rounds")
	eventsFlag    = flag.Int("events", 200_000, "number of events in a backlog")
	rateFlag      = flag.Int("rate", 500, "mean number of transactions a second in the steady and the sustained load")
	warmFlag      = flag.Duration("warm", 8*time.Second, "how long a load runs before it is measured")
	steadyFlag    = flag.Duration("steady", 15*time.Second, "how long the steady load is measured")
	sustainFlag   = flag.Duration("sustain", 90*time.Second, "how long each part of the sustained load lasts; 0s leaves it out")
	saturateFlag  = flag.Duration("saturate", 6*time.Second, "how long the writers are measured, with and without events")
)

// sizes are the amounts of work in a run.
type sizes struct {
	events                          int
	warm, steady, sustain, saturate time.Duration
}

// A stage is what all runs share.
type stage struct {
	sizes
	pg    *testenv.PG
	nats  *testenv.NATSServer
	kafka *testenv.KafkaServer   // nil if no contestant needs it
	mysql *testenv.MySQLServer   // likewise
	mongo *testenv.MongoDBServer // likewise

	postrider, loop, debezium string // paths
}

func TestCompare(t *testing.T) {
	if *debeziumFlag == "" {
		t.Skip(`"make compare" runs the comparison`)
	}
	if *roundsFlag < 1 || *rateFlag < 1 || *eventsFlag < 2 || *warmFlag < 0 || *steadyFlag <= 0 || *saturateFlag <= 0 {
		t.Fatal("-rounds and -rate must be at least 1, -events at least 2, -warm at least 0s, -steady and -saturate above 0s")
	}
	order, err := choose(*onlyFlag)
	testutil.Must(t, err)
	s := newStage(t, sizes{events: *eventsFlag, warm: *warmFlag, steady: *steadyFlag, sustain: *sustainFlag, saturate: *saturateFlag})
	if s.debezium, s.postrider = *debeziumFlag, *postriderFlag; s.postrider == "" {
		s.postrider = buildRelease(t)
	}
	if slices.ContainsFunc(order, func(c contestant) bool { return c.kafka }) {
		s.kafka = testenv.StartKafka(t)
	}
	if slices.ContainsFunc(order, func(c contestant) bool { return c.mysql }) {
		s.mysql = startMySQL(t)
	}
	if slices.ContainsFunc(order, func(c contestant) bool { return c.mongo }) {
		s.mongo = testenv.StartMongoDB(t, testenv.MongoDBConfig{})
	}
	all := results{}
	for round := range *roundsFlag {
		for _, c := range order {
			t.Run(fmt.Sprintf("%s/%d", c.name, round+1), func(t *testing.T) {
				got := s.measure(t, c)
				all[c.name] = append(all[c.name], got)
				t.Log(got)
			})
		}
		slices.Reverse(order)
		s.sustain = 0 // it takes minutes, so only the first round has it
	}
	fmt.Printf("\nPostgreSQL %d on %d cores. Median and range of the rounds (%d), with backlogs of %s events.\n\n%s\n",
		s.pg.Version, runtime.NumCPU(), *roundsFlag, number(float64(s.events)), all.table())
}

// choose returns the contestants of a comma-separated list, or all for an empty one.
func choose(list string) ([]contestant, error) {
	all := contestants()
	if list == "" {
		return all, nil
	}
	var names []string
	for _, c := range all {
		names = append(names, c.name)
	}
	var chosen []contestant
	for name := range strings.SplitSeq(list, ",") {
		i := slices.Index(names, name)
		if i < 0 {
			return nil, fmt.Errorf("-only: %q is not one of %q", name, names)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

func newStage(t *testing.T, size sizes) *stage {
	return &stage{
		sizes: size,
		// No autovacuum or checkpoint may fall into one contestant's phase.
		pg: testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{
			"fsync": "on", "shared_buffers": "1GB", "max_wal_size": "4GB", "checkpoint_timeout": "30min", "autovacuum": "off",
		}}),
		nats: testenv.StartNATS(t, testenv.NATSConfig{}),
		loop: build(t, "./loop"),
	}
}

// buildRelease builds Postrider as a release does, because the program's file is half of its memory.
func buildRelease(t *testing.T) string {
	t.Helper()
	t.Setenv("CGO_ENABLED", "0")
	return build(t, "github.com/postrider/postrider/cmd/postrider", "-trimpath", "-tags=grpcnotrace")
}

func build(t *testing.T, pkg string, flags ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), filepath.Base(pkg))
	cmd := exec.CommandContext(t.Context(), "go", slices.Concat([]string{"build", "-ldflags=-s -w", "-o", file}, flags, []string{pkg})...)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v\n%s", pkg, err, out)
	}
	return file
}

// The loop stands for all contestants here, because it needs nothing but Go.
func TestMeasure_GivesEveryFigure(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newStage(t, sizes{events: 300, steady: 200 * time.Millisecond, sustain: 300 * time.Millisecond, saturate: 100 * time.Millisecond})
	got := s.measure(t, loop())
	for _, row := range rows() {
		if _, ok := got[row.figure]; ok != shown("loop", row.figure) {
			t.Errorf("%s measured: %v, in %v", row.figure, ok, got)
		}
	}
	for _, f := range []figure{p50, p99, drainRate, peakMemory, businessRatio} {
		if got[f] <= 0 {
			t.Errorf("%s: %v", f, got[f])
		}
	}
}

func TestChoose_RefusesAnUnknownName(t *testing.T) {
	t.Parallel()
	if got, err := choose("loop,postrider"); err != nil || len(got) != 2 || got[0].name != "loop" {
		t.Errorf("%v, %v", got, err)
	}
	if _, err := choose("loop,lop"); err == nil {
		t.Error("no error")
	}
}
