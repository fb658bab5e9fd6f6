package consumer_test

import (
	"context"
	"database/sql"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/test/testutil"
)

// TestMariaDB_ARowThatChanged: handlers of two events that read and change the same row get
// in each other's way. Newer servers refuse one, which is not the event's fault.
func TestMariaDB_ARowThatChanged(t *testing.T) {
	t.Parallel()
	w := newMariaDBWorld(t)
	w.send("k", "1")
	var calls atomic.Int64
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if calls.Add(1) == 1 {
			return &mysql.MySQLError{Number: 1020, SQLState: [5]byte([]byte("HY000")), Message: "Record has changed since last read"}
		}
		return note(ctx, tx, e)
	}, func(c *consumer.Config) { c.MaxAttempts = 1 })
	testutil.Eventually(t, "it is acknowledged", func() bool { return w.queue.Len() == 0 })
	if s := c.Status(); s.Dead != 0 || s.Rejected != 0 || s.Applied != 1 {
		t.Errorf("%+v", s)
	}
}

// loseADeadlock makes tx the victim of a real deadlock, and returns the server's error.
// InnoDB rolls back the transaction that has changed less, whichever closes the circle.
func (w *world) loseADeadlock(ctx context.Context, tx *sql.Tx) error {
	rival, err := w.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer rival.Rollback()
	if _, err := rival.ExecContext(ctx, `INSERT INTO contested SELECT seq FROM seq_2_to_200`); err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, `INSERT INTO contested VALUES (1)`); err != nil {
		return err
	}
	var waiting sync.WaitGroup
	defer waiting.Wait()
	waiting.Go(func() { _, _ = rival.ExecContext(ctx, `INSERT INTO contested VALUES (1)`) })
	_, err = tx.ExecContext(ctx, `INSERT INTO contested VALUES (2)`)
	return err
}

// careless is a handler that, the first time, ignores a deadlock between its two changes.
func (w *world) careless(t *testing.T) apply {
	t.Helper()
	w.exec(t, `CREATE TABLE contested (id int PRIMARY KEY)`)
	var once sync.Once
	return func(ctx context.Context, tx *sql.Tx, _ consumer.Event) error {
		if err := note(ctx, tx, consumer.Event{ID: "before"}); err != nil {
			return err
		}
		once.Do(func() {
			if err := w.loseADeadlock(ctx, tx); !errors.Is(err, &mysql.MySQLError{Number: 1213}) {
				t.Errorf("no deadlock: %v", err)
			}
		})
		return note(ctx, tx, consumer.Event{ID: "after"})
	}
}

const changes = `SELECT coalesce(group_concat(id ORDER BY id DESC), '') FROM applied`

func TestMariaDB_AnIgnoredDeadlockLosesNothingAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	w := newMariaDBWorld(t)
	w.send("k", "1")
	w.start(t, w.careless(t))
	testutil.Eventually(t, "it is acknowledged", func() bool { return w.queue.Len() == 0 })
	if got, rows := w.text(t, changes), w.text(t, `SELECT count(*) FROM inbox`); got != "before,after" || rows != "1" {
		t.Errorf("changes %q with %s inbox rows", got, rows)
	}
}

func TestMariaDB_AnIgnoredDeadlockRevivesNothing(t *testing.T) {
	t.Parallel()
	w := newMariaDBWorld(t)
	w.send("k", "1")
	w.start(t, func(context.Context, *sql.Tx, consumer.Event) error { return errclass.Permanent(errors.New("no")) })
	testutil.Eventually(t, "it is dead", func() bool { return w.queue.Len() == 0 })
	c, _ := w.start(t, w.careless(t))
	if err := c.Revive(t.Context(), "1"); err == nil || w.text(t, changes) != "" {
		t.Errorf("changes %q, error %v", w.text(t, changes), err)
	}
	if err := c.Revive(t.Context(), "1"); err != nil || w.text(t, changes) != "before,after" {
		t.Errorf("changes %q, error %v", w.text(t, changes), err)
	}
}

func TestMariaDB_ARefusedDeadLetterIsNotAcknowledged(t *testing.T) {
	t.Parallel()
	w := newMariaDBWorld(t)
	_, err := w.db.ExecContext(t.Context(), `CREATE TABLE known (identity VARBINARY(1024) PRIMARY KEY);
INSERT INTO known VALUES ('postrider:check');
ALTER TABLE inbox_dead ADD CONSTRAINT picky FOREIGN KEY (identity) REFERENCES known (identity)`)
	testutil.Must(t, err)
	w.send("k", "1")
	var log testutil.Buffer
	w.start(t, func(context.Context, *sql.Tx, consumer.Event) error { return errclass.Permanent(errors.New("no")) },
		func(c *consumer.Config) { c.Logger = log.Logger() })
	testutil.Eventually(t, "the refusal is logged", func() bool { return strings.Contains(log.String(), "picky") || w.queue.Len() == 0 })
	_, err = w.db.ExecContext(t.Context(), `INSERT INTO known VALUES ('1')`)
	testutil.Must(t, err)
	testutil.Eventually(t, "it is acknowledged", func() bool { return w.queue.Len() == 0 })
	if n := w.text(t, `SELECT count(*) FROM inbox_dead`); n != "1" {
		t.Errorf("%s dead letters", n)
	}
}

// DDL commits the inbox row with half of the handler's changes: that must not pass for applied.
func TestMariaDB_AnImplicitCommitIsADeadLetter(t *testing.T) {
	t.Parallel()
	for _, attempts := range []int{1, 10} {
		w := newMariaDBWorld(t)
		w.send("k", "1")
		w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			if _, err := tx.ExecContext(ctx, `CREATE TABLE made (id int)`); err != nil {
				return err
			}
			return note(ctx, tx, e)
		}, func(c *consumer.Config) { c.MaxAttempts = attempts })
		testutil.Eventually(t, "it is acknowledged", func() bool { return w.queue.Len() == 0 })
		if cause := w.text(t, `SELECT cause FROM inbox_dead`); !strings.Contains(cause, "DDL") {
			t.Errorf("cause: %s", cause)
		}
	}
}

// The pool is the application's: its own statements must go on committing.
func TestMariaDB_ConnectionsReturnWithTheirAutocommit(t *testing.T) {
	t.Parallel()
	w := newMariaDBWorld(t)
	w.db.SetMaxOpenConns(1)
	running := make(chan struct{})
	_, stop := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		err := note(ctx, tx, e)
		if e.ID == "cut" {
			close(running)
			<-ctx.Done()
		}
		return err
	}, func(c *consumer.Config) { c.DrainTimeout = time.Millisecond })
	for _, setting := range []string{"0", "1"} {
		w.exec(t, `SET autocommit = `+setting)
		w.send("k", setting)
		testutil.Eventually(t, "it is acknowledged", func() bool { return w.queue.Len() == 0 })
		if got := w.text(t, `SELECT @@autocommit`); got != setting {
			t.Errorf("autocommit was %s and is %s", setting, got)
		}
	}
	w.send("k", "cut")
	<-running
	stop()
	if setting, got := w.text(t, `SELECT @@autocommit`), w.text(t, changes); setting != "1" || got != "1,0" {
		t.Errorf("after a handler that was cut short: autocommit %s, changes %q", setting, got)
	}
}
