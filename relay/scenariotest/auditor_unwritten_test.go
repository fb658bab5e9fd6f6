package scenariotest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// The entry expires while the relay tries again and again to record the end of its repetition.
func TestAuditor_ARepetitionThatCannotBeConcludedDelaysNoOtherTopic(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fails atomic.Bool
		w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Recall" {
				fails.Store(true)
			}
			if method == "Update" && fails.Load() {
				return errors.New("lock timeout")
			}
			return nil
		}})
		w.run()
		w.write("orders", 1, time.Second)
		w.server.restart(0)
		time.Sleep(time.Minute)
		w.write("mails", 20, time.Second)
		if pending := w.db.Pending(); len(pending) > 0 {
			t.Errorf("%d events still wait, although writes of the checkpoint have failed for a minute", len(pending))
		}
	})
}

// The first relay has saved its receipts and has nothing new to save, but the history still lacks its events.
func TestAuditor_ARepetitionWaitsForTheOutcomesOfAnotherRelay(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*relay.Config){
		"ordered":   func(*relay.Config) {},
		"competing": func(c *relay.Config) { c.Databases[0].Claim, c.Active = relay.ClaimCompeting, 0 },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				commits := make(chan struct{})
				w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
					if method == "Settle" || method == "Commit" {
						<-commits
					}
					return nil
				}})
				run := func() {
					w.start(w.relay(func(c *relay.Config) {
						c.Databases[0].Store, c.Brokers["default"] = w.db.Connect(), &logClient{logServer: &w.server}
						change(c)
					}))
				}
				run()
				time.Sleep(33 * time.Second) // the next round is due in two seconds
				w.db.Insert(relay.Row{Key: relay.Key{Topic: "mails", Key: "a"}})
				time.Sleep(3 * time.Second)
				w.server.restart(0)
				run()
				time.Sleep(7 * time.Second)
				close(commits)
				time.Sleep(2 * time.Minute)
				if w.server.count() == 0 {
					t.Errorf("the server lacks the event, with %d pending and the gaps %+v", len(w.db.Pending()), w.gaps())
				}
			})
		})
	}
}

// A claim that the database has no space to commit has ended, but its deliveries are written later.
func TestAuditor_ARepetitionWaitsForTheUnwrittenDeliveriesOfAClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var full atomic.Bool
		w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, done bool) error {
			if (method == "Commit" || method == "Settle") && !done && full.Load() {
				return lockstore.ErrNoSpace
			}
			return nil
		}})
		w.start(w.relay(func(c *relay.Config) {
			c.Databases[0].Store, c.Databases[0].Claim, c.Active = w.db.Connect(), relay.ClaimCompeting, 0
			c.Brokers["default"] = &logClient{logServer: &w.server}
		}))
		full.Store(true)
		w.write("mails", 1, 2*time.Second)
		w.server.restart(0)
		time.Sleep(10 * time.Second)
		full.Store(false)
		time.Sleep(2 * time.Minute)
		w.want("mails", 0)
	})
}

// A delivery that waits for a locked row is missing in the history for as long as the lock lasts.
func TestAuditor_ARepetitionCoversTheLockedRowsOfAnotherRelay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		var locks lockstore.Locks
		run := func() {
			w.start(w.relay(func(c *relay.Config) {
				c.Databases[0].Store, c.Brokers["default"] = locks.On(w.db.Connect()), &logClient{logServer: &w.server}
			}))
		}
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "mails", Key: "a"}})
		locks.Lock(time.Minute, w.db.Pending()[0])
		run()
		time.Sleep(21 * time.Second) // the next round is due in four seconds
		w.server.restart(0)
		run()
		time.Sleep(2 * time.Minute)
		if w.server.count() == 0 {
			t.Errorf("the server lacks the event, with %d pending and the gaps %+v", len(w.db.Pending()), w.gaps())
		}
	})
}
