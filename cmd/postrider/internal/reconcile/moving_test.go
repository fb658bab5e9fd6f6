package reconcile

import (
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate"
)

var (
	toOld, toNew         = naming.CopyTopic("orders", "old"), naming.CopyTopic("orders", "new")
	oldBranch, newBranch = selfreport.Exit{Name: "old"}, selfreport.Exit{Name: "new"}
	formerlyNew          = selfreport.Exit{Formerly: []string{"new"}}
)

// route changes the configured route of the topic "orders", and its record.
func (f *fixture) route(exits ...selfreport.Exit) {
	f.producer.Configure("", []selfreport.RouteNames{{Topic: "orders", Exits: exits}})
	f.exec("DELETE FROM outbox_control")
	var names []string
	for _, x := range exits {
		names = append(names, x.Name)
	}
	if names[0] != "" {
		f.record(ofProducer, "orders", names...)
	}
}

// deliverBoth delivers an event by both branches, and returns when it was written.
func (f *watched) deliverBoth(event int) time.Time {
	written := f.now
	f.deliver(toNew, 0, event)
	f.write(ofProducer, toOld, 0, event)
	f.now = f.now.Add(time.Second)
	f.settle(ofProducer, 0)
	return written
}

// expectLoss expects an event to be missing, also after a restart, until it is applied.
func (f *watched) expectLoss(event int, written time.Time) {
	f.Helper()
	for _, w := range []*Watch{f.watch(), f.w} {
		f.w = w
		f.expectAfter(10*time.Minute, Standing{Missing: 1, ProvenUntil: written})
	}
	f.apply(0, event)
	f.expectProven()
}

func (f *watched) expectStop(want string) {
	f.Helper()
	f.now = f.now.Add(time.Hour)
	before := f.w.proven()
	err := f.w.Round(f.Context(), f.producer, f.consumer, nil)
	if err == nil || !strings.Contains(err.Error(), want) || !f.w.proven().Equal(before) {
		f.Fatalf("%v, and the proof has moved from %v to %v", err, before, f.w.proven())
	}
}

func TestWatch_WithoutABranchFindsALossAtEachStepOfAMove(t *testing.T) {
	f := newWatched(t, library)
	f.route(newBranch, oldBranch)
	f.expectLoss(2, f.deliverBoth(2))

	f.route(newBranch, selfreport.Exit{Name: "old", Retired: true})
	for event, end := range map[int]func(){
		3: func() { f.fail(ofProducer) },
		4: func() { f.settle(ofProducer, 0); f.drop(ofProducer, toOld, 4) },
	} {
		written := f.now
		f.deliver(toNew, 0, event)
		f.write(ofProducer, toOld, 0, event)
		f.expectAfter(time.Hour, Standing{ProvenUntil: written})
		end()
		f.expectAfter(time.Second, Standing{ProvenUntil: written}) // the grace begins when its last copy has left
		f.expectLoss(event, written)
	}
	f.route(formerlyNew)
	f.expectLoss(5, f.lose(5))
	f.route(selfreport.Exit{})
	f.expectLoss(6, f.lose(6))
	f.expect(Counts{Applied: 6})

	f.route(newBranch, selfreport.Exit{Name: "paid", Selective: true})
	f.expectStop("new, paid")
}

func TestWatch_FollowsItsBranchUntilNoRouteHasTheName(t *testing.T) {
	f := &watched{fixture: newFixture(t).simulated().established(), kind: library}
	f.deliver("orders", time.Hour, 1) // before the branch, so the consumer never gets it
	f.route(newBranch, oldBranch)
	f.Branch = "new"
	f.w = f.watch()
	f.expectLoss(2, f.deliverBoth(2))

	f.route(selfreport.Exit{Name: "next", Formerly: []string{"new"}})
	f.deliver(naming.CopyTopic("orders", "next"), 0, 3)
	f.expectLoss(3, f.now)

	f.exec("DELETE FROM outbox_control") // the routes have changed, and no relay tells how
	lost := f.lose(4)
	f.expectStop(`branch "new"`)
	f.route(formerlyNew)
	f.expectRepair(f.expect(Counts{Applied: 1, Missing: 1}, "consumer_idle"), 4)
	f.expectLoss(4, lost)

	f.route(selfreport.Exit{})
	f.expectStop(`branch "new"`)
	f.expect(Counts{Applied: 1}, "branch_ended")
}

