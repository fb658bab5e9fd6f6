//go:build linux

package compare

import (
	"cmp"
	"crypto/sha256"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/test/compare/report"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

var (
	debeziumFlag  = flag.String("debezium", "", "`folder` of Debezium's jars; without it, nothing is measured")
	versionFlag   = flag.String("debezium-version", "", "the `version` of those jars")
	postriderFlag = flag.String("postrider", "", "`binary` to measure (default: built from this checkout)")
	besideFlag    = flag.String("beside", "", "comma-separated further `binaries`, each of which also plays the contestants of Postrider")
	onlyFlag      = flag.String("only", "", "comma-separated `names` of contestants (default: all)")
	databasesFlag = flag.String("databases", "", "comma-separated `names` out of postgres, mysql and mongodb (default: all)")
	phasesFlag    = flag.String("phases", "", "comma-separated `names` out of drain, steady, highest, snapshot, standby and distance (default: all)")
	outFlag       = flag.String("out", "", "`folder` for results.json, tables.md and chart.svg; the runs that it has are not repeated")
	roundsFlag    = flag.Int("rounds", report.LeastRounds, "number of rounds")
	eventsFlag    = flag.Int("events", 0, "number of events in a backlog (default: 100,000 on PostgreSQL, and 30,000 elsewhere)")
	samplesFlag   = flag.Int("samples", report.LeastSamples, "number of events whose latency is measured in a steady load")
	rateFlag      = flag.Int("rate", 0, "mean number of transactions a second in a steady load (default: 500, and 300 on MongoDB)")
	warmFlag      = flag.Duration("warm", 3*time.Second, "how long a steady load runs before its latency is measured")
	highestFlag   = flag.Duration("highest", 8*time.Second, "how long each highest rate is sustained")
)

// sizes are the amounts of work in a run.
type sizes struct {
	events, samples, rate int
	warm, highest         time.Duration
}

// on fills in the defaults for a database. MongoDB's writers alone fill two cores at 500 transactions a second.
func (s sizes) on(d report.Database) sizes {
	usual := map[report.Database]sizes{
		report.Postgres: {events: 100_000, rate: 500},
		report.MySQL:    {events: 30_000, rate: 500},
		report.MongoDB:  {events: 30_000, rate: 300},
	}[d]
	s.events = cmp.Or(s.events, usual.events)
	s.rate = cmp.Or(s.rate, usual.rate)
	return s
}

// A stage is what all runs share.
type stage struct {
	sizes
	nats  *testenv.NATSServer
	pg    *testenv.PG // nil if no contestant needs it, as are the next three
	kafka *testenv.KafkaServer
	mysql *testenv.MySQLServer
	mongo *testenv.MongoDBServer

	postrider, loop, debezium string // paths
}

func TestCompare(t *testing.T) {
	if *debeziumFlag == "" || *outFlag == "" {
		t.Skip(`"make compare" runs the comparison`)
	}
	size := sizes{events: *eventsFlag, samples: *samplesFlag, rate: *rateFlag, warm: *warmFlag, highest: *highestFlag}
	if min(*roundsFlag, size.samples) < 1 || size.highest <= 0 {
		t.Fatal("-rounds, -samples and -highest must be above zero")
	}
	if min(size.events, size.rate) < 0 || size.warm < 0 {
		t.Fatal("-events, -rate and -warm must not be negative")
	}
	chosen, err := choose(*onlyFlag, *databasesFlag, *phasesFlag)
	testutil.Must(t, err)
	chosen = withBinaries(chosen, *besideFlag)
	binary := *postriderFlag
	if binary == "" {
		binary = buildRelease(t)
	}
	all, err := report.Resume(*outFlag)
	testutil.Must(t, err)
	for _, d := range report.Databases() {
		players := slices.DeleteFunc(slices.Clone(chosen), func(c contestant) bool { return c.database != d })
		if len(players) == 0 {
			continue
		}
		t.Run(string(d), func(t *testing.T) { // the servers of one database end before those of the next start
			s := newStage(t, size.on(d), players...)
			s.debezium, s.postrider = *debeziumFlag, binary
			m, err := all.Continue(d, s.conditions(t, d))
			testutil.Must(t, err)
			for _, turn := range schedule(players, d, *roundsFlag) {
				s.play(t, turn, m)
				testutil.Must(t, all.Save(*outFlag)) // so that an interruption loses only one run
			}
		})
	}
	if *besideFlag != "" {
		fmt.Printf("\n%s", all.ByContestant())
	}
	fmt.Printf("\n%s\nTo put these figures into the manual:\n\n\tmake compare-publish RESULTS=%s\n\n", all.Markdown(), filepath.Join(*outFlag, report.SavedResults))
}

// play adds the run of a turn to m, unless m has it.
func (s *stage) play(t *testing.T, turn turn, m *report.Measurement) {
	result := report.Run{Contestant: turn.name, Phase: string(turn.phase), Round: turn.round}
	if m.Has(result) {
		return
	}
	passed := t.Run(turn.String(), func(t *testing.T) {
		result.Figures = s.measure(t, turn.contestant, turn.phase)
		t.Log(result.Figures)
	})
	if passed && result.Figures != nil {
		m.Runs = append(m.Runs, result)
	}
}

func (s *stage) conditions(t *testing.T, d report.Database) report.Conditions {
	binary, err := os.ReadFile(s.postrider)
	testutil.Must(t, err)
	c := report.Conditions{
		Build: fmt.Sprintf("%.8x", sha256.Sum256(binary)), Debezium: *versionFlag, Cores: runtime.NumCPU(),
		Events: s.events, Samples: s.samples, Rate: s.rate, WarmSeconds: s.warm.Seconds(), HighestSeconds: s.highest.Seconds(),
	}
	switch d {
	case report.Postgres:
		c.Version = strconv.Itoa(s.pg.Version)
	case report.MySQL:
		c.Version = mysqlVersion(t, s.mysql)
	case report.MongoDB:
		c.Version = testenv.MongoDBVersion()
	}
	return c
}

// newStage starts the servers that some contestants need.
func newStage(t *testing.T, size sizes, chosen ...contestant) *stage {
	s := &stage{sizes: size, nats: testenv.StartNATS(t, testenv.NATSConfig{})}
	for _, c := range chosen {
		switch {
		case c.database == report.Postgres && s.pg == nil:
			// No checkpoint may fall into one contestant's phase.
			s.pg = testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{
				"fsync": "on", "shared_buffers": "1GB", "max_wal_size": "4GB", "checkpoint_timeout": "30min",
			}})
		case c.database == report.MySQL && s.mysql == nil:
			s.mysql = startMySQL(t)
		case c.database == report.MongoDB && s.mongo == nil:
			s.mongo = testenv.StartMongoDB(t, testenv.MongoDBConfig{})
		}
		if c.kafka && s.kafka == nil {
			s.kafka = testenv.StartKafka(t)
		}
		if !c.ours && !c.jvm && s.loop == "" {
			s.loop = build(t, "./loop")
		}
	}
	return s
}

