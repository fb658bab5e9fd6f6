package plancmd

import (
	"context"
	"fmt"
	"io"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/bench/sqlbench"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/app"
	"github.com/postrider/postrider/cmd/postrider/internal/cli/buildid"
	"github.com/postrider/postrider/cmd/postrider/internal/test/clitest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

// benchOn calls do with the environment of a bench, and returns what the bench published.
func benchOn(t *testing.T, d clitest.Database, flags benchFlags, do func(context.Context, *bench.Env) error) (published string) {
	t.Helper()
	var out strings.Builder
	a := app.New(strings.NewReader(""), &out, io.Discard, d.Env(), buildid.ID{})
	a.Loader.Flags.Broker, flags.Read = "stdout:", relay.ReadPoll
	c := &benchCommand{term: a.Term, loader: a.Loader, conn: a.Conn, common: flags}
	if err := c.withBench(t.Context(), do); err != nil {
		t.Fatal(err)
	}
	return out.String()
}

// showsCPU reports whether the test started the database's server, and so may identify its process.
func showsCPU(d clitest.Database) bool {
	return runtime.GOOS == "linux" && (d.PG != nil && d.PG.LogFile() != "" || d.MySQL != nil && d.MySQL.LogFile() != "")
}

// The servers are shared with other tests, whose work the figures include: only lower bounds hold.
func TestBench_ReportsTheCostsOfTheDatabase(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	phases := func(prefix string) []string {
		return []string{prefix + "plain_table", prefix + "without_relay", prefix + "with_relay"}
	}
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		for _, c := range []struct {
			args     string
			cpu, wal []string
		}{
			{"drain --events 100", []string{"database_cpu_us_per_event"}, []string{"wal_bytes_per_event"}},
			{"latency --rate 50 --duration 100ms --linger 0s", []string{"database_cpu_percent"}, []string{"wal_bytes_per_event"}},
			{"write --business --writers 2 --duration 30ms --linger 5ms", phases("database_cpu_us_per_commit_"), phases("wal_bytes_per_commit_")},
		} {
			broker := "--broker=file:" + filepath.Join(t.TempDir(), "events.jsonl")
			r := clitest.Exits(t, clitest.ExitFine, d.Env(), append([]string{"bench", "--json", broker}, strings.Fields(c.args)...)...)
			var got map[string]*float64
			clitest.DecodeJSON(t, r.Out, &got)
			// Root in a container may lack the right to see the sockets of another user.
			hidden := d.MySQL != nil && strings.Contains(r.Shown(), "may not see the sockets")
			for _, field := range c.cpu {
				v, ok := got[field]
				if !ok || d.IsFile() && v != nil || showsCPU(d) && !hidden && (v == nil || *v < 0) {
					t.Errorf("%s: field %s in %s", c.args, field, r.Shown())
				}
			}
			for _, field := range c.wal {
				if v, ok := got[field]; !ok || d.IsFile() != (v == nil) || v != nil && *v <= 0 {
					t.Errorf("%s: field %s in %s", c.args, field, r.Shown())
				}
			}
		}
	})
}

func TestBench_SaysWhyACostIsNotAvailable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	broker := "--broker=file:" + filepath.Join(t.TempDir(), "events.jsonl")
	r := clitest.Exits(t, clitest.ExitFine, clitest.NewFileDB(t).Env(), "bench", "drain", "--events=10", broker)
	clitest.Contains(t, r.Out, "database CPU  not available", "WAL           not available")
	clitest.Contains(t, r.Shown(), "SQLite has no process of its own", "SQLite does not count the bytes of its log")
}

func TestBench_BusinessWritesAnOrderWithEachEvent(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.Database{PG: testenv.StartPostgres(t, testenv.PGConfig{})} // its log is this test's alone
	d.URL = d.PG.Database(t)
	benchOn(t, d, benchFlags{}, func(ctx context.Context, e *bench.Env) error {
		var orders, balance int
		tables := e.Tables.(sqlbench.Tables)
		e.Log = func(string, ...any) {
			query := tables.Names.Expand(tables.Dialect, "SELECT (SELECT count(*) FROM {{outbox_order}}), (SELECT sum(balance) FROM {{outbox_account}})")
			if err := tables.DB.QueryRowContext(ctx, query).Scan(&orders, &balance); err != nil {
				t.Error(err)
			}
		}
		const payload = 1000
		res, err := bench.Write{Writers: 2, Duration: 30 * time.Millisecond, Payload: payload, Business: true}.Run(ctx, e)
		if err != nil {
			return err
		}
		if orders == 0 || balance != 10*orders {
			t.Errorf("%d orders, and a balance of %d", orders, balance)
		}
		if res.RatioToPlain != res.With/res.Plain || *res.EventWAL != *res.WithWAL-*res.PlainWAL {
			t.Errorf("the ratio or the event's share does not follow from the phases: %+v", res)
		}
		if *res.WithoutWAL < payload || *res.WithWAL < payload {
			t.Errorf("%.0f bytes without a relay, %.0f with one", *res.WithoutWAL, *res.WithWAL)
		}
		return nil
	})
	if left := clitest.ValueOf(t, d.Connect(t), "SELECT count(*) FROM information_schema.tables WHERE table_schema = current_schema()"); left != "0" {
		t.Errorf("%s tables left", left)
	}
}

