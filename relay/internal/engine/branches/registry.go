package branches

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/sql/silence"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/spec"
)

// BranchRegistry owns what the relay knows about the records of branches ([Splitter]), and makes them
// agree with its routes. While a topic's record differs, none of its events is sent or split. Its
// copies are delivered all the same.
//
//	a fetch lists another record,            SetBranches succeeds, or
//	or Split is refused                      a fetch lists the route's record
//	───────────────────────► the topic waits ────────────────────────────────►
//	                           │          ▲
//	                           └──────────┘ copies of former branches wait
//
// Only a relay whose routes are in force changes a record (package lanes).
//
// A branch may take over from one that has already left the record, so that the store sees no change.
// A topic whose branches name former ones therefore also waits until this relay has seen that their
// copies are gone.
type BranchRegistry struct {
	*env.Env
	Router     *destinations.Router
	Buffer     *buffer.Buffer
	Membership *membership.Membership
	ReadAgain  func(now time.Time)

	listed  map[string]string         // by topic, as of the last read or the last change
	known   map[string]time.Time      // the topics that have had a record during this run, and when this relay last wrote it
	cleared map[string]*routing.Route // by topic, the route whose former branches had no copies under the listed record
	changes map[string]*recordChange  // the topics that wait
	next    time.Time                 // of the first call that is due
	many    bool                      // the last whole list had more than fewRecords, and no new one is wanted
	running bool
	failing bool
}

// recordChange is a topic that waits for its record.
type recordChange struct {
	due      time.Time
	pauses   backoff.Backoff
	waiting  []string // the former branches whose copies wait
	err      error
	failures int
	// finished is the number of events that had left the outbox before the last call, or -1.
	finished int64
}

const (
	// recordRound bounds the calls whose results are applied together.
	recordRound = 250 * time.Millisecond
	// recordPause spaces the changes of one record, because relays without leases do not hear of each other.
	recordPause = 500 * time.Millisecond
	// recordsPerCall bounds the records of one transaction.
	recordsPerCall = 500
)

func (r *BranchRegistry) Reset() {
	r.listed, r.known, r.changes = map[string]string{}, map[string]time.Time{}, map[string]*recordChange{}
	r.cleared, r.running, r.failing, r.many = map[string]*routing.Route{}, false, false, false
}

// Read takes the controls of a read that lists all records, before its rows. A store that is no [Splitter]
// has no copies, although it may share its controls with one.
func (r *BranchRegistry) Read(controls []driver.Control) {
	if r.Bulk.Splitter == nil {
		return
	}
	var changed []string
	count := 0
	for _, c := range controls {
		if c.Kind != driver.ControlBranches {
			continue
		}
		if count++; r.listed[c.Name] != c.Reason {
			r.list(c.Name, c.Reason)
			changed = append(changed, c.Name)
		}
	}
	if count < len(r.listed) {
		now := RecordsOf(controls)
		for name := range r.listed {
			if now[name] == "" {
				changed = append(changed, name)
			}
		}
		r.listed = now
	}
	r.many = len(r.listed) > fewRecords && r.Bulk.Records != nil
	r.review(changed)
}

// readSome takes what a look-up has found for some topics (records_read.go).
func (r *BranchRegistry) readSome(topics []string, controls []driver.Control) {
	var changed []string
	found := RecordsOf(controls)
	for _, name := range topics {
		if r.listed[name] != found[name] {
			r.list(name, found[name])
			changed = append(changed, name)
		}
	}
	r.review(changed)
}

// listAgain makes the next fetch list all records.
func (r *BranchRegistry) listAgain() { r.many = false }

// RecordsOf returns the records among some controls, by topic.
func RecordsOf(controls []driver.Control) map[string]string {
	all := map[string]string{}
	for _, c := range controls {
		if c.Kind == driver.ControlBranches {
			all[c.Name] = c.Reason
		}
	}
	return all
}

func (r *BranchRegistry) list(topic, record string) {
	delete(r.cleared, topic)
	if r.listed[topic] = record; record == "" {
		delete(r.listed, topic)
	}
	if !r.knows(topic) {
		r.known[topic] = time.Time{}
	}
}

// knows reports whether a topic has had a record during this run.
func (r *BranchRegistry) knows(topic string) bool {
	_, known := r.known[topic]
	return known
}

// Rerouted is told that the router has other routes.
func (r *BranchRegistry) Rerouted(now time.Time) {
	for _, c := range r.changes {
		c.restart(now)
	}
	r.next = now
	r.listAgain()
	r.review(slices.AppendSeq(slices.Collect(maps.Keys(r.listed)), maps.Keys(r.changes)))
}

// review compares the records of some topics with their routes. That a record is not listed proves
// nothing for a route with branches, because a [MultiSchema] lists none of an idle schema.
func (r *BranchRegistry) review(topics []string) {
	began, ended := false, false
	for _, name := range topics {
		switch t, record := r.Router.Topic(name), r.listed[name]; {
		case t.Route == nil || !t.Fits() || record == t.Route.Record && !r.inherits(t):
			ended = r.end(name) || ended
		case record != "":
			began = true
			r.begin(name, time.Now())
		}
	}
	if began {
		r.Buffer.DropWhere(r.Router.Waits)
	}
	if ended {
		r.ReadAgain(time.Now())
		r.Loop.WakeBy(time.Now())
	}
}