// buildRelease builds Postrider as a release does, because the program's file is half of its memory.
// Without the commit in it, the same code gives the same file, and so a comparison can resume.
func buildRelease(t *testing.T) string {
	t.Helper()
	t.Setenv("CGO_ENABLED", "0")
	return build(t, "github.com/postrider/postrider/cmd/postrider", "-trimpath", "-buildvcs=false", "-tags=grpcnotrace")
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

// Debezium is left out, because it needs more than Go.
func TestMeasure_GivesEveryFigure(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	chosen, err := choose("loop,postrider,postrider-0s,postrider-far-10", "", "")
	testutil.Must(t, err)
	s := newStage(t, sizes{events: 300, samples: 100, rate: 500, highest: 300 * time.Millisecond}, chosen...)
	s.postrider = testenv.Command(t)
	for _, turn := range schedule(chosen, report.Postgres, 1) {
		t.Run(turn.String(), func(t *testing.T) {
			got := s.measure(t, turn.contestant, turn.phase)
			for _, f := range turn.phase.figures(report.Postgres) {
				mayBeZero := f == report.RelayCPU // so short a load can take less than one tick of the clock
				if value, ok := got[f]; !ok || value <= 0 && !mayBeZero {
					t.Errorf("%s is missing or zero in %v", f, got)
				}
			}
		})
	}
}

func TestCleanup_EmptiesTheOutboxOfEachDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, name := range []string{"postrider-0s", "postrider-mysql-0s", "loop-mongodb"} { // their tables need no Debezium
		t.Run(name, func(t *testing.T) {
			chosen, err := choose(name, "", "")
			testutil.Must(t, err)
			s := newStage(t, sizes{events: 10*cleanupRows + 1}, chosen...)
			s.postrider = testenv.Command(t)
			r := s.newRun(t, chosen[0], drain)
			r.writeBacklog(1)
			var deleted atomic.Int64
			wasEmpty := r.database.isEmpty()
			if r.database.deleteEvents(&deleted); wasEmpty || deleted.Load() != int64(s.events) || !r.database.isEmpty() {
				t.Errorf("%d of %d rows deleted; empty before: %t", deleted.Load(), s.events, wasEmpty)
			}
		})
	}
}