func TestBench_DrainsUnderTheBurdens(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	clitest.EachKind(t, func(t *testing.T, d clitest.Database) {
		const events, history, held = 50, 70, 1200
		var state string
		published := benchOn(t, d, benchFlags{}, func(ctx context.Context, e *bench.Env) error {
			tables := e.Tables.(sqlbench.Tables)
			e.Log = func(format string, _ ...any) {
				if format != "draining" {
					return
				}
				var counts []string
				for _, rows := range []string{"{{delivered}}", "{{outbox}} WHERE held = 'blocked'", "{{outbox}} WHERE held = 'behind'", "{{outbox}} WHERE held IS NULL"} {
					counts = append(counts, clitest.ValueOf(t, tables.DB, tables.Names.Expand(tables.Dialect, "SELECT count(*) FROM "+rows)))
				}
				state = fmt.Sprint(counts, tables.DB.Stats().InUse)
				if d.PG == nil {
					return
				}
				const older = `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND state = 'idle in transaction'
					AND age(backend_xmin) >= (SELECT max(age(xmin)) FROM {{outbox}} WHERE held IS NULL)`
				if n := clitest.ValueOf(t, tables.DB, tables.Names.Expand(tables.Dialect, older)); n != "1" {
					t.Errorf("%s snapshots are older than the backlog", n)
				}
			}
			drain := bench.Drain{Events: events, Keys: 10, Payload: 10, Retention: time.Hour, History: history, Held: held, OldSnapshot: true}
			_, err := drain.Run(ctx, e)
			return err
		})
		if want := fmt.Sprint([]int{history, 1000, held - 1000, events}, 1); state != want {
			t.Errorf("[history blocked behind backlog] and open transactions: %s, want %s", state, want)
		}
		// The baseline and the relay each publish the backlog.
		if n := strings.Count(published, "\n"); n != 2*events || strings.Contains(published, "held-") || strings.Contains(published, "old-") {
			t.Errorf("%d messages:\n%s", n, published)
		}
	})
}

func TestBench_PassesTheLingerOn(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for text, want := range map[string]time.Duration{"": 0, "0s": relay.NoLinger, "40ms": 40 * time.Millisecond} {
		var flags benchFlags
		if text != "" {
			if err := flags.setLinger(text); err != nil {
				t.Fatal(err)
			}
		}
		benchOn(t, clitest.NewFileDB(t), flags, func(_ context.Context, e *bench.Env) error {
			if e.Linger != want {
				t.Errorf("--linger %q: %v, want %v", text, e.Linger, want)
			}
			return nil
		})
	}
}

func TestBench_RefusesWrongFlags(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for args, want := range map[string]string{
		"latency --linger -1ms":            "must be at least 0s",
		"write --linger soon":              "--linger",
		"drain --held -1":                  "must be at least 0",
		"drain --history -1":               "must be at least 0",
		"drain --history 1 --retention 0s": "--history needs a --retention",
	} {
		r := clitest.Exits(t, clitest.ExitMistake, clitest.NewFileDB(t).Env(), append([]string{"bench", "--broker=stdout:"}, strings.Fields(args)...)...)
		clitest.Contains(t, r.Shown(), want)
	}
}

func TestBench_LargePayloadsAreNotCompressedAway(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	d := clitest.Database{PG: testenv.StartPostgres(t, testenv.PGConfig{})} // its log is this test's alone
	d.URL = d.PG.Database(t)
	broker := "--broker=file:" + filepath.Join(t.TempDir(), "events.jsonl")
	out := clitest.Must(t, d.Env(), "bench", "latency", "--json", broker, "--payload=100000", "--rate=50", "--duration=100ms")
	var got struct {
		WAL float64 `json:"wal_bytes_per_event"`
	}
	if clitest.DecodeJSON(t, out, &got); got.WAL < 100000 {
		t.Errorf("%.0f bytes of WAL for a payload of 100,000 bytes", got.WAL)
	}
}
