package operate_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

var twoBranches = []string{"search", "stream"}

func (w *world) setBranches(topic string, branches ...string) {
	w.t.Helper()
	w.equal("branches in the way", ok(onetopic.SetBranches(w.t.Context(), w.open().(storeapi.Splitter), topic, branches))(w), "[]")
}

// split replaces the pending events of a topic by a copy for each branch, and returns those events.
func (w *world) split(topic string, branches ...string) []storeapi.Row {
	w.t.Helper()
	w.setBranches(topic, branches...)
	s := storeapi.Split{Topic: topic, Branches: branches}
	rows := slices.DeleteFunc(w.fetch(), func(r storeapi.Row) bool { return r.Topic != topic })
	for _, r := range rows {
		s.Rows = append(s.Rows, storeapi.SplitRow{Ref: r.Ref, Key: r.Key.Key, Branches: branches})
	}
	w.check(errors.Join(ok(onetopic.Split(w.t.Context(), w.open().(storeapi.Splitter), s))(w)...))
	return rows
}

// waitingIn returns the references of the pending copies for a branch.
func (w *world) waitingIn(branch string) (refs []storeapi.Ref) {
	for _, r := range w.fetch() {
		if _, of := naming.CutBranch(r.Topic); of == branch {
			refs = append(refs, r.Ref)
		}
	}
	return refs
}

// places lists the selected events as TOPIC/BRANCH:NAME, sorted.
func (w *world) places(state operate.State, f operate.Filter) (all []string) {
	w.t.Helper()
	w.check(w.Walk(w.t.Context(), state, f, func(e operate.Event) bool {
		all = append(all, e.Topic+"/"+e.Branch+":"+e.Key+strings.TrimPrefix(e.Type, "t"))
		return true
	}))
	slices.Sort(all)
	return all
}

// storedPauses lists the controls of the kind topic and branch, each with its author.
func (w *world) storedPauses() (all []string) {
	for _, c := range ok(w.Backend.Monitor().Controls(w.t.Context()))(w) {
		if topic, branch := naming.CutBranch(c.Name); c.Kind != storeapi.ControlBranches {
			all = append(all, fmt.Sprintf("%s:%s/%s=%s", c.Kind, topic, branch, strings.Replace(c.By, storeapi.RecordAuthor, "guard", 1)))
		}
	}
	slices.Sort(all)
	return all
}

// removeControls removes all pauses and records of branches.
func (w *world) removeControls() {
	switch {
	case w.memory != nil:
		for _, c := range ok(w.Backend.Monitor().Controls(w.t.Context()))(w) {
			w.memory.Resume(c.Kind, c.Name)
		}
	case w.mongo != nil:
		ok(w.mongo.Collection("outbox_control").DeleteMany(w.t.Context(), bson.M{}))(w)
	default:
		w.exec("DELETE FROM outbox_control")
	}
}

func TestBranches_AFilterFindsEveryCopyAndNoOtherTopic(t *testing.T) {
	on(t, backends, func(w *world) {
		for _, topic := range []string{"or_ers!%", "orders!%", "or_ers!%2", "OR_ERS!%"} {
			w.write(topic, "a1")
			w.split(topic, "se_rch", "search")
		}
		w.write("or_ers!%", "a2")
		id := w.waitingIn("search")[0].EventID
		for want, f := range map[string]operate.Filter{
			"[or_ers!%/:a2 or_ers!%/se_rch:a1 or_ers!%/search:a1]": {Topic: "or_ers!%"},
			"[or_ers!%/search:a1]":                                 {Topic: "or_ers!%", Branch: "search"},
			"[or_ers!%2/se_rch:a1 or_ers!%2/search:a1]":            {Topic: "*2"},
			"[or_ers!%/se_rch:a1 orders!%/se_rch:a1]":              {Topic: "or*%", Branch: "se_rch"},
			"[]": {Topic: "*search"},
		} {
			w.equal(f.String(), w.places(operate.Pending, f), want)
		}
		w.equal("copies of one id", len(w.places(operate.Pending, operate.Filter{EventIDs: []outbox.ID{id}})), "2")
		w.equal("copies for a branch", len(w.places(operate.Pending, operate.Filter{Branch: "search"})), "4")

		err := w.Select(w.t.Context(), &operate.Filter{Branch: "serach"}, nil)
		if _, refused := errors.AsType[operate.Refusal](err); !refused || !strings.Contains(errclass.HintOf(err), "se_rch, search") {
			w.t.Errorf("a misspelt branch: %v, with the hint %q", err, errclass.HintOf(err))
		}
		if w.Select(w.t.Context(), &operate.Filter{Topic: "bills", Branch: "search"}, nil) == nil {
			w.t.Error("the branch of another topic is accepted")
		}
		w.removeControls()
		w.check(w.Select(w.t.Context(), &operate.Filter{Branch: "search"}, nil))
	})
}

