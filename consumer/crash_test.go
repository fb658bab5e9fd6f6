package consumer_test

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

func oneCrash(c *consumer.Config) { c.MaxCrashes = 1 }

func created(d time.Duration) func(*wire.Event) {
	return func(e *wire.Event) { e.Created = time.Now().Add(d) }
}

const (
	crashURL, crashDialect = "POSTRIDER_TEST_CRASH_URL", "POSTRIDER_TEST_CRASH_DIALECT"
	crashCode              = 42
)

func TestCrash_AnEventThatKillsItsProcessBecomesADeadLetter(t *testing.T) {
	t.Parallel()
	if url := os.Getenv(crashURL); url != "" {
		consumeAKiller(t, outbox.Dialect(os.Getenv(crashDialect)), url)
		return
	}
	self := "-test.run=^" + t.Name() + "$"
	for name, w := range worlds(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for run, want := range []int{crashCode, crashCode, 0} { // beside others, alone, not at all
				cmd := exec.CommandContext(t.Context(), os.Args[0], self)
				cmd.Env = append(os.Environ(), crashURL+"="+w.url, crashDialect+"="+string(w.dialect))
				if out, err := cmd.CombinedOutput(); cmd.ProcessState.ExitCode() != want {
					t.Fatalf("process %d: %v, want exit code %d\n%s", run, err, want, out)
				}
			}
			for query, want := range map[string]string{
				`SELECT concat_ws(' ', identity, class, attempts) FROM inbox_dead`: "killer crash 2",
				`SELECT concat_ws(' ', count(*), count(DISTINCT id)) FROM applied`: "4 4",
				`SELECT count(*) FROM inbox_crash`:                                 "0",
			} {
				if got := w.text(t, query); got != want {
					t.Errorf("%s: %s, want %s", query, got, want)
				}
			}
		})
	}
}

// consumeAKiller is one process, to which the broker gives all messages again.
func consumeAKiller(t *testing.T, d outbox.Dialect, url string) {
	w := &world{queue: memory.New(time.Hour), dialect: d}
	w.open(t, map[outbox.Dialect]string{outbox.Postgres: "pgx", outbox.MySQL: "mysql", outbox.SQLite: "sqlite"}[d], url)
	w.send("k", "killer", created(-time.Hour))
	for _, key := range []string{"k", "a", "b", "c"} {
		w.send(key, key, created(-time.Hour))
	}
	w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if e.ID == "killer" {
			os.Exit(crashCode)
		}
		return note(ctx, tx, e)
	}, oneCrash)
	testutil.Eventually(t, "all are acknowledged", func() bool { return w.queue.Len() == 0 })
}

func TestCrash_BystandersRunAloneAndFailuresThatReturnAreNotCounted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(t, `INSERT INTO inbox_crash (consumer, identity) VALUES ('billing', 'suspect0000'), ('billing', 'suspect0001')`)
	for _, id := range append(ids("suspect", 2), ids("other", 10)...) {
		w.send(id, id, created(-time.Hour))
	}
	var running, tries atomic.Int64
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		running.Add(1)
		defer running.Add(-1)
		time.Sleep(10 * time.Millisecond)
		if strings.HasPrefix(e.ID, "suspect") && running.Load() != 1 {
			t.Errorf("%s does not run alone", e.ID)
		}
		if e.ID == "suspect0000" && tries.Add(1) <= 2 {
			return errclass.Unavailable(errors.New("away"))
		}
		return note(ctx, tx, e)
	}, oneCrash, func(c *consumer.Config) { c.Concurrency = 4 })
	testutil.Eventually(t, "all are acknowledged", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Applied != 12 || s.Dead != 0 {
		t.Errorf("%+v", s)
	}
}

func TestCrash_EventsYoungerThanTheProcessAreNotNoted(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(t, `ALTER TABLE inbox_crash ADD CHECK (identity <> 'young')`)
	w.send("k", "young", created(time.Hour))
	c, _ := w.start(t, note, oneCrash)
	testutil.Eventually(t, "it is applied", func() bool { return c.Status().Applied == 1 })
}

func TestCrash_AMissingTableIsNamedAtTheStart(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	w.exec(t, `DROP TABLE inbox_crash`)
	c, err := consumer.New(w.config(note, oneCrash))
	testutil.Must(t, err)
	if err := c.Run(t.Context()); err == nil || !strings.Contains(err.Error(), "DELETE ON inbox_crash") {
		t.Errorf("got %v", err)
	}
}

// Any kill makes a suspect of an event that waits for a server which is down.
func TestCrash_ASuspectThatKeepsFailingHoldsUpNoOtherKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.exec(t, `INSERT INTO inbox_crash (consumer, identity) VALUES ('billing', 'suspect')`)
	w.send("a", "suspect", created(-time.Hour))
	var tries atomic.Int64
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if e.ID != "suspect" {
			return note(ctx, tx, e)
		}
		if tries.Add(1) > 3 {
			<-t.Context().Done()
		}
		return errclass.Unavailable(errors.New("away"))
	}, oneCrash, func(c *consumer.Config) { c.Concurrency = 2 })
	testutil.Eventually(t, "its fourth try hangs", func() bool { return tries.Load() > 3 })
	w.send("b", "other")
	testutil.Eventually(t, "the other is applied", func() bool { return c.Status().Applied == 1 })
}