// inherits reports whether copies may wait that the branches of a topic take over.
func (r *BranchRegistry) inherits(t *state.Topic) bool {
	return len(t.Route.Former) > 0 && r.cleared[t.Name] != t.Route
}

// Meet is told of each topic with branches of which a read has brought a row. It saves the
// first split of a new topic, which would fail.
func (r *BranchRegistry) Meet(t *state.Topic) {
	if !r.knows(t.Name) && t.Fits() {
		r.begin(t.Name, time.Now())
	}
}

// refused is told that a split has met another record. If that is news, a fetch shows it first.
func (r *BranchRegistry) refused(t *state.Topic) {
	due := time.Now()
	if r.listed[t.Name] == t.Route.Record {
		due = due.Add(recordPause)
	}
	r.begin(t.Name, due)
}

func (r *BranchRegistry) begin(topic string, due time.Time) {
	if r.changes[topic] != nil {
		return
	}
	due = backoff.Latest(due, r.known[topic].Add(recordPause))
	r.changes[topic] = &recordChange{due: due, finished: -1, pauses: backoff.Backoff{Base: 50 * time.Millisecond, Cap: r.DB.SweepInterval}}
	r.next = backoff.Earliest(r.next, due)
	r.Router.SetWait(topic, state.ForRecord, true)
}

// end reports whether the topic was waiting.
func (r *BranchRegistry) end(topic string) bool {
	c := r.changes[topic]
	if c == nil {
		return false
	}
	if len(c.waiting) > 0 {
		r.Log.Info("topic no longer waits for a change of its branches", "topic", topic)
	}
	delete(r.changes, topic)
	r.Router.SetWait(topic, state.ForRecord, false)
	if len(r.changes) == 0 {
		r.noteHealth(nil)
	}
	return true
}

func (r *BranchRegistry) noteHealth(err error) {
	if err != nil || r.failing {
		r.Health.Note("branches", err)
	}
	r.failing = err != nil
}

// Active reports whether this relay reads the outbox. What a standby knows is stale.
func (r *BranchRegistry) Active() bool {
	return !r.Membership.Balancer.StandsBy() && (r.DB.Claim == spec.ClaimCompeting || r.Membership.Serves())
}

func (r *BranchRegistry) mayWrite(now time.Time) bool {
	return !r.Loop.Stopping && !r.Router.Moving && r.Active() && r.Membership.MayPublish(now)
}

// Step writes the records that are due.
func (r *BranchRegistry) Step(now time.Time) {
	if len(r.changes) == 0 || r.running || !r.mayWrite(now) || !r.Loop.Reached(r.next, now) {
		return
	}
	var calls []*recordCall
	r.next = now.Add(time.Hour)
	for name, c := range r.changes {
		if !now.Before(c.due) {
			t := r.Router.Topic(name)
			first := t.Route.BeforeMerge(strings.Split(r.listed[name], ","))
			calls = append(calls, &recordCall{topic: name, route: t.Route, group: r.Bulk.GroupOf(t, c.failures), first: first})
		}
		r.next = backoff.Earliest(r.next, c.due)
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
	group env.CallGroup
	first []string // a record to write before the route's

	waiting []string
	err     error
}

// call writes the records of one group. It runs outside the loop.
func (r *BranchRegistry) call(ctx context.Context, group []*recordCall) {
	ctx, cancel := context.WithTimeout(silence.WithServer(ctx, r.Cfg.PublishTimeout), r.Cfg.PublishTimeout)
	defer cancel()
	first, final, inherits := map[string][]string{}, map[string][]string{}, false
	for _, c := range group {
		if c.first != nil {
			first[c.topic] = c.first
		}
		final[c.topic], inherits = c.route.Names, inherits || len(c.route.Former) > 0
	}
	var results map[string]ability.RecordResult
	_, err := r.Bulk.SetGroup(ctx, first, false)
	if err == nil {
		results, err = r.Bulk.SetGroup(ctx, final, inherits)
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
func (r *BranchRegistry) write(calls []*recordCall, now time.Time) {
	r.running = true
	finished := r.Metrics.Finished()
	r.Loop.Query(settle.MaintenanceTimeout, func(ctx context.Context) func() {
		var made []*recordCall
		for _, group := range env.Grouped(calls, recordsPerCall, func(c *recordCall) env.CallGroup { return c.group }) {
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

func (r *BranchRegistry) written(calls []*recordCall, finished int64, rest time.Duration) {
	var recorded []string
	now := time.Now()
	for _, call := range calls {
		c := r.changes[call.topic]
		switch {
		case call.err == nil && len(call.waiting) == 0:
			r.list(call.topic, call.route.Record)
			r.known[call.topic] = now
			r.cleared[call.topic] = call.route
			recorded = append(recorded, call.topic)
		case c == nil || r.Router.Topic(call.topic).Route != call.route: // the answer is outdated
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
func (r *BranchRegistry) Busy() bool {
	for _, c := range r.changes {
		if c.err != nil || c.finished != r.Metrics.Finished() {
			return true
		}
	}
	return r.running
}
