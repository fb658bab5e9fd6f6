package scenariotest

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// The relay remembers what an unfinished repetition has sent. A second restart makes that worthless.
func TestAuditor_ARestartAfterAPartialRepetitionRepeatsEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		w.run()
		w.write("orders", 2, time.Second)
		w.write("mails", 2, time.Second)
		w.server.with(func() { w.server.down = "mails" })
		w.server.restart(0)
		time.Sleep(time.Minute)
		w.want("orders", 0)

		w.server.restart(0)
		w.server.with(func() { w.server.down = "" })
		time.Sleep(5 * time.Minute)
		w.want("orders", 0)
		w.want("mails", 0)
		if gaps := w.gaps(); len(gaps) > 0 {
			t.Errorf("gaps %+v", gaps)
		}
	})
}

func TestAuditor_AHistoryThatCannotBeReadIsReadAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var readable atomic.Bool
		w := newLogWorld(t, memory.Config{Hook: func(_ context.Context, method string, _ bool) error {
			if method == "Recall" && !readable.Load() {
				return errors.New("statement timeout")
			}
			return nil
		}})
		w.run()
		w.write("orders", 2, time.Second)
		w.server.restart(0)
		time.Sleep(time.Minute)
		if gaps := w.gaps(); len(gaps) != 1 || !gaps[0].Retried {
			t.Errorf("while the history cannot be read: gaps %+v, want one that is retried", gaps)
		}

		readable.Store(true)
		time.Sleep(5 * time.Minute)
		w.want("orders", 0)
		if gaps := w.gaps(); len(gaps) > 0 {
			t.Errorf("afterwards: gaps %+v", gaps)
		}
	})
}

// oneStream sends all topics to one destination, so that they share batches.
type oneStream struct{ *logClient }

func (oneStream) Destination(relay.Event) string { return "all" }

func TestAuditor_RepeatsEveryTopicOfABatch(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		w.runWith(oneStream{&logClient{logServer: &w.server}})
		w.write("earlier", 100, 0) // so that the batches are long
		time.Sleep(time.Minute)
		tx := w.db.Begin()
		for _, topic := range []string{"orders", "mails"} {
			for _, key := range keys(10) {
				tx.Insert(relay.Row{Key: relay.Key{Topic: topic, Key: key}, Payload: []byte("0")})
			}
			w.written[topic]++
		}
		testutil.Must(t, tx.Commit())
		time.Sleep(time.Minute)
		w.server.restart(1000)
		time.Sleep(time.Minute)
		w.want("orders", 0)
		w.want("mails", 0)
	})
}

// hookedAudit lets a test stand between the relay and the server's audit.
type hookedAudit struct {
	*logClient
	hook func(context.Context, []brokerapi.Receipt) []brokerapi.Verdict
}

func (h hookedAudit) Audit(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
	return h.hook(ctx, receipts)
}

// That the newest entry has survived one restart says nothing about what the next has taken.
func TestAuditor_DiscardsAnAuditThatSpansARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		client, auditsUntilRestart := &logClient{logServer: &w.server}, atomic.Int32{}
		broker := hookedAudit{client, func(ctx context.Context, receipts []brokerapi.Receipt) []brokerapi.Verdict {
			if auditsUntilRestart.Add(-1) != 0 {
				return client.Audit(ctx, receipts)
			}
			newest := client.Audit(ctx, receipts[:1])
			w.server.restart(0)
			<-ctx.Done()
			return append(newest, client.Audit(ctx, receipts[1:])...)
		}}
		w.runWith(broker)
		w.write("orders", 3, 21*time.Second)

		w.server.restart(w.server.count())
		auditsUntilRestart.Store(2) // the first only samples
		time.Sleep(5 * time.Minute)
		if gaps := w.gaps(); len(gaps) > 0 {
			t.Errorf("gaps %+v", gaps)
		}
		w.want("orders", 0)
	})
}

// The history lacks the events of a claim until it commits.
func TestAuditor_ARepetitionWaitsForAnOpenClaim(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newLogWorld(t, memory.Config{})
		w.start(w.relay(func(c *relay.Config) {
			c.Databases[0].Store, c.Databases[0].Claim, c.Active = w.db.Connect(), relay.ClaimCompeting, 0
			c.Brokers["default"] = lateAnswers{&logClient{logServer: &w.server}, map[string]time.Duration{"invoices": 4 * time.Second}}
		}))
		w.write("orders", 1, 33*time.Second) // the next round is due in two seconds
		kept := w.server.count()
		w.write("mails", 1, 0)
		w.db.Insert(relay.Row{Key: relay.Key{Topic: "invoices", Key: "a"}})
		time.Sleep(1500 * time.Millisecond)
		w.server.restart(kept)
		time.Sleep(2 * time.Minute)
		w.want("mails", 0)
	})
}
