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
	"github.com/postrider/postrider/internal/contract/stored/checkpoint"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func (w *logWorld) record() (record checkpoint.Record) {
	testutil.Must(w.t, w.db.Connect().Archive().Update(w.t.Context(), "default", func(text string, _ time.Time) string {
		record = checkpoint.Decode(text)
		return text
	}))
	return record
}

// If the relay died, its successor would look for events without a receipt only from that time on.
func TestAuditor_ALongRepetitionClaimsNoReceiptsOfOtherTopics(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		read := make(chan struct{})
		defer close(read)
		w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Recall" {
				<-read
			}
			return nil
		}})
		w.run()
		w.write("orders", 1, time.Second)
		w.server.restart(0)
		time.Sleep(20 * time.Second)
		written := time.Now()
		w.write("mails", 1, 20*time.Second)
		w.want("mails", 0)

		if s := w.record().Senders; len(s) != 1 || !s[0].Repeating || s[0].Since.After(written) {
			t.Errorf("senders %+v, want one that repeats and has saved no receipt after %v", s, written)
		}
	})
}

// lateAnswers stores a batch at once, and answers after a time that depends on the topic.
type lateAnswers struct {
	*logClient
	delays map[string]time.Duration
}

func (l lateAnswers) Publish(ctx context.Context, events []relay.Event) []error {
	var receipts []brokerapi.Receipt
	call := brokerapi.CallOf(ctx)
	take := call.TakeReceipt
	call.TakeReceipt = func(r brokerapi.Receipt) { receipts = append(receipts, r) }
	errs := l.logClient.Publish(brokerapi.WithCall(ctx, call), events)
	time.Sleep(l.delays[events[0].Topic])
	for _, r := range receipts {
		take(r)
	}
	return errs
}

// restartDuringBatches lets an idle relay find a loss while some batches wait for their answers.
func (w *logWorld) restartDuringBatches(delays map[string]time.Duration) {
	w.runWith(lateAnswers{&logClient{logServer: &w.server}, delays})
	w.write("orders", 1, 33*time.Second) // the next round is due in two seconds
	for topic := range delays {
		w.db.Insert(relay.Row{Key: relay.Key{Topic: topic, Key: "a"}})
	}
	time.Sleep(time.Second)
	w.server.restart(0)
}

func TestAuditor_AnIdleRelayGoesOnRecordWhileItWaitsForItsBatches(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		w.restartDuringBatches(map[string]time.Duration{"mails": 3 * time.Second, "invoices": 8 * time.Second})
		time.Sleep(3 * time.Second)
		if r := w.record(); len(r.Senders) != 1 || !slices.ContainsFunc(r.Periods, func(p checkpoint.Period) bool { return p.Topic == "mails" }) {
			t.Errorf("got %+v, want a sender and the receipt of its batch", r)
		}
	})
}

func TestAuditor_ASaveThatHangsHoldsOtherTopicsOnlyBriefly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var hangs atomic.Bool
		w := newLogWorld(t, memory.Config{Hook: func(ctx context.Context, method string, _ bool) error {
			if method == "Update" && hangs.Load() {
				<-ctx.Done()
			}
			return ctx.Err()
		}})
		w.restartDuringBatches(map[string]time.Duration{"mails": 3 * time.Second, "invoices": 4 * time.Second})
		time.Sleep(1500 * time.Millisecond)
		hangs.Store(true)
		w.write("payments", 1, 5*time.Second)
		w.want("payments", 0)
		hangs.Store(false)
	})
}

// A claim writes the relay's entry as a sender, but none of its receipts.
func TestAuditor_AClaimAfterAFailedSaveClaimsNoReceipts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var failsOnce, hangs atomic.Bool
		w := newLogWorld(t, memory.Config{Hook: func(ctx context.Context, method string, _ bool) error {
			if method == "Update" && failsOnce.Swap(false) {
				return errors.New("deadlock")
			}
			if method == "Recall" && hangs.Load() {
				<-ctx.Done()
				return ctx.Err()
			}
			return nil
		}})
		w.run()
		w.write("orders", 1, time.Second)
		w.server.with(func() { w.server.down = "orders" }) // each round claims the repetition again
		w.server.restart(0)
		w.write("mails", 15, 2*time.Second)
		written := time.Now()
		w.write("invoices", 1, time.Second) // the relay is on record, so this waits for the next round
		failsOnce.Store(true)
		hangs.Store(true)
		time.Sleep(10 * time.Second)

		if s := w.record().Senders; len(s) != 1 || !s[0].Repeating || s[0].Since.After(written) {
			t.Errorf("senders %+v, want one that repeats and has saved no receipt after %v", s, written)
		}
	})
}
