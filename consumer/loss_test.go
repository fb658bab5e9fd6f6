package consumer_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/wire"
)

// newMemoryDB returns a database whose handler refuses the event "bad" for good.
func newMemoryDB() *memoryDB {
	return &memoryDB{
		records: records{inbox: map[string]bool{}, dead: map[string]inboxdb.DeadLetter{}, crashes: map[string]int{}},
		apply: func(tx *memoryTx, e consumer.Event) error {
			tx.applied = append(tx.applied, e.ID)
			if e.ID == "bad" {
				return errclass.Permanent(errors.New("no such customer"))
			}
			return nil
		},
	}
}

func (db *memoryDB) use(cfg *consumer.Config) {
	cfg.Handler, cfg.MaxAttempts = consumer.Handler(inboxdb.NewHandler(db.open)), 1
}

// Each commit of a history fails in turn: those of handlers, of dead letters and of crash counts.
func TestCommit_AFailureLosesNothingAndRepeatsNothing(t *testing.T) {
	t.Parallel()
	for name, fault := range map[string]struct {
		takesEffect bool
		err         error
	}{
		"the request is lost": {false, errDisconnected},
		"the answer is lost":  {true, errDisconnected},
		"a conflict":          {false, errConflict},
	} {
		for failing, commits := 1, 1; failing <= commits; failing++ {
			synctest.Test(t, func(t *testing.T) {
				db, w := newMemoryDB(), &world{queue: memory.New(0)}
				commits = 0
				db.commit = func(*memoryTx) (bool, error) {
					commits++
					if commits == failing {
						return fault.takesEffect, fault.err
					}
					return true, nil
				}
				for _, id := range []string{"first", "bad", "last"} {
					w.send("key", id)
				}
				_, stop := w.start(t, nil, db.use, func(cfg *consumer.Config) { cfg.MaxCrashes = 3 })
				time.Sleep(time.Minute) // simulated, as below
				stop()
				if !slices.Equal(db.applied, []string{"first", "last"}) || len(db.dead) != 1 || w.queue.Len() != 0 {
					t.Errorf("%s at commit %d: applied %q, with %d dead letters and %d messages left", name, failing, db.applied, len(db.dead), w.queue.Len())
				}
			})
		}
	}
}

func TestCommit_AFailedRevivalKeepsTheDeadLetter(t *testing.T) {
	t.Parallel()
	db, w := newMemoryDB(), &world{queue: memory.New(0)}
	db.dead["1"] = inboxdb.DeadLetter{Message: inboxdb.Message{Headers: numbered(1, nil).Headers}}
	db.commit = func(*memoryTx) (bool, error) { return false, errDisconnected }
	c, err := consumer.New(w.config(nil, db.use))
	testutil.Must(t, err)
	if err := c.Revive(t.Context(), "1"); !errors.Is(err, errDisconnected) || len(db.dead) != 1 {
		t.Errorf("got %v, with %d dead letters", err, len(db.dead))
	}
}

func TestDead_AMessageWaitsUntilItsDeadLetterIsStored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, w := newMemoryDB(), &world{queue: memory.New(0)}
		db.crashes["killer"] = 2
		// This is the claim of an older release for the foreign message below.
		db.inbox["sha256:da125e2f9a2168ae821386fb7e5606731fc57d42c78f0f281009dab0d14e69a3"] = true
		db.commit = func(tx *memoryTx) (bool, error) {
			if len(tx.inbox) > 1 {
				return false, errors.New("refused")
			}
			return true, nil
		}
		w.send("key", "killer")
		w.queue.Send("orders", wire.Message{Payload: []byte("on")})
		positions := make(chan func(*consumer.Delivery), 2)
		positions <- at("1")
		positions <- at("2")
		_, stop := w.start(t, nil, db.use, func(cfg *consumer.Config) { cfg.MaxCrashes, cfg.Client = 1, changed{cfg.Client, positions} })
		time.Sleep(time.Minute)
		stop()
		if w.queue.Len() != 2 || db.crashes["killer"] != 2 {
			t.Errorf("%d messages are left and %d crashes counted, want 2 and 2", w.queue.Len(), db.crashes["killer"])
		}
	})
}

