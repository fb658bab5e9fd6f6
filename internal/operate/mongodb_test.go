package operate_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

// onMongoDB runs what the suite checks only with SQL, and what only MongoDB has.
func onMongoDB(t *testing.T, test func(*world)) {
	tier.Full(t)
	on(t, "mongodb", test)
}

func TestMongoDB_ACancelRacingWithSettlesLosesNothing(t *testing.T) {
	onMongoDB(t, func(w *world) {
		w.write("orders", strings.Repeat("a1 ", 40))
		rows, id := w.fetch(), w.start(operate.Cancel, all)
		done := make(chan operate.Operation)
		go func() {
			op, err := w.Run(w.t.Context(), id, ann, operate.Pace{})
			if err != nil {
				w.t.Error(err)
			}
			done <- op
		}()
		missed := 0
		for _, r := range rows {
			missed += w.settle(storeapi.Settlement{Delivered: []storeapi.Ref{r.Ref}}).Missed
		}
		op := <-done
		w.equal("dead letters, and settles that missed", fmt.Sprint(len(w.list(operate.Dead, all)), missed), fmt.Sprint(op.Done, op.Done))
		w.equal("pending", w.list(operate.Pending, all), "[]")
		if delivered := len(w.list(operate.Delivered, all)); int64(delivered) < op.Missed {
			w.t.Errorf("%d events in the history, and %s", delivered, op.Account())
		}
	})
}

func TestMongoDB_ReplayKeepsTheOrderOverManyBatches(t *testing.T) {
	onMongoDB(t, func(w *world) {
		var names []string
		for i := range 1050 {
			names = append(names, fmt.Sprint("a", i))
		}
		w.write("orders", strings.Join(names, " "))
		w.deliver()
		w.equal("replay", w.runAtHighRate(w.start(operate.Replay, all)), "total=1050 done=1050 missed=0 left=0")
		w.equal("sent", payloads(w.deliver()), fmt.Sprint(names))
		w.equal("prune", w.runAtHighRate(w.start(operate.Prune, operate.Filter{Until: w.later()})), "total=1050 done=1050 missed=0 left=0")
	})
}

func TestMongoDB_TheHealthViewCountsEachState(t *testing.T) {
	onMongoDB(t, func(w *world) {
		w.write("bills", "d1")
		w.bury()
		w.write("orders", "a1 b1")
		w.settle(storeapi.Settlement{Marks: []storeapi.Mark{{Ref: w.fetch()[0].Ref, Held: storeapi.HeldBlocked}}})
		w.insert(outbox.Event{Topic: "later", AvailableAt: time.Now().Add(time.Hour)}, outbox.Event{Topic: "orders", AvailableAt: time.Unix(0, 0)})
		var got []string
		for _, r := range ok(w.Backend.Monitor().Health(w.t.Context()))(w).Topics {
			got = append(got, fmt.Sprint(r.Topic, ":", r.PendingEvents, r.HeldEvents, r.ScheduledEvents, r.DeadEvents, r.OldestPendingSeconds > 0, r.OldestPendingSeconds < 600))
		}
		w.equal("topics", got, "[bills:0 0 0 1 false true later:0 0 1 0 false true orders:3 1 0 0 true true]")
	})
}

func TestMongoDB_ACancelReplacesTheDeadLetterOfARestoredEvent(t *testing.T) {
	onMongoDB(t, func(w *world) {
		w.write("orders", "a1")
		backup := mongotest.Documents(w.t, w.mongo, "outbox", "seq")
		w.bury()
		ok(w.mongo.Collection("outbox").InsertMany(w.t.Context(), backup))(w)
		w.do(operate.Cancel, all, 1)
		w.equal("dead, and cancelled", fmt.Sprint(w.list(operate.Dead, all), w.list(operate.Dead, operate.Filter{Cause: operate.CancelledClass})), "[a1] [a1]")
	})
}

func TestMongoDB_AListLeavesHugeValuesOut(t *testing.T) {
	onMongoDB(t, func(w *world) {
		w.write("orders", "a1")
		huge := strings.Repeat("x", 1<<20)
		change := bson.M{"$set": bson.M{"topic": huge, "key": huge, "type": huge}}
		ok(w.mongo.Collection("outbox").UpdateOne(w.t.Context(), bson.M{}, change, options.UpdateOne().SetBypassDocumentValidation(true)))(w)
		e := ok(w.Plan(w.t.Context(), operate.Cancel, all))(w).Sample[0]
		w.equal("bytes of topic, key and type", len(e.Topic+e.Key+e.Type), "0")
		w.do(operate.Cancel, all, 1)
	})
}

// The first document has a wrong lane, and the second a payload that no relay can send.
func TestMongoDB_ARetryOfDeadLettersCorrectsALaneAndLeavesWhatIsMalformed(t *testing.T) {
	onMongoDB(t, func(w *world) {
		w.write("orders", "a1 b1")
		for key, change := range map[string]bson.M{"a": {"lane": 0}, "b": {"payload": bson.M{"n": 1}}} {
			ok(w.mongo.Collection("outbox").UpdateOne(w.t.Context(), bson.M{"key": key}, bson.M{"$set": change}, options.UpdateOne().SetBypassDocumentValidation(true)))(w)
		}
		w.do(operate.Cancel, all, 2)
		w.equal("retry", w.run(w.start(operate.RetryDead, all)), "total=2 done=1 missed=1 left=0")
		rows := w.fetch()
		w.equal("pending and dead", fmt.Sprint(payloads(rows), rows[0].Flaw, w.list(operate.Dead, all)), "[a1][b1]")
	})
}