func TestBranches_WhyAndErasureCoverEveryCopy(t *testing.T) {
	on(t, backends, func(w *world) {
		ctx, branches := w.t.Context(), []string{"audit", "eu", "search", "stream"}
		w.write("orders", "a1")
		id := w.split("orders", branches...)[0].EventID
		eu := w.waitingIn("eu")
		w.check(w.settle(storeapi.Settlement{
			Delivered: append(w.waitingIn("stream"), eu...), Dropped: eu, Dead: []storeapi.Death{{Ref: w.waitingIn("audit")[0], Class: "permanent", Cause: "no"}},
		}).History)
		ok(w.Pause(ctx, operate.TopicTarget("", "search"), ann))(w)
		ok(w.Pause(ctx, operate.TopicTarget("orders", "stream"), ann))(w)

		o, row := inspect.Outbox{Backend: w.Backend}, eu[0].ID.Int()
		for _, name := range []string{id.String(), fmt.Sprint(row)} {
			var got []string
			for _, e := range ok(o.Find(ctx, name))(w) {
				line := e.Topic + "/" + e.Branch + " " + e.State
				for _, r := range ok(o.Why(ctx, e, nil))(w) {
					line += " " + r.Code
				}
				got = append(got, line)
			}
			slices.Sort(got)
			w.equal("why "+name, strings.Join(got, "; "),
				"orders/audit dead dead; orders/eu dropped dropped; orders/search pending branch_paused no_relay; orders/stream delivered delivered")
		}
		var dropped []bool
		for _, d := range ok(w.Deliveries(ctx, time.Now().Add(-time.Hour), w.later(), 10))(w) {
			dropped = append(dropped, d.Dropped == (d.Topic == naming.CopyTopic("orders", "eu")))
		}
		w.equal("deliveries that are told from drops", dropped, "[true true]")

		byRow := operate.Filter{Rows: []int64{row}}
		if _, err := w.Plan(ctx, operate.Erase, byRow); err == nil || !strings.Contains(err.Error(), `pending in branch "search"`) {
			w.t.Fatalf("an erasure while a copy waits: %v", err)
		}
		w.do(operate.Cancel, operate.Filter{EventIDs: []outbox.ID{id}}, 1)
		erase := func(f operate.Filter) error {
			return w.CheckErased(ctx, ok(w.Run(ctx, w.start(operate.Erase, f), ann, operate.Pace{}))(w))
		}
		w.check(erase(operate.Filter{EventIDs: []outbox.ID{id}, Branch: "audit"}))
		if err := erase(operate.Filter{EventIDs: []outbox.ID{id}, Cause: operate.CancelledClass}); err == nil {
			w.t.Error("an erasure succeeds although the history has the payload")
		}
		w.check(erase(byRow))
		w.refuses(operate.Replay, all, "none of the 2 events has its payload")
		w.refuses(operate.RetryDead, all, "none of the 2 events has its payload")
	})
}

func TestBranches_WhyFindsTheCopiesOfManyBranches(t *testing.T) {
	on(t, "sqlite memory", func(w *world) {
		var branches []string
		for i := range 100 {
			branches = append(branches, fmt.Sprintf("b%03d", i))
		}
		w.write("orders", "a1")
		id := w.split("orders", branches...)[0].EventID
		w.equal("copies", len(ok(inspect.Outbox{Backend: w.Backend}.Find(w.t.Context(), id.String()))(w)), "100")
	})
}

// The search of the history begins at the time in a version 7 id, which a writer's clock may date ahead.
func TestBranches_ErasureFindsCopiesFromBeforeTheTimeOfTheirID(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		id := outbox.NewID()
		w.insert(outbox.Event{ID: id, Topic: "orders", Payload: []byte("x")})
		w.split("orders", twoBranches...)
		w.deliver()
		w.exec("UPDATE outbox_delivered SET created_at = created_at - 7200000, delivered_at = delivered_at - 3600000 * (topic LIKE '%search')")
		w.do(operate.Erase, operate.Filter{EventIDs: []outbox.ID{id}}, 2)
	})
}

