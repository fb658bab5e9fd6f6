package consumer_test

import (
	"context"
	"database/sql"
	"errors"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/pgxinbox"
	"github.com/postrider/postrider/wire"
)

// TestRevive: a dead letter has all that its event had, and is applied once however many
// try.
func TestRevive(t *testing.T) {
	t.Parallel()
	for name, w := range worlds(t) {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w.send("k", "1", func(e *wire.Event) {
				e.Type, e.SchemaVersion, e.SubjectVersion, e.Created = "order.placed", 3, 7, time.UnixMicro(1_700_000_000_123_456).UTC()
				e.Headers = map[string]string{"tenant": "a"}
			})
			w.send("k", "2", func(e *wire.Event) { e.Payload = []byte{} })
			w.send("k", "3", func(e *wire.Event) { e.Payload = nil })
			w.queue.Send("orders", wire.Message{Payload: []byte("foreign")})
			var mu sync.Mutex
			mended := false
			seen := map[string][]consumer.Event{}
			c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
				mu.Lock()
				defer mu.Unlock()
				seen[e.ID] = append(seen[e.ID], e)
				if !mended {
					return errors.New("no such order")
				}
				return note(ctx, tx, e)
			}, func(c *consumer.Config) { c.MaxAttempts = 1 })
			testutil.Eventually(t, "all are dead", func() bool { return w.queue.Len() == 0 })

			if err := c.Revive(t.Context(), "1"); err == nil || !strings.Contains(err.Error(), "no such order") {
				t.Errorf("not mended: %v", err)
			}
			mu.Lock()
			mended = true
			mu.Unlock()
			var revived, absent int
			var tries sync.WaitGroup
			results := make(chan error, 4)
			for range 4 {
				tries.Go(func() { results <- c.Revive(t.Context(), "1") })
			}
			tries.Wait()
			close(results)
			for err := range results {
				if err == nil {
					revived++
				} else {
					absent++ // ErrNotDead, or in MySQL a deadlock that chose this one
				}
			}
			if revived != 1 || absent != 3 {
				t.Errorf("%d revived it", revived)
			}
			for _, id := range []string{"2", "3"} {
				if err := c.Revive(t.Context(), id); err != nil {
					t.Error(err)
				}
			}
			if err := c.Revive(t.Context(), "1"); !errors.Is(err, consumer.ErrNotDead) {
				t.Errorf("twice: %v", err)
			}
			for id, events := range seen {
				for _, again := range events[1:] {
					if !reflect.DeepEqual(again, events[0]) {
						t.Errorf("%s was\n%+v and is\n%+v", id, events[0], again)
					}
				}
			}
			if left := w.text(t, `SELECT concat(count(*), max(class)) FROM inbox_dead`); left != "1foreign" {
				t.Errorf("left: %s", left)
			}
			foreign := w.text(t, `SELECT identity FROM inbox_dead`)
			if err := c.Revive(t.Context(), foreign); !errors.Is(err, wire.ErrForeign) {
				t.Errorf("a foreign message: %v", err)
			}
			if n := w.text(t, `SELECT count(*) FROM applied`); n != "3" {
				t.Errorf("%s applied", n)
			}
		})
	}
}

type pgxHandler = func(*pgxpool.Pool, func(context.Context, pgx.Tx, consumer.Event) error) consumer.Handler

// eachPgx runs a test with both ways to make a handler for pgx.
func eachPgx(t *testing.T, test func(*testing.T, pgxHandler)) {
	t.Run("pipelined", func(t *testing.T) { test(t, pgxinbox.Handler) })
	t.Run("plain", func(t *testing.T) {
		test(t, func(pool *pgxpool.Pool, apply func(context.Context, pgx.Tx, consumer.Event) error) consumer.Handler {
			return consumer.Pgx(pool.Begin, apply)
		})
	})
}

// TestPgx: a handler gets the transaction of its own driver.
func TestPgx(t *testing.T) {
	t.Parallel()
	eachPgx(t, testPgx)
}

func testPgx(t *testing.T, handler pgxHandler) {
	t.Parallel()
	w := newWorld(t)
	pool, err := pgxpool.New(t.Context(), w.url)
	testutil.Must(t, err)
	t.Cleanup(pool.Close)
	w.send("k", "1")
	w.send("k", "1")
	w.send("k", "2")
	mended := false
	c, stop := w.start(t, nil, func(c *consumer.Config) {
		c.Dialect = outbox.Postgres
		c.Handler = handler(pool, func(ctx context.Context, tx pgx.Tx, e consumer.Event) error {
			if e.ID == "2" && !mended {
				return errors.New("no")
			}
			_, err := tx.Exec(ctx, `INSERT INTO applied VALUES ($1)`, e.ID)
			return err
		})
		c.MaxAttempts = 1
	})
	testutil.Eventually(t, "all is acknowledged", func() bool { return w.queue.Len() == 0 })
	stop()
	if s := c.Status(); s.Applied != 1 || s.Repeated != 1 || s.Dead != 1 {
		t.Errorf("%+v", s)
	}
	mended = true
	if err := c.Revive(t.Context(), "2"); err != nil {
		t.Error(err)
	}
	if err := c.Revive(t.Context(), "2"); !errors.Is(err, consumer.ErrNotDead) {
		t.Error(err)
	}
	if got := w.text(t, `SELECT string_agg(id, ' ' ORDER BY id) FROM applied`); got != "1 2" {
		t.Errorf("applied %s", got)
	}
}

func TestIDsPerSource_TheSameIDOfTwoSourcesIsNoRepeat(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, database := range []string{"east", "west", "east"} {
		w.send("k", "17", func(e *wire.Event) { e.Database = database })
	}
	var mended atomic.Bool
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if e.Source == "postrider/west" && !mended.Load() {
			return errclass.Permanent(errors.New("no"))
		}
		return note(ctx, tx, e)
	}, func(c *consumer.Config) { c.IDsPerSource = true })
	testutil.Eventually(t, "all are acknowledged", func() bool { return w.queue.Len() == 0 })
	mended.Store(true)
	if err := c.Revive(t.Context(), "postrider/west 17"); err != nil {
		t.Error(err)
	}
	if got := w.text(t, `SELECT string_agg(id, ', ' ORDER BY id) FROM applied`); got != "postrider/east 17, postrider/west 17" {
		t.Errorf("applied %s", got)
	}
}

func TestRun_KeepsTheEqualIDsOfTwoSourcesApart(t *testing.T) {
	t.Parallel()
	for name, w := range worlds(t) {
		send := func(source, id string) {
			w.queue.Send("orders", wire.Message{Headers: map[string]string{
				"ce-specversion": "1.0", "ce-source": source, "ce-id": id, "ce-type": "placed", "ce-subject": "k",
			}})
		}
		const uuid = "01920000-0000-7000-8000-000000000001"
		send("postrider/shop", "old") // this leaves the entry that an earlier release left for any source
		for _, id := range []string{"old", "17", uuid} {
			for _, source := range []string{"/shop", "/warehouse", "/shop", "/warehouse"} {
				send(source, id)
			}
		}
		var applied []string
		_, stop := w.start(t, func(_ context.Context, _ *sql.Tx, e consumer.Event) error {
			applied = append(applied, e.ID)
			return nil
		})
		testutil.Eventually(t, "all are acknowledged", func() bool { return w.queue.Len() == 0 })
		stop()
		if want := []string{"old", "/warehouse old", "/shop 17", "/warehouse 17", uuid}; !slices.Equal(applied, want) {
			t.Errorf("%s: applied %q, want %q", name, applied, want)
		}
	}
}
