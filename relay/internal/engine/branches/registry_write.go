package branches

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/instant"
	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

func (r *Registry) mayWrite(now time.Time) bool {
	if r.Loop.Stopping() || r.router.Moving() {
		return false
	}
	return r.isCurrent() && r.lease.MayPublish(now)
}

// Step writes the records that are due.
func (r *Registry) Step(now time.Time) {
	r.stepSurvey(now)
	r.conditions.step(now)
	if len(r.changes) == 0 || r.running {
		return
	}
	if !r.mayWrite(now) || !r.Loop.Reached(r.next, now) {
		return
	}
	var calls []*recordCall
	r.next = now.Add(time.Hour)
	for name, c := range r.changes {
		if r.amended.holds(name) {
			continue
		}
		if !now.Before(c.due) {
			t := r.router.Topic(name)
			first := t.Route.BeforeMerge(strings.Split(r.listed[name], ","))
			calls = append(calls, &recordCall{topic: name, route: t.Route, fork: r.conditions.inUse(t), group: r.bulk.groupOf(t, c.failures), first: first})
		}
		r.next = instant.Earlier(r.next, c.due)
	}
	if len(calls) == 0 {
		r.Loop.WakeBy(r.next)
		return
	}
	slices.SortFunc(calls, func(a, b *recordCall) int { return r.changes[a.topic].due.Compare(r.changes[b.topic].due) })
	r.write(calls, now)
}

// recordCall is one attempt to write a record.
type recordCall struct {
	topic string
	route *routing.Route
	fork  *routing.Fork
	group callGroup
	first []string // a record to write before the route's

	waiting []string
	err     error
}

// call writes the records of one group. It runs outside the loop.
func (r *Registry) call(ctx context.Context, group []*recordCall) {
	ctx, cancel := context.WithTimeout(silence.WithServer(ctx, r.timeout), r.timeout)
	defer cancel()
	first, final, inherits := map[string][]string{}, map[string][]string{}, false
	for _, c := range group {
		if c.first != nil {
			first[c.topic] = c.first
		}
		final[c.topic], inherits = c.fork.Entries, inherits || len(c.route.Former) > 0
	}
	var results map[string]ability.RecordResult
	_, err := r.bulk.setGroup(ctx, first, false)
	if err == nil {
		results, err = r.bulk.setGroup(ctx, final, inherits)
	}
	for _, c := range group {
		c.answer(results[c.topic], err)
	}
}

func (c *recordCall) answer(result ability.RecordResult, err error) {
	switch {
	case err != nil:
		c.err = fmt.Errorf("record the branches of topic %q: %w", c.topic, err)
	case len(result.Waiting) > 0:
		c.waiting = result.Waiting
	default: // no split adds to these any more
		c.waiting = slices.DeleteFunc(result.WithCopies, func(name string) bool { return !slices.Contains(c.route.Former, name) })
	}
}

// write makes as many of the calls as fit into a round. The others stay due.
func (r *Registry) write(calls []*recordCall, now time.Time) {
	r.running = true
	finished := r.Metrics.Finished()
	r.Loop.Query(eventloop.MaintenanceTimeout, func(ctx context.Context) func() {
		var made []*recordCall
		for _, group := range grouped(calls, recordsPerCall, func(c *recordCall) callGroup { return c.group }) {
			r.call(ctx, group)
			made = append(made, group...)
			if time.Since(now) >= recordRound {
				break
			}
		}
		return func() {
			r.running = false
			// Topics that keep waiting get a tenth of a connection's time together.
			r.written(made, finished, 10*time.Since(now)/time.Duration(len(made))*time.Duration(len(r.changes)))
		}
	})
}

func (r *Registry) written(calls []*recordCall, finished int64, rest time.Duration) {
	var recorded []string
	now := time.Now()
	for _, call := range calls {
		c := r.changes[call.topic]
		switch {
		case call.err == nil && len(call.waiting) == 0:
			r.list(call.topic, call.fork.Record)
			r.known[call.topic] = now
			r.cleared[call.topic] = call.route
			recorded = append(recorded, call.topic)
		case c == nil || r.router.Topic(call.topic).Route != call.route: // the answer is outdated
		case c.postpone(call, finished, now, rest):
			r.logWaits(call.topic, c)
		}
	}
	r.review(recorded)
	var failure error
	for _, c := range r.changes {
		if c.err != nil {
			failure = c.err
		}
	}
	r.noteHealth(failure)
}

func (c *recordChange) restart(now time.Time) {
	c.due, c.waiting, c.finished = now, nil, -1
	c.pauses.Reset()
}

// postpone reports whether the wait is for other copies than before.
func (c *recordChange) postpone(call *recordCall, finished int64, now time.Time, rest time.Duration) bool {
	c.err = call.err
	if c.err != nil {
		c.failures++
		c.due = now.Add(min(c.pauses.Next(), backoff.ResumeWithin))
		return false
	}
	c.failures = 0
	news := !slices.Equal(c.waiting, call.waiting)
	c.due, c.waiting, c.finished = now.Add(max(c.pauses.Next(), rest)), call.waiting, finished
	return news
}

// Busy reports whether a Drain must wait for another call: events have left the outbox since the last.
func (r *Registry) Busy() bool {
	for name, c := range r.changes {
		if !r.amended.holds(name) && (c.err != nil || c.finished != r.Metrics.Finished()) {
			return true
		}
	}
	return r.running || r.conditions.busy()
}
