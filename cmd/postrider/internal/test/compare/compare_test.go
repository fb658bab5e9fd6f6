//go:build linux

package compare

import (
	"cmp"
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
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
	postriderFlag = flag.String("postrider", "", "`binary` to measure (default: built from this checkout)")
	besideFlag    = flag.String("beside", "", "comma-separated further `binaries`, each of which also plays the contestants of Postrider")
	onlyFlag      = flag.String("only", "", "comma-separated `names` of contestants (default: all)")
	databasesFlag = flag.String("databases", "", "comma-separated `names` out of postgres, mysql and mongodb (default: all)")
	phasesFlag    = flag.String("phases", "", "comma-separated `names` out of drain, steady, sustained, saturation, highest, life and distance (default: all)")
	outFlag       = flag.String("out", "", "`folder` for results.json, tables.md and chart.svg (default: none)")
	roundsFlag    = flag.Int("rounds", 3, "number of rounds")
	eventsFlag    = flag.Int("events", 200_000, "number of events in a backlog")
	rateFlag      = flag.Int("rate", 0, "mean number of transactions a second in the steady and the sustained load (default: 500, and 200 on MongoDB)")
	warmFlag      = flag.Duration("warm", 8*time.Second, "how long a load runs before it is measured")
	steadyFlag    = flag.Duration("steady", 15*time.Second, "how long the steady load is measured")
	sustainFlag   = flag.Duration("sustain", 90*time.Second, "how long each part of the sustained load lasts; 0s leaves it out")
	highestFlag   = flag.Duration("highest", time.Minute, "how long each highest rate is sustained")
	saturateFlag  = flag.Duration("saturate", 6*time.Second, "how long the writers are measured, with and without events")
)

// sizes are the amounts of work in a run.
type sizes struct {
	events, rate                             int
	warm, steady, sustain, saturate, highest time.Duration
}

// rateOn has a lower default for MongoDB, whose writers alone fill two cores at 500 transactions a second.
func (s sizes) rateOn(d report.Database) int {
	if d == report.MongoDB {
		return cmp.Or(s.rate, 200)
	}
	return cmp.Or(s.rate, 500)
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
	if *debeziumFlag == "" {
		t.Skip(`"make compare" runs the comparison`)
	}
	if *roundsFlag < 1 || *eventsFlag < 2 || *rateFlag < 0 || *warmFlag < 0 || min(*steadyFlag, *saturateFlag, *highestFlag) <= 0 {
		t.Fatal("-rounds must be at least 1, -events at least 2, -rate and -warm not negative, -steady, -saturate and -highest above 0s")
	}
	chosen, err := choose(*onlyFlag, *databasesFlag, *phasesFlag)
	testutil.Must(t, err)
	chosen = withBinaries(chosen, *besideFlag)
	turns := schedule(chosen, *roundsFlag, *sustainFlag > 0)
	if len(turns) == 0 {
		t.Fatal("-sustain 0s leaves out the only chosen phase")
	}
	s := newStage(t, sizes{events: *eventsFlag, rate: *rateFlag, warm: *warmFlag, steady: *steadyFlag, sustain: *sustainFlag, saturate: *saturateFlag, highest: *highestFlag}, chosen...)
	if s.debezium, s.postrider = *debeziumFlag, *postriderFlag; s.postrider == "" {
		s.postrider = buildRelease(t)
	}
	all := report.Results{}
	for _, turn := range turns {
		if all[turn.database] == nil {
			all[turn.database] = s.newMeasurement(t, turn.database)
		}
		all[turn.database].Unfinished = append(all[turn.database].Unfinished, turn.String())
	}
	for _, turn := range turns {
		var got report.Figures
		if passed := t.Run(turn.String(), func(t *testing.T) { got = s.measure(t, turn.contestant) }); passed && got != nil {
			m := all[turn.database]
			m.Contestants[turn.name] = append(m.Contestants[turn.name], got)
			m.Unfinished = slices.DeleteFunc(m.Unfinished, func(name string) bool { return name == turn.String() })
			t.Log(got)
		}
		if *outFlag != "" { // after each run, so that an interruption loses only one
			testutil.Must(t, all.Save(*outFlag))
		}
	}
	if *besideFlag != "" {
		fmt.Printf("\n%s", all.ByContestant())
	}
	if fmt.Printf("\n%s\n", all.Markdown()); *outFlag != "" {
		fmt.Printf("To put these figures into the manual:\n\n\tmake compare-publish RESULTS=%s\n\n", filepath.Join(*outFlag, "results.json"))
	}
}