func TestBranches_ACancellationFollowsAnEventThatIsSplit(t *testing.T) {
	on(t, backends, func(w *world) {
		if w.memory == nil && w.Dialect != outbox.SQLite {
			tier.Full(w.t)
		}
		ctx := w.t.Context()
		w.setBranches("orders", twoBranches...)
		w.write("orders", "a1 b1")
		p := ok(w.Plan(ctx, operate.Cancel, operate.Filter{Key: "a", Branch: "search"}))(w)
		w.equal("selected and unsplit", fmt.Sprint(p.Total, p.Unsplit), "0 1")

		id := w.start(operate.Cancel, keyA)
		w.split("orders", twoBranches...)
		op := ok(w.Run(ctx, id, ann, operate.Pace{}))(w)
		w.equal("first operation", op.Account(), "total=1 done=0 missed=1 left=0")
		copies := ok(w.CancelCopies(ctx, op, ann, operate.Pace{}))(w)
		w.equal("second operation", copies.Account(), "total=2 done=2 missed=0 left=0")
		w.equal("dead", w.places(operate.Dead, all), "[orders/search:a1 orders/stream:a1]")
		w.equal("pending", w.places(operate.Pending, all), "[orders/search:b1 orders/stream:b1]")
		items := ok(w.Items(ctx, copies, 0, 2))(w)
		w.equal("items", fmt.Sprint(items[0].Identity == items[1].Identity, items[0].Branch != items[1].Branch), "true true")

		op = ok(w.Run(ctx, w.start(operate.Cancel, operate.Filter{Branch: "search"}), ann, operate.Pace{}))(w)
		w.equal("further operation", ok(w.CancelCopies(ctx, op, ann, operate.Pace{}))(w).ID, "0")
		w.equal("pending in the other branch", w.places(operate.Pending, all), "[orders/stream:b1]")
	})
}

func TestBranches_TheCancellationOfCopiesHasOneRunner(t *testing.T) {
	on(t, "sqlite", func(w *world) {
		ctx := w.t.Context()
		w.setBranches("orders", twoBranches...)
		w.write("orders", "a1")
		id := w.start(operate.Cancel, keyA)
		w.split("orders", twoBranches...)
		op := ok(w.Run(ctx, id, ann, operate.Pace{}))(w)
		copies, err := w.CancelCopies(ctx, op, ann, operate.Pace{Rate: 19, Progress: func(copies operate.Operation) {
			if copies.Stage == operate.Running {
				ok(w.Continue(ctx, copies.ID, bob))(w)
			}
		}})
		w.equal("given way, with what is left", fmt.Sprint(errors.Is(err, operate.ErrTakenOver), copies.Left), "true 1")
	})
}

func TestBranches_ACopyReturnsToItsBranch(t *testing.T) {
	on(t, backends, func(w *world) {
		w.write("orders", "a1")
		w.split("orders", twoBranches...)
		w.check(w.settle(storeapi.Settlement{Delivered: w.waitingIn("stream")}).History)
		w.bury()
		w.removeControls()
		w.Configure("", exits(twoBranches...))
		w.do(operate.Replay, all, 1)
		w.do(operate.RetryDead, all, 1)
		w.equal("guards", w.storedPauses(), "[]")
		w.equal("pending", w.places(operate.Pending, all), "[orders/search:a1 orders/stream:a1]")
	})
}

func TestBranches_ReplaysOverlapOnlyWhereTheySendToOnePlace(t *testing.T) {
	on(t, "memory sqlite", func(w *world) {
		ctx, search := w.t.Context(), operate.Filter{Branch: "search"}
		w.write("orders", "a1")
		w.split("orders", twoBranches...)
		w.deliver()
		first := w.start(operate.Replay, search)
		w.do(operate.Replay, operate.Filter{Branch: "stream"}, 1)
		if _, err := w.Start(ctx, ok(w.Plan(ctx, operate.Replay, search))(w), bob); !errors.Is(err, operate.ErrOverlap) {
			w.t.Errorf("a second replay of one branch: %v", err)
		}
		w.equal("the first", w.run(first), "total=1 done=1 missed=0 left=0")
	})
}

