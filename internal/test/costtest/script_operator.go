package costtest

import (
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/inspect"
)

var actor = operate.Actor{Name: "ann"}

// lists asks for more events than the batch has, so that each search goes on among the other rows.
func (s *script) lists(state operate.State) {
	ctx, limit := s.t.Context(), 2*len(s.events)
	var refs []operate.Ref
	list := func(f operate.Filter) {
		events, _, err := s.operator.Events(ctx, state, f, "", limit)
		s.whole(min(len(events), len(s.events)), err)
		refs = nil
		for _, e := range events {
			refs = append(refs, e.Ref)
		}
	}
	s.measure("list "+string(state), func() {
		list(operate.Filter{})
		s.ok(s.operator.NewestEvents(ctx, state, operate.Filter{}, "", limit))
	})
	s.measure("search "+string(state), func() {
		list(s.batch)
		list(operate.Filter{Topic: "ord*rs*"})
		if state == operate.Dead || state == operate.Held {
			list(operate.Filter{Cause: "refused order"})
		}
	})
	s.measure("payloads "+string(state), func() {
		contents, err := s.operator.Contents(ctx, refs)
		s.whole(len(contents), err)
	})
}

func (s *script) questions(r storeapi.Row) {
	ctx, o := s.t.Context(), inspect.Outbox{Backend: s.Backend}
	s.measure("status", func() { s.ok(o.Complete(ctx, &inspect.Status{})) }) // the rest is Report
	s.measure("why", func() {
		found, err := o.Find(ctx, r.EventID.String())
		if err != nil || len(found) != 1 {
			s.t.Fatalf("found %v, %v", found, err)
		}
		s.ok(o.Why(ctx, found[0], nil))
	})
}

// act measures the search for the events and their change separately, because only the search may
// depend on what else the tables hold.
func (s *script) act(a operate.Action, f operate.Filter) {
	var plan *operate.Plan
	s.measure("plan "+string(a), func() { plan = s.plan(a, f) })
	s.measure(string(a), func() { s.run(plan) })
}

func (s *script) perform(a operate.Action, f operate.Filter) { s.run(s.plan(a, f)) }

func (s *script) plan(a operate.Action, f operate.Filter) *operate.Plan {
	plan, err := s.operator.Plan(s.t.Context(), a, f)
	s.ok(err)
	return plan
}

func (s *script) run(plan *operate.Plan) {
	op, err := s.operator.Start(s.t.Context(), plan, actor)
	s.ok(err)
	op, err = s.operator.Run(s.t.Context(), op.ID, actor, operate.Pace{})
	if err != nil || op.Done != int64(len(s.events)) {
		s.t.Fatalf("%s of %d events: %s, %v", plan.Action, len(s.events), op.Account(), err)
	}
}

func (s *script) controls() {
	ctx, target := s.t.Context(), operate.Target{Kind: "topic", Name: workTopic}
	s.measure("pause", func() { s.ok(s.operator.Pause(ctx, target, actor)) })
	s.measure("resume", func() { s.ok(s.operator.Resume(ctx, target, actor)) })
	s.measure("operations", func() { s.ok(s.operator.Operations(ctx, 0, 5)) })
	s.measure("audit", func() { s.ok(s.operator.Audit(ctx, 0, 5)) })
}

func byRows(rows []storeapi.Row) (f operate.Filter) {
	for _, r := range rows {
		f.Rows = append(f.Rows, r.ID.Int())
	}
	return f
}