func TestCheck_IsInDoubtOnceARetiredBranchLacksAnEvent(t *testing.T) {
	f := &watched{fixture: newFixture(t).simulated().established(), kind: library}
	f.route(newBranch, selfreport.Exit{Name: "old", Retired: true})
	f.Branch = "old"
	f.deliverBoth(1)
	f.apply(0, 1)
	f.expect(Counts{Applied: 1})
	f.deliver(toNew, 0, 2)
	f.expect(Counts{Applied: 1}, "branch_ended")
	f.Until = f.now
	f.expect(Counts{Applied: 1})
}

func TestCheck_RepairsAfterAMoveByTheBranchThatIsLeft(t *testing.T) {
	f := &watched{fixture: newFixture(t).simulated().established(), kind: library}
	f.deliverBoth(1)
	f.route(formerlyNew)
	f.now = f.now.Add(time.Hour)
	if plan := f.expectRepair(f.expect(Counts{Missing: 1}, "consumer_idle"), 1); plan.Sample[0].Branch != "new" {
		t.Errorf("the repair has %+v", plan.Sample)
	}
}

func TestWatch_GoesOnThroughAnErasure(t *testing.T) {
	eachWatched(t, func(f *watched) {
		f.flow(2, 3)
		lost := f.lose(4)
		f.expectAfter(time.Hour, Standing{Missing: 1, ProvenUntil: lost})
		erasure := operate.Filter{Key: "customer", Until: f.now}
		f.exec("UPDATE outbox_delivered SET key = 'customer' WHERE event_id IN (?, ?)", id(2), id(4))
		f.act(f.producer.Outbox, operate.Prune, erasure)
		if f.kind != library { // there, the key also selects the events of other topics
			f.exec("UPDATE "+ofConsumer+"_delivered SET key = 'customer' WHERE event_id IN (?, ?)", id(2), id(3))
			f.act(f.consumer.Queue, operate.Prune, erasure)
		}
		f.round(f.w)
		f.expectProven()
		f.w = f.watch()
		f.expectProven()
		f.expect(Counts{Applied: 2}, "erased")
	})
}

func TestCheck_IgnoresAPruneOfOtherEvents(t *testing.T) {
	f := newFixture(t).established()
	f.route(newBranch, oldBranch)
	f.Topics, f.Branch = []string{"ord*"}, "new"
	f.deliver(toNew, time.Hour, 1)
	f.apply(time.Hour, 1)
	for topic, other := range map[string]operate.Filter{"bills": {Topic: "bills"}, "bills.eu": {Topic: "bills.*"}, toOld: {Branch: "old"}} {
		f.deliver(topic, time.Hour, 2)
		other.Until = f.now.Add(-time.Minute)
		f.act(f.producer.Outbox, operate.Prune, other)
		f.expect(Counts{Applied: 1})
	}
	f.deliver("orders.eu", time.Hour, 2)
	f.act(f.producer.Outbox, operate.Prune, operate.Filter{Topic: "*.eu", Until: f.now.Add(-time.Minute)})
	f.expect(Counts{Applied: 1}, "history_pruned")
}

func TestCheck_TakesTheTypesOfAPruneAndACheckAsPatterns(t *testing.T) {
	for pruned, checked := range map[string]string{"order.*": "order.paid", "order.paid": "order.*", "*.paid": "order.*"} {
		t.Run(pruned, func(t *testing.T) {
			f := newFixture(t).established()
			f.deliver("orders", 2*time.Hour, 1)
			f.deliver("orders", time.Hour, 2, 3)
			f.apply(time.Hour, 2, 3)
			f.exec("UPDATE "+ofProducer+"_delivered SET type = 'order.paid' WHERE event_id IN (?, ?)", id(1), id(2))
			f.exec("UPDATE "+ofProducer+"_delivered SET type = 'bill.sent' WHERE event_id = ?", id(3))
			f.act(f.producer.Outbox, operate.Prune, operate.Filter{Type: pruned, Until: f.now.Add(-90 * time.Minute)})
			f.Type = checked
			f.expect(Counts{Applied: 1}, "history_pruned")
			f.Type = "bill.sent"
			f.expect(Counts{Applied: 1})
		})
	}
}
