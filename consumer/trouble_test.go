package consumer_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/wire"
)

// TestDatabaseAway: an outage is never an event's fault, however often it is tried and
// whatever the handler makes of the error. It is one line in the log.
func TestDatabaseAway(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	direct, proxy := w.db, testenv.Proxy(t, testenv.Postgres(t).Addr())
	w.open(t, "pgx", proxy.URL(t, w.url))
	hides := func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if err := note(ctx, tx, e); err != nil {
			return fmt.Errorf("note: %v", err) //nolint:errorlint // as handlers do
		}
		return nil
	}
	c, _ := w.start(t, hides, func(c *consumer.Config) { c.MaxAttempts = 1 })
	w.send("", "first")
	testutil.Eventually(t, "the first is applied", func() bool { return w.queue.Len() == 0 })
	proxy.Refuse()
	proxy.Cut()
	events := ids("e", 50)
	for _, id := range events {
		w.send("k"+id[4:], id)
	}
	testutil.Eventually(t, "the outage is seen", func() bool { return c.Status().Database != "" && c.Status().Hindered > 20 })
	proxy.Resume()
	testutil.Eventually(t, "all is applied", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Dead != 0 || s.Rejected != 0 || s.Database != "" {
		t.Errorf("%+v", s)
	}
	w.db = direct
	if got := w.text(t, `SELECT count(*) || ' ' || count(DISTINCT id) FROM applied`); got != "51 51" {
		t.Errorf("applied and distinct: %s", got)
	}
	if log := w.log.String(); strings.Count(log, "database cannot be used") != 1 || strings.Count(log, "database can be used again") != 1 {
		t.Errorf("log:\n%s", log)
	}
}

// TestDatabaseSilent: a connection that nobody closes and nobody answers does not keep
// its event for ever.
func TestDatabaseSilent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	proxy := testenv.Proxy(t, testenv.Postgres(t).Addr())
	w.open(t, "pgx", proxy.URL(t, w.url))
	c, _ := w.start(t, note, func(c *consumer.Config) { c.Timeout, c.MaxAttempts = time.Second, 1 })
	w.send("k", "1")
	testutil.Eventually(t, "the first is applied", func() bool { return w.queue.Len() == 0 })
	proxy.Pause()
	w.send("k", "2")
	testutil.Eventually(t, "the silence is seen", func() bool { return c.Status().Hindered > 0 })
	proxy.Resume()
	proxy.Cut()
	testutil.Eventually(t, "the second is applied", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Applied != 2 || s.Dead != 0 {
		t.Errorf("%+v", s)
	}
}

// TestTimeout_IsNeverCounted: a try that took too long is nobody's fault, whatever the
// handler makes of its transaction's end.
func TestTimeout_IsNeverCounted(t *testing.T) {
	t.Parallel()
	for name, late := range map[string]error{"passed over": nil, "hidden": errors.New("something went wrong")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newSQLiteWorld(t)
			var calls atomic.Int64
			c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
				if calls.Add(1) > 1 {
					return nil
				}
				for !errors.Is(note(context.WithoutCancel(ctx), tx, e), sql.ErrTxDone) {
					time.Sleep(time.Millisecond)
				}
				return late
			}, func(c *consumer.Config) { c.Timeout, c.MaxAttempts = time.Second, 1 })
			w.send("k", "1")
			testutil.Eventually(t, "it is acknowledged", func() bool { return w.queue.Len() == 0 })
			if s := c.Status(); s.Dead != 0 || s.Rejected != 0 || s.Applied != 1 {
				t.Errorf("%+v", s)
			}
		})
	}
}

// TestUnavailableIsNeverCounted: what a handler needs may be away for as long as it
// likes.
func TestUnavailableIsNeverCounted(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	for i, err := range []error{
		errclass.RetryAfter(errors.New("bank closed"), time.Millisecond),
		errclass.Unavailable(errors.New("bank away")),
		fmt.Errorf("call the bank: %w", &net.OpError{Op: "dial", Err: errors.New("refused")}),
		context.DeadlineExceeded,
	} {
		w.send("k", fmt.Sprint(i))
		var calls atomic.Int64
		c, stop := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			if calls.Add(1) < 3 {
				return err
			}
			return note(ctx, tx, e)
		}, func(c *consumer.Config) { c.MaxAttempts = 1 })
		testutil.Eventually(t, "applied", func() bool { return w.queue.Len() == 0 })
		stop()
		if s := c.Status(); s.Dead != 0 || s.Rejected != 0 || s.Applied != 1 {
			t.Errorf("%v: %+v", err, s)
		}
	}
}