func TestBranches_AReplayNeitherBackfillsNorReorders(t *testing.T) {
	on(t, "memory sqlite", func(w *world) {
		w.write("orders", "a1")
		w.deliver()
		w.setBranches("orders", twoBranches...)
		w.refuses(operate.Replay, operate.Filter{Branch: "search"}, "does not backfill")
		w.write("orders", "b1")
		w.split("orders", twoBranches...)
		w.deliver()
		w.equal("events of different keys", ok(w.Plan(w.t.Context(), operate.Replay, all))(w).Total, "3")
		w.write("orders", "a2")
		w.split("orders", twoBranches...)
		w.deliver()
		w.refuses(operate.Replay, all, "would reorder")
		w.do(operate.Replay, operate.Filter{Branch: "search"}, 2)
	})
}

func TestBranches_EachHasItsOwnFailedEvent(t *testing.T) {
	on(t, "memory sqlite postgres", func(w *world) {
		w.write("orders", "a1")
		w.split("orders", twoBranches...)
		for _, r := range w.fetch() {
			w.settle(storeapi.Settlement{Marks: []storeapi.Mark{{Ref: r.Ref, Held: storeapi.HeldBlocked, Attempts: 1, Error: "no"}}})
		}
		w.refuses(operate.Skip, keyA, "2 places")
		w.equal("held in the topic", w.list(operate.Held, operate.Filter{Topic: "orders", Key: "a"}), "[a1 a1]")
		w.equal("held in another", w.list(operate.Held, operate.Filter{Topic: "order"}), "[]")
		w.do(operate.Skip, operate.Filter{Key: "a", Branch: "stream"}, 1)
		w.do(operate.Skip, keyA, 1)
		causes, _, err := w.Causes(w.t.Context(), 10)
		w.check(err)
		w.equal("groups", fmt.Sprint(len(causes), causes[0].Topic, causes[0].Branch), "2orderssearch")
	})
}

func TestBranches_APruneKeepsToItsBranchOverManyBatches(t *testing.T) {
	on(t, "memory sqlite", func(w *world) {
		w.write("orders", strings.Repeat("a1 ", 510))
		w.split("orders", twoBranches...)
		w.deliver()
		id := w.start(operate.Prune, operate.Filter{Branch: "search", Until: w.later()})
		w.equal("account", w.runAtHighRate(id), "total=510 done=510 missed=0 left=0")
		w.equal("kept", slices.Compact(w.places(operate.Delivered, all)), "[orders/stream:a1]")
	})
}

// An outbox that no relay has converted yet can have false pauses.
func TestBranches_AFalsePauseIsNoPause(t *testing.T) {
	on(t, strings.Replace(backends, "memory", "", 1), func(w *world) {
		ctx, orders, search := w.t.Context(), operate.TopicTarget("orders", ""), operate.TopicTarget("orders", "search")
		w.setBranches("orders", "search")
		w.equal("written pauses", w.storedPauses(), "[]")
		for _, name := range []string{"orders", naming.CopyTopic("orders", "search")} {
			w.check(w.open().SetPaused(ctx, storeapi.Control{Kind: "topic", Name: name, By: storeapi.RecordAuthor}))
		}
		w.equal("pauses", ok(inspect.Outbox{Backend: w.Backend}.Paused(ctx))(w), "[]")
		w.equal("paused", fmt.Sprint(ok(w.Pause(ctx, orders, ann))(w), ok(w.Pause(ctx, orders, bob))(w), ok(w.Pause(ctx, search, bob))(w)), "true false true")
		w.equal("controls", w.storedPauses(), "[branch:orders/search=bob topic:orders/=ann topic:orders/search=guard]")
		w.equal("resumed", fmt.Sprint(ok(w.Resume(ctx, orders, ann))(w), ok(w.Resume(ctx, search, ann))(w), w.storedPauses()), "true true [topic:orders/search=guard]")
		w.equal("audit", w.audit()[1], `bob pause branch "search" of topic "orders"`)

		ok(w.Pause(ctx, orders, ann))(w)
		w.setBranches("orders")
		w.equal("resumed without branches", ok(w.Resume(ctx, orders, ann))(w), "true")

		_, stored := w.Pause(ctx, operate.TopicTarget(naming.CopyTopic("orders", "search"), ""), ann)
		_, posing := w.Pause(ctx, orders, operate.Actor{Name: storeapi.RecordAuthor})
		if !errors.As(stored, new(operate.Refusal)) || !errors.As(posing, new(operate.Refusal)) {
			w.t.Errorf("a stored topic: %v; the guards' author: %v", stored, posing)
		}
	})
}
