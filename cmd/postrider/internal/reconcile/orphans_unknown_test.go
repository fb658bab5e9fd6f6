package reconcile

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// handleAt has the consumer receive and apply events at the moment of their writing.
func (f *fixture) handleAt(age time.Duration, events ...int) {
	for _, n := range events {
		f.entry("consume:billing", id(n), age)
		f.arrive(shop, "orders", age, n)
		f.applyAll()
		f.exec("UPDATE "+ofConsumer+"_delivered SET delivered_at = ? WHERE event_id = ?", f.ago(age), id(n))
	}
}

// expireAtConsumer does what the retention of "postrider consume" does.
func (f *fixture) expireAtConsumer(retention time.Duration) {
	f.exec("DELETE FROM "+ofConsumer+"_delivered WHERE delivered_at < ?", f.ago(retention))
}

// pruneArrivals does what the inbox_retention of "postrider consume" does.
func (f *fixture) pruneArrivals(keep time.Duration) {
	box, err := inbox.New(outbox.SQLite, inbox.Config{})
	testutil.Must(f, err)
	_, err = box.Prune(f.Context(), f.db, "consume:billing", inbox.Retention{Keep: keep, Redelivery: keep / 2, Replay: keep / 2})
	testutil.Must(f, err)
}

func (f *fixture) expectUnknown(unknown int64, orphans ...int) {
	f.Helper()
	if found := f.expectOrphans(false, orphans...); found.Unknown != unknown || found.InboxPruned {
		f.Fatalf("got %+v, want exactly %d unknown events", found, unknown)
	}
}

func (f *fixture) expectInboxPruned(unknown int64, orphans ...int) {
	f.Helper()
	if found := f.expectOrphans(false, orphans...); found.Unknown != unknown || !found.InboxPruned {
		f.Fatalf("got %+v, want a pruned inbox and %d unknown events", found, unknown)
	}
}

// restoredAfterDays returns a fixture whose producer has a backup that is three days old.
func restoredAfterDays(t *testing.T) *fixture {
	f := restored(t)
	f.Since, f.producer.Retention = f.now.Add(-3*day), 7*day
	f.deliver("orders", 5*day, 1)
	return f
}

func TestOrphans_APrunedInboxCannotCountTheUnknown(t *testing.T) {
	f := restoredAfterDays(t)
	f.handleAt(5*day, 1)
	f.handleAt(60*time.Hour, 2)
	f.handleAt(2*time.Hour, 3)
	f.expireAtConsumer(day)
	f.pruneArrivals(2 * day)
	f.expectInboxPruned(0, 3)
	f.expireAtConsumer(0)
	f.expectInboxPruned(1)
	f.pruneArrivals(time.Hour) // the inbox is now empty
	f.expectInboxPruned(0)
}

func TestOrphans_APrunedInboxThatReachesTheBackupIsEnough(t *testing.T) {
	f := restoredAfterDays(t)
	f.deliver("orders", 80*time.Hour, 2)
	f.handleAt(5*day, 1)
	f.handleAt(80*time.Hour, 2)
	f.handleAt(2*time.Hour, 3)
	f.expireAtConsumer(day)
	f.pruneArrivals(4 * day)
	f.expectUnknown(0, 3)
}

func TestOrphans_AWholeHistoryNeedsNoInbox(t *testing.T) {
	f := restoredAfterDays(t)
	f.handleAt(5*day, 1)
	f.handleAt(60*time.Hour, 2)
	f.pruneArrivals(2 * day)
	f.expectUnknown(0, 2)
}

func TestOrphans_AYoungConsumerHasLostNoArrival(t *testing.T) {
	f := restoredAfterDays(t)
	f.pruneArrivals(12 * time.Hour) // "postrider consume" prunes when it starts
	f.deliver("orders", 3*time.Hour, 2)
	f.handleAt(3*time.Hour, 2)
	f.handleAt(time.Hour, 3)
	f.pruneArrivals(12 * time.Hour)
	f.expectUnknown(0, 3)
	f.expireAtConsumer(2 * time.Hour) // its first row is gone
	f.expectUnknown(0, 3)
}

func TestOrphans_NoticesAPruneOfTheInboxDuringTheSearch(t *testing.T) {
	f := restoredAfterDays(t)
	f.handleAt(5*day, 1)
	f.handleAt(60*time.Hour, 2)
	f.expireAtConsumer(day)
	f.before("the consumer's arrivals", func() { f.pruneArrivals(2 * day) })
	f.expectInboxPruned(0)
}

func TestOrphans_WhatHasExpiredAtTheConsumerIsUnknown(t *testing.T) {
	f := restored(t)
	f.deliver("orders", 2*time.Hour, 1)
	f.handleAt(2*time.Hour, 1)
	f.handleAt(50*time.Minute, 2)
	f.handleAt(20*time.Minute, 3)
	f.expectUnknown(0, 2, 3)
	f.expireAtConsumer(55 * time.Minute)
	f.expectUnknown(0, 2, 3)
	f.expireAtConsumer(30 * time.Minute)
	f.expectUnknown(1, 3)
	f.expireAtConsumer(0)
	f.expectUnknown(2)
}

func TestOrphans_WhatWasPrunedAtTheConsumerIsUnknown(t *testing.T) {
	f := restored(t)
	f.deliver("orders", 2*time.Hour, 1)
	f.handleAt(2*time.Hour, 1)
	f.handleAt(50*time.Minute, 2)
	f.exec("UPDATE "+ofConsumer+"_delivered SET type = 'noisy' WHERE event_id = ?", id(2))
	f.act(f.consumer.Queue, operate.Prune, operate.Filter{Type: "noisy", Until: f.now})
	f.expectUnknown(1)
}

func TestOrphans_WhatIsAccountedForIsNotUnknown(t *testing.T) {
	f := restored(t)
	f.expectUnknown(0) // nothing has arrived yet

	f.deliver("orders", 40*time.Minute, 1)
	f.handleAt(40*time.Minute, 1)
	f.entry("consume:billing", "postrider/stock 17", 40*time.Minute)
	f.expireAtConsumer(0)
	f.arrive(shop, "orders", 30*time.Minute, 2)
	f.fail(ofConsumer)
	f.act(f.consumer.Queue, operate.Discard, operate.Filter{}, 2)
	f.handleAt(20*time.Minute, 3)
	f.act(f.consumer.Queue, operate.Prune, operate.Filter{Key: "k3", Until: f.now})
	f.arrive(shop, "refunds", 10*time.Minute, 4)
	f.arrive(shop, "orders", 10*time.Minute, 5)
	f.expectUnknown(0, 5)
}

// The invariant: whatever the consumer's retention, each lost event is either listed or unknown.
func TestOrphans_RandomRetention(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			f := restored(t)
			random := rand.New(rand.NewPCG(seed, 8))
			retention := time.Duration(random.IntN(90)) * time.Minute
			var listed []int
			var expired int64
			for n := 1; n <= 30; n++ {
				age := time.Duration(30-n)*3*time.Minute + time.Minute
				f.handleAt(age, n)
				switch {
				case age > time.Hour || random.IntN(3) == 0:
					f.deliver("orders", age, n)
				case age > retention:
					expired++
				default:
					listed = append(listed, n)
				}
			}
			f.expireAtConsumer(retention)
			f.expectUnknown(expired, listed...)
		})
	}
}