// TestPassedOverError: a handler that ignores a failed statement has a transaction
// that cannot commit. That is its event's matter, not an outage.
func TestPassedOverError(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.send("k", "1")
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, _ consumer.Event) error {
		_, _ = tx.ExecContext(ctx, `INSERT INTO nowhere VALUES (1)`)
		return nil
	}, func(c *consumer.Config) { c.MaxAttempts = 1 })
	testutil.Eventually(t, "it is dead", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Dead != 1 || s.Applied != 0 {
		t.Errorf("%+v", s)
	}
}

// TestLostConnection_Panics: a handler that panics over it has met an outage, not a bad
// event.
func TestLostConnection_Panics(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	proxy := testenv.Proxy(t, testenv.Postgres(t).Addr())
	w.open(t, "pgx", proxy.URL(t, w.url))
	w.send("k", "1")
	var calls atomic.Int64
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if calls.Add(1) == 1 {
			proxy.Cut()
		}
		if err := note(ctx, tx, e); err != nil {
			panic(err)
		}
		return nil
	})
	testutil.Eventually(t, "it is acknowledged", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Dead != 0 || s.Applied != 1 {
		t.Errorf("%+v", s)
	}
}

type fieldError struct{ field string }

func (e *fieldError) Error() string { return e.field + " is invalid" }

// quietError has a text even if it is nil, but no code.
type quietError struct{ code string }

func (*quietError) Error() string      { return "quiet" }
func (e *quietError) SQLState() string { return e.code }

func TestHandler_AnErrorWhoseMethodsPanicFailsOnlyItsEvent(t *testing.T) {
	t.Parallel()
	w, none := newWorld(t), error((*fieldError)(nil))
	results := map[string]error{"bare": none, "wrapped": fmt.Errorf("check: %w", none), "code": (*quietError)(nil), "fine": nil}
	for id := range results {
		w.send(id, id)
	}
	c, _ := w.start(t, func(_ context.Context, _ *sql.Tx, e consumer.Event) error { return results[e.Key] },
		func(c *consumer.Config) { c.MaxAttempts = 1 })
	testutil.Eventually(t, "all are acknowledged", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Dead != 3 || s.Applied != 1 {
		t.Errorf("%+v", s)
	}
}

// TestPgx_OpenRows: a handler that leaves the rows of a query open, as an early return does,
// keeps its connection from the rollback. That is no outage, and would never end.
func TestPgx_OpenRows(t *testing.T) {
	t.Parallel()
	eachPgx(t, testOpenRows)
}

func testOpenRows(t *testing.T, handler pgxHandler) {
	t.Parallel()
	w := newWorld(t)
	pool, err := pgxpool.New(t.Context(), w.url)
	testutil.Must(t, err)
	t.Cleanup(pool.Close)
	w.send("k", "1")
	c, _ := w.start(t, nil, func(c *consumer.Config) {
		c.MaxAttempts = 1
		c.Handler = handler(pool, func(ctx context.Context, tx pgx.Tx, _ consumer.Event) error {
			rows, err := tx.Query(ctx, `SELECT generate_series(1, 10)`)
			if err != nil {
				return err
			}
			rows.Next()
			return errors.New("no such order")
		})
	})
	testutil.Eventually(t, "it is dead", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Dead != 1 || s.Rejected != 1 {
		t.Errorf("%+v", s)
	}
}

// TestStop_CutsHandlersAfterDrainTimeout: a handler that does not end is rolled back,
// and its event goes back.
func TestStop_CutsHandlersAfterDrainTimeout(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	w.send("k", "1")
	began := make(chan struct{})
	c, stop := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if err := note(ctx, tx, e); err != nil {
			return err
		}
		close(began)
		<-ctx.Done()
		return ctx.Err()
	}, func(c *consumer.Config) { c.DrainTimeout = 50 * time.Millisecond })
	<-began
	stop()
	if s := c.Status(); s.Returned != 1 || s.Applied != 0 || s.InHand != 0 {
		t.Errorf("%+v", s)
	}
	if n := w.text(t, `SELECT count(*) FROM applied`); n != "0" || w.queue.Len() != 1 {
		t.Errorf("%s applied, %d in the queue", n, w.queue.Len())
	}
}