func (s *stage) newMeasurement(t *testing.T, d report.Database) *report.Measurement {
	m := &report.Measurement{Cores: runtime.NumCPU(), Rounds: *roundsFlag, Events: s.events, Rate: s.rateOn(d), Contestants: map[string][]report.Figures{}}
	switch d {
	case report.Postgres:
		m.Version = strconv.Itoa(s.pg.Version)
	case report.MySQL:
		m.Version = mysqlVersion(t, s.mysql)
	case report.MongoDB:
		m.Version = testenv.MongoDBVersion()
	}
	flag.Visit(func(f *flag.Flag) { // paths mean nothing on another machine
		if !strings.HasPrefix(f.Name, "test.") && !slices.Contains([]string{"debezium", "postrider", "beside", "out"}, f.Name) {
			m.Flags = append(m.Flags, "-"+f.Name, f.Value.String())
		}
	})
	return m
}

// newStage starts the servers that some contestants need.
func newStage(t *testing.T, size sizes, chosen ...contestant) *stage {
	s := &stage{sizes: size, nats: testenv.StartNATS(t, testenv.NATSConfig{})}
	for _, c := range chosen {
		switch {
		case c.database == report.Postgres && s.pg == nil:
			// No autovacuum or checkpoint may fall into one contestant's phase.
			s.pg = testenv.StartPostgres(t, testenv.PGConfig{Settings: map[string]string{
				"fsync": "on", "shared_buffers": "1GB", "max_wal_size": "4GB", "checkpoint_timeout": "30min", "autovacuum": "off",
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

// Debezium is left out, because it needs more than Go.
func TestMeasure_GivesEveryFigure(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	chosen, err := choose("loop,postrider,postrider-0s,postrider-8k,postrider-standby,postrider-far-10", "", "")
	testutil.Must(t, err)
	s := newStage(t, sizes{events: 300, steady: 200 * time.Millisecond, sustain: 300 * time.Millisecond, saturate: 100 * time.Millisecond, highest: 300 * time.Millisecond}, chosen...)
	s.postrider = testenv.Command(t)
	for _, c := range chosen {
		t.Run(c.name, func(t *testing.T) {
			got := s.measure(t, c)
			for _, f := range report.Shown(c.name) {
				// So short a load may have no fetch, and a share of the CPU or of the log may be zero.
				value, ok := got[f]
				optional := strings.HasSuffix(string(f), string(report.FetchTime)) || strings.HasSuffix(string(f), string(report.Estimate))
				positive := slices.Contains([]report.Figure{report.P50, report.P99, report.DrainRate, report.CleanRate, report.DistantRate, report.PeakMemory, report.BusinessRatio, report.WALOverLife, report.HighestOfOne, report.HighestOfHundred}, f)
				if !ok && !optional || positive && value <= 0 {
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
			r := s.newRun(t, chosen[0])
			r.writeBacklog(1)
			var deleted atomic.Int64
			wasEmpty := r.database.isEmpty()
			if r.database.deleteEvents(&deleted); wasEmpty || deleted.Load() != int64(s.events) || !r.database.isEmpty() {
				t.Errorf("%d of %d rows deleted; empty before: %t", deleted.Load(), s.events, wasEmpty)
			}
		})
	}
}