func TestDead_KeepsWhatNoRetryCanApply(t *testing.T) {
	t.Parallel()
	w := newSQLiteWorld(t)
	w.send("key", strings.Repeat("x", 10*1024))
	w.send("key", "truncated")
	c, _ := w.start(t, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		if e.ID == "truncated" {
			return fmt.Errorf("decode the order: %w", io.ErrUnexpectedEOF)
		}
		return note(ctx, tx, e)
	}, func(cfg *consumer.Config) { cfg.MaxAttempts = 1 })
	testutil.Eventually(t, "both are acknowledged, or taken for an outage", func() bool { return w.queue.Len() == 0 || c.Status().Hindered > 0 })
	if got := w.text(t, `SELECT coalesce(group_concat(class, ' ' ORDER BY class), '') FROM inbox_dead`); got != "foreign rejected" {
		t.Errorf("dead letters of the classes %q", got)
	}
}

func TestStop_HandsBackAMessageThatWaitsAtTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		db, w := newMemoryDB(), &world{queue: memory.New(0)}
		db.apply = func(*memoryTx, consumer.Event) error {
			time.Sleep(time.Minute) // beyond the drain timeout
			return nil
		}
		w.send("a", "1")
		w.send("b", "2")
		_, stop := w.start(t, nil, db.use, func(cfg *consumer.Config) { cfg.Limit = consumer.NewLimit(1) })
		time.Sleep(time.Second)
		stop()
		if len(db.inbox) != 1 || w.queue.Len() != 1 {
			t.Errorf("%d events applied and %d messages left, want 1 and 1", len(db.inbox), w.queue.Len())
		}
	})
}

// loseCommits applies twelve events, and takes the database back to the sixth.
func (w *logWorld) loseCommits() {
	w.fill(6, 6*time.Second)
	backup := w.backUp()
	w.fill(12, 6*time.Second)
	w.restore(backup, "")
}

func TestRecovery_WaitsWhileThePartitionsCannotBeListed(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		stop := w.start()
		w.loseCommits()
		w.log.locked(func() { w.log.unlisted = errors.New("no controller") })
		w.restart(stop) // the new process knows the position only from the database
		w.fill(18, time.Minute)
		w.expect(6, 6)
		if cause := w.running.Status().Source; !strings.Contains(cause, "no controller") {
			w.Errorf("status %q", cause)
		}
		w.log.locked(func() { w.log.unlisted = nil })
		time.Sleep(2 * time.Minute)
		w.expect(18, 18)
		w.expectOrder()
	})
}

func TestRecovery_AnOutageIsNoMissingPosition(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		stop := w.start()
		w.loseCommits()
		stop()
		back := time.Now().Add(time.Second)
		w.db.commit = func(*memoryTx) (bool, error) {
			if time.Now().Before(back) {
				return false, errDisconnected
			}
			return true, nil
		}
		w.start()
		w.fill(18, 2*time.Minute)
		w.expect(18, 18)
		w.expectOrder()
	})
}

func TestRecovery_FollowsAPositionThatGoesBackDuringItsCheck(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		stop := w.start()
		w.fill(3, 6*time.Second)
		older := w.backUp()
		w.loseCommits()
		stop()
		commits := 0
		w.db.commit = func(tx *memoryTx) (bool, error) {
			commits++
			if commits == 2 { // the new process has just read its position
				tx.records = older
			}
			return true, nil
		}
		w.start()
		w.fill(18, time.Second) // before the first regular checkpoint
		w.expect(18, 3)
		w.expectOrder()
		if n := strings.Count(w.world.log.String(), "read again"); n != 1 {
			w.Errorf("the log was read again %d times:\n%s", n, &w.world.log)
		}
	})
}

func TestRecovery_ForgetsThePositionOfALogThatLostItsTail(t *testing.T) {
	inLogWorld(t, func(w *logWorld) {
		w.start()
		w.loseCommits()
		w.log.locked(func() { w.log.end, w.log.delivered, w.log.acked = 3, 3, map[int64]bool{0: true, 1: true, 2: true} })
		time.Sleep(time.Minute)
		w.fill(18, time.Minute)
		w.expect(18, 18)
		w.expectOrder()
		if strings.Contains(w.world.log.String(), "read again") {
			w.Errorf("the former position was still the witness:\n%s", &w.world.log)
		}
	})
}
