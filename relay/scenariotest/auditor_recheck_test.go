package scenariotest

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// auditCluster takes a missing entry for forgotten, as JetStream does in a cluster, where no epoch shows a node's restart.
func (c *logClient) auditCluster(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
	verdicts := c.Audit(ctx, receipts)
	for i := range verdicts {
		if verdicts[i].Fate == brokerapi.Vanished {
			verdicts[i].Fate = brokerapi.Forgotten
		}
	}
	return verdicts
}

// wantOrderAfterANodeRestarts loses the first of two mails, and lets the second fail for a moment.
func (w *logWorld) wantOrderAfterANodeRestarts() {
	mail := func(body string) {
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "mails", Key: "a"}, Payload: []byte(body)})
		time.Sleep(200 * time.Millisecond)
	}
	kept := w.server.count()
	mail("first")
	w.server.with(func() { w.server.entries, w.server.down = w.server.entries[:kept], "mails" })
	mail("second")
	w.server.with(func() { w.server.down = "" })
	time.Sleep(time.Minute)

	w.server.with(func() {
		if got := w.server.entries[kept:]; len(got) != 2 || got[0].payload != "first" || got[1].payload != "second" {
			w.t.Errorf("got %+v, want both mails in order", got)
		}
	})
}

func TestAuditor_AFailedBatchAuditsTheReceiptsThatWereSavedDuringAnAudit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		client, slow := &logClient{logServer: &w.server}, make(chan struct{})
		w.runWith(hookedAudit{client, func(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
			select {
			case slow <- struct{}{}:
				<-ctx.Done()
			default:
			}
			return client.auditCluster(ctx, receipts)
		}})
		w.write("orders", 1, 31*time.Second)
		<-slow
		w.wantOrderAfterANodeRestarts()
	})
}

func TestAuditor_AFailedBatchAuditsTheReceiptsThatAreBeingSaved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var slowOnce atomic.Bool
		w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Update" && slowOnce.Swap(false) {
				time.Sleep(2 * time.Second)
			}
			return nil
		}})
		client := &logClient{logServer: &w.server}
		w.runWith(hookedAudit{client, client.auditCluster})
		w.write("orders", 1, 4900*time.Millisecond) // the next save falls between the mails
		slowOnce.Store(true)
		w.wantOrderAfterANodeRestarts()
	})
}

// The second relay reads the first one's verdict in its save, but holds the topic only after its own audit.
func TestAuditor_ABatchAuditsAForgottenReceiptUntilItsTopicIsHeld(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		var loading atomic.Bool
		run := func() {
			client := &logClient{logServer: &w.server}
			w.runWith(hookedAudit{client, func(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
				if loading.Load() {
					return slices.Repeat([]brokerapi.Verdict{{Fate: brokerapi.Offline}}, len(receipts))
				}
				time.Sleep(time.Duration(len(receipts)) * 50 * time.Millisecond)
				return client.Audit(ctx, receipts)
			}})
		}
		began := time.Now()
		at := func(d time.Duration) { time.Sleep(time.Until(began.Add(d))) }
		run() // its rounds are at 5 s, 10 s and so on
		at(2 * time.Second)
		run()
		at(43 * time.Second)
		w.write("orders", 4, 5*time.Second)
		kept := w.server.count()
		w.write("orders", 1, time.Second)
		loading.Store(true)
		w.server.restart(kept)
		at(68 * time.Second)
		loading.Store(false)
		at(72*time.Second + 10*time.Millisecond)
		w.write("orders", 1, time.Minute)
		w.want("orders", 0)
	})
}

// The next write reads the record without the verdicts, which must neither end the hold nor begin a repetition.
func TestAuditor_AuditsAgainIfItsVerdictsAreNotWritten(t *testing.T) {
	t.Parallel()
	for failing := range int32(8) {
		synctest.Test(t, func(t *testing.T) {
			t.Logf("write %d fails", failing+1)
			var untilFailure, audits atomic.Int32
			w := newLogWorld(t, beforeSaves(func(context.Context) error {
				if untilFailure.Add(-1) == 0 {
					return errors.New("deadlock")
				}
				return nil
			}))
			client := &logClient{logServer: &w.server}
			w.runWith(hookedAudit{client, func(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
				verdicts := client.Audit(ctx, receipts)
				if audits.Add(-1) >= 0 {
					clear(verdicts[1:]) // a slow server answers only for the newest period
				}
				return verdicts
			}})
			w.write("orders", 3, 21*time.Second)
			w.server.restart(0)
			audits.Store(3)
			untilFailure.Store(failing + 1)
			w.write("orders", 1, time.Minute)
			w.want("orders", 0)
		})
	}
}