// TestMemoryIsBounded: what waits behind a failed key does not fill the memory.
func TestMemoryIsBounded(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	for _, id := range ids("e", 200) {
		w.send("k", id, func(e *wire.Event) { e.Payload = make([]byte, 10_000) })
	}
	goOn := make(chan struct{})
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		<-goOn
		return note(ctx, tx, e)
	}, func(c *consumer.Config) { c.Memory, c.Messages = 100_000, 50 })
	// The first call knows no size yet: it goes by a guess.
	testutil.Eventually(t, "it is full", func() bool { return c.Status().InHand == 50 })
	close(goOn)
	testutil.Eventually(t, "it has room again", func() bool { return c.Status().Applied > 60 })
	if s := c.Status(); s.Memory > 100_000 {
		t.Errorf("%d bytes in hand", s.Memory)
	}
	testutil.Eventually(t, "all is applied", func() bool { return w.queue.Len() == 0 })
}

// TestPrivacy: keys, payloads and header values are in no line of the log and in no
// cause, whatever a handler quotes.
func TestPrivacy(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	const key, payload, header = "anna@example.com", "card 4111 1111 1111 1111", "token-s3cret-99"
	for _, id := range []string{"refused", "panics", "waits"} {
		w.send(key, id, func(e *wire.Event) {
			e.Payload, e.Headers = []byte(payload), map[string]string{"authorization": header}
		})
	}
	w.queue.Send("orders", wire.Message{Payload: []byte(payload), Headers: map[string]string{"h": header}})
	seen := map[string]int{}
	w.start(t, func(_ context.Context, _ *sql.Tx, e consumer.Event) error {
		text := fmt.Sprint(e.Key, " sent ", string(e.Payload), " with ", e.Headers["authorization"])
		seen[e.ID]++
		switch {
		case e.ID == "panics":
			panic(text)
		case e.ID == "waits" && seen[e.ID] == 1:
			return errclass.RetryAfter(errors.New(text), time.Millisecond)
		case e.ID == "waits":
			return nil
		}
		return errors.New(text)
	}, func(c *consumer.Config) { c.MaxAttempts, c.Concurrency = 2, 1 })
	testutil.Eventually(t, "all is settled", func() bool { return w.queue.Len() == 0 })
	all := w.log.String() + w.text(t, `SELECT group_concat(cause) FROM inbox_dead`)
	for _, secret := range []string{"anna", "4111 1111", "s3cret"} {
		if strings.Contains(all, secret) {
			t.Errorf("%q is in\n%s", secret, all)
		}
	}
	if !strings.Contains(all, naming.HashKey(key)) {
		t.Errorf("no hashed key in\n%s", all)
	}
	if n := w.text(t, `SELECT count(*) FROM inbox_dead WHERE payload = CAST('`+payload+`' AS BLOB) AND headers LIKE '%`+header+`%'`); n != "3" {
		t.Errorf("%s dead letters are whole", n)
	}
}

// TestTrace: a handler goes on with the trace of its event.
func TestTrace(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	w.send("k", "1", func(e *wire.Event) { e.Headers = map[string]string{"traceparent": parent} })
	type traceKey struct{}
	got := make(chan any, 1)
	w.start(t, func(ctx context.Context, _ *sql.Tx, _ consumer.Event) error {
		got <- ctx.Value(traceKey{})
		return nil
	}, func(c *consumer.Config) {
		c.Trace = func(ctx context.Context, e consumer.Event) (context.Context, func(bool, error)) {
			return context.WithValue(ctx, traceKey{}, e.Headers["traceparent"]), func(bool, error) {}
		}
	})
	if trace := <-got; trace != parent {
		t.Errorf("trace %v", trace)
	}
}
