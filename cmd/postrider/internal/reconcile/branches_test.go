package reconcile

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/relay"
)

func (f *fixture) record(prefix, topic string, branches ...string) {
	c := onetopic.Record(topic, branches)
	f.exec("REPLACE INTO "+prefix+"_control (kind, name, by, reason) VALUES (?, ?, ?, ?)", c.Kind, c.Name, c.By, c.Reason)
}

// drop marks the history's rows of a stored topic as dropped.
func (f *fixture) drop(prefix, topic string, events ...int) {
	for _, n := range events {
		f.exec("UPDATE "+prefix+"_delivered SET last_error = ? WHERE topic = ? AND event_id = ?", storeapi.DroppedNote, topic, id(n))
	}
}

func (f *fixture) expectRefusal(want string) {
	f.Helper()
	_, err := Check(f.Context(), f.producer, f.consumer, f.Options)
	if !errors.As(err, new(operate.Refusal)) || !strings.Contains(err.Error()+relay.HintOf(err), want) {
		f.Fatalf("%v, want a refusal with %q", err, want)
	}
}

var toSearch, toStream = naming.CopyTopic("orders", "search"), naming.CopyTopic("orders", "stream")

func TestCheck_ComparesTheCopiesOfOneBranch(t *testing.T) {
	f := newFixture(t).established()
	f.record(ofProducer, "orders", "search", "stream")
	f.deliver(toSearch, time.Hour, 1, 2, 3)
	f.deliver(toStream, time.Hour, 1, 2, 3, 4)
	f.drop(ofProducer, toSearch, 3)
	f.write(ofProducer, toStream, time.Hour, 2)
	f.fail(ofProducer)
	f.write(ofProducer, "orders", time.Second, 5)
	f.apply(50*time.Minute, 1)

	f.expectRefusal("search, stream")
	f.Branch = "serach"
	f.expectRefusal("search, stream")
	f.Branch = "search"
	plan := f.expectRepair(f.expect(Counts{Applied: 1, InFlight: 1, Missing: 1}), 2)
	if plan.Sample[0].Branch != "search" {
		t.Errorf("the repair has %+v", plan.Sample)
	}
}

func TestCheck_NeedsNoBranchUnlessATopicHasSeveral(t *testing.T) {
	f := newFixture(t).established()
	f.record(ofProducer, "orders", "search")
	f.record(ofProducer, "bills", "a", "b")
	f.deliver("orders", 2*time.Hour, 1, 2)
	f.drop(ofProducer, "orders", 2)
	f.deliver(toSearch, time.Hour, 3)
	f.apply(50*time.Minute, 1, 3)
	f.Topics = []string{"orders"}
	f.expect(Counts{Applied: 2})
	f.deliver(toStream, time.Hour, 3) // of a branch that is gone
	f.expectRefusal("search, stream")
}

func TestCheck_WaitsForEveryBranchOfTheConsumer(t *testing.T) {
	f := newFixture(t).ofKind(handler)
	a, b := naming.CopyTopic("received", "a"), naming.CopyTopic("received", "b")
	f.deliver("orders", time.Hour, 1, 2, 3, 4, 5)
	for n := 1; n <= 5; n++ {
		f.entry("consume:billing", id(n), time.Hour)
	}
	f.write(ofConsumer, a, time.Hour, 1, 2, 3, 4, 5)
	f.write(ofConsumer, b, time.Hour, 1, 4)
	f.settle(ofConsumer, time.Hour)
	f.drop(ofConsumer, a, 4, 5)
	f.write(ofConsumer, b, time.Hour, 3)
	f.fail(ofConsumer)
	f.write(ofConsumer, b, time.Hour, 2)
	f.expect(Counts{Applied: 2, InFlight: 1, Dead: 2})
}

func TestWatch_ForgetsWhatIsFilteredOrDroppedAndNothingElse(t *testing.T) {
	f := &watched{fixture: newFixture(t).simulated(), kind: library}
	f.record(ofProducer, "orders", "search", "stream")
	f.Branch = "search"
	f.w = f.watch()
	f.deliver(toSearch, 0, 1)
	f.apply(0, 1)
	f.expectProven()

	written := f.now
	f.write(ofProducer, "orders", 0, 2, 3)
	f.expectAfter(time.Hour, Standing{ProvenUntil: written})
	f.exec("DELETE FROM outbox") // the split gives event 2 to the other branch alone
	f.deliver(toStream, 0, 2, 3)
	f.write(ofProducer, toSearch, time.Hour, 3) // a copy keeps the time of its event
	f.expectAfter(time.Hour, Standing{ProvenUntil: written})
	f.settle(ofProducer, 0)
	f.drop(ofProducer, toSearch, 3)
	f.expectProven()

	written = f.now
	f.deliver(toSearch, 0, 4)
	f.expectAfter(time.Second, Standing{ProvenUntil: written.Add(time.Second - f.Grace)})
	f.write(ofProducer, toStream, 0, 4)
	f.fail(ofProducer)
	f.act(f.producer.Outbox, operate.Discard, operate.Filter{}, 4)
	f.expectAfter(time.Hour, Standing{Missing: 1, ProvenUntil: written})
}
