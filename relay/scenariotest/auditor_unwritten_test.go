package scenariotest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/lockstore"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// A failed write changes only the copy of the record in memory, and the next that succeeds replaces that copy.
func TestAuditor_KeepsTheOrderWhicheverWritesFailAfterARestart(t *testing.T) {
	t.Parallel()
	unreliableWrites := 3
	if tier.InFull() {
		unreliableWrites = 5
	}
	for _, c := range []struct {
		name          string
		age, auditing time.Duration
	}{
		{"saved receipts", 21 * time.Second, 0},
		{"saved receipts and slow audits", 21 * time.Second, 400 * time.Millisecond},
		{"unsaved receipts", time.Second, 0},
		{"unsaved receipts and slow audits", time.Second, 400 * time.Millisecond},
	} {
		for failures := range 1 << unreliableWrites { // one bit for each write
			t.Run(fmt.Sprintf("%s/%05b", c.name, failures), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					var restarted atomic.Bool
					var writes atomic.Int32
					w := newLogWorld(t, beforeSaves(func(context.Context) error {
						if restarted.Load() && failures>>(writes.Add(1)-1)&1 == 1 {
							return errors.New("deadlock")
						}
						return nil
					}))
					client := &logClient{logServer: &w.server}
					w.runWith(hookedAudit{client, func(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
						time.Sleep(c.auditing)
						return client.Audit(ctx, receipts)
					}})
					w.write("mails", 1, 2*time.Second) // puts the relay on record
					kept := w.server.count()
					w.write("orders", 1, c.age)
					w.server.restart(kept)
					restarted.Store(true)
					time.Sleep(5 * time.Second) // a round finds the restart, so no batch has put the topic in doubt
					w.write("orders", 1, 40*time.Second)
					w.want("orders", 0)
				})
			})
		}
	}
}

// The write that takes the relay off the record reads it without the verdicts.
func TestAuditor_ADrainWhoseVerdictsAreNotWrittenDoesNotHideTheLoss(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var failsOnce atomic.Bool
		w := newLogWorld(t, beforeSaves(func(context.Context) error {
			if failsOnce.Swap(false) {
				return errors.New("deadlock")
			}
			return nil
		}))
		client, audits := &logClient{logServer: &w.server}, 0
		restart := sync.OnceFunc(func() { w.server.restart(0) })
		broker := hookedAudit{client, func(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
			if len(receipts) > 0 && len(w.db.Pending()) == 0 {
				restart()
				audits++
				failsOnce.Store(audits == 3) // one spans the restart, one samples, and one asks for all periods
			}
			return client.Audit(ctx, receipts)
		}}
		w.write("orders", 1, 0)
		r := w.relay(func(c *relay.Config) { c.Databases[0].Store, c.Brokers["default"] = w.db.Connect(), broker })
		if _, err := r.Drain(t.Context()); err == nil {
			w.want("orders", 0)
		}
	})
}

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
				time.Sleep(22 * time.Second) // longer than an entry lasts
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

// An idle relay writes only now and then, so its last failure says nothing about the next write.
func TestAuditor_FailuresBeforeABatchDoNotEndItsWaitForTheRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var fails atomic.Bool
		fails.Store(true)
		w := newLogWorld(t, beforeSaves(func(context.Context) error {
			if fails.Load() {
				return errors.New("deadlock")
			}
			return nil
		}))
		w.run()
		time.Sleep(31 * time.Second) // the next round is due in four seconds
		fails.Store(false)
		w.write("orders", 1, time.Second)
		if record := w.record(); len(record.Senders) == 0 {
			t.Errorf("%d events are recorded as delivered, and no sender", len(w.db.Delivered()))
		}
	})
}

// deliversWithoutSpace is one relay's store. It renews the lease, but has no space for a delivery.
type deliversWithoutSpace struct{ *memory.Store }

func (s deliversWithoutSpace) Compete(ctx context.Context, q storeapi.ClaimQuery, publish func(context.Context, []storeapi.Row) storeapi.Settlement) (storeapi.Claimed, error) {
	claimed, _ := s.Store.Compete(ctx, q, func(ctx context.Context, rows []storeapi.Row) storeapi.Settlement {
		publish(ctx, rows)
		return storeapi.Settlement{}
	})
	return claimed, lockstore.ErrNoSpace
}

func (deliversWithoutSpace) Settle(context.Context, storeapi.Settlement) (storeapi.Settled, error) {
	return storeapi.Settled{}, lockstore.ErrNoSpace
}

// A relay that stands by does not try to write its deliveries, so they must keep no repetition waiting.
func TestAuditor_ARepetitionDoesNotWaitForACompetitorThatStandsBy(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		var cfg relay.Config
		compete := func(store relay.Store) *relay.Relay {
			r := w.relay(func(c *relay.Config) {
				c.Databases[0].Store, c.Databases[0].Claim, c.Active = store, relay.ClaimCompeting, 0
				c.Brokers["default"] = &logClient{logServer: &w.server}
				c.Targets = map[string]relay.Target{"default": {Kind: "redis"}}
				cfg = *c
			})
			w.start(r)
			return r
		}
		first := compete(deliversWithoutSpace{w.db.Connect()})
		conflicting := cfg
		conflicting.Targets = map[string]relay.Target{"default": {Kind: "nats"}}
		w.write("mails", 1, 2*time.Second)
		compete(w.db.Connect())
		time.Sleep(time.Minute)
		_, err := first.Reload(func() (relay.Config, error) { return conflicting, nil })
		testutil.Must(t, err)
		time.Sleep(time.Minute)
		w.server.restart(0)
		time.Sleep(5 * time.Minute)
		w.want("mails", 0)
	})
}
