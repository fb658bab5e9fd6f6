package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/sql/silence"
)

// records owns what the relay knows about the records of branches ([Splitter]), and makes them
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
type records struct {
	*env
	router     *router
	buffer     *buffer
	membership *membership
	readAgain  func(now time.Time)

	listed  map[string]string        // by topic, as of the last read or the last change
	known   map[string]time.Time     // the topics that have had a record during this run, and when this relay last wrote it
	cleared map[string]*route        // by topic, the route whose former branches had no copies under the listed record
	changes map[string]*recordChange // the topics that wait
	next    time.Time                // of the first call that is due
	many    bool                     // the last whole list had more than fewRecords, and no new one is wanted
	running bool
	failing bool
}

// recordChange is a topic that waits for its record.
type recordChange struct {
	due      time.Time
	pauses   backoff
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

func (r *records) reset() {
	r.listed, r.known, r.changes = map[string]string{}, map[string]time.Time{}, map[string]*recordChange{}
	r.cleared, r.running, r.failing, r.many = map[string]*route{}, false, false, false
}

// read takes the controls of a read that lists all records, before its rows. A store that is no [Splitter]
// has no copies, although it may share its controls with one.
func (r *records) read(controls []Control) {
	if r.bulk.splitter == nil {
		return
	}
	var changed []string
	count := 0
	for _, c := range controls {
		if c.Kind != ControlBranches {
			continue
		}
		if count++; r.listed[c.Name] != c.Reason {
			r.list(c.Name, c.Reason)
			changed = append(changed, c.Name)
		}
	}
	if count < len(r.listed) {
		now := recordsOf(controls)
		for name := range r.listed {
			if now[name] == "" {
				changed = append(changed, name)
			}
		}
		r.listed = now
	}
	r.many = len(r.listed) > fewRecords && r.bulk.Records != nil
	r.review(changed)
}

// readSome takes what a look-up has found for some topics (records_read.go).
func (r *records) readSome(topics []string, controls []Control) {
	var changed []string
	found := recordsOf(controls)
	for _, name := range topics {
		if r.listed[name] != found[name] {
			r.list(name, found[name])
			changed = append(changed, name)
		}
	}
	r.review(changed)
}

// listAgain makes the next fetch list all records.
func (r *records) listAgain() { r.many = false }

// recordsOf returns the records among some controls, by topic.
func recordsOf(controls []Control) map[string]string {
	all := map[string]string{}
	for _, c := range controls {
		if c.Kind == ControlBranches {
			all[c.Name] = c.Reason
		}
	}
	return all
}

func (r *records) list(topic, record string) {
	delete(r.cleared, topic)
	if r.listed[topic] = record; record == "" {
		delete(r.listed, topic)
	}
	if !r.knows(topic) {
		r.known[topic] = time.Time{}
	}
}

// knows reports whether a topic has had a record during this run.
func (r *records) knows(topic string) bool {
	_, known := r.known[topic]
	return known
}

// rerouted is told that the router has other routes.
func (r *records) rerouted(now time.Time) {
	for _, c := range r.changes {
		c.restart(now)
	}
	r.next = now
	r.listAgain()
	r.review(slices.AppendSeq(slices.Collect(maps.Keys(r.listed)), maps.Keys(r.changes)))
}

// review compares the records of some topics with their routes. That a record is not listed proves
// nothing for a route with branches, because a [MultiSchema] lists none of an idle schema.
func (r *records) review(topics []string) {
	began, ended := false, false
	for _, name := range topics {
		switch t, record := r.router.topic(name), r.listed[name]; {
		case t.route == nil || !t.fits() || record == t.route.record && !r.inherits(t):
			ended = r.end(name) || ended
		case record != "":
			began = true
			r.begin(name, time.Now())
		}
	}
	if began {
		r.buffer.dropWhere(r.router.waits)
	}
	if ended {
		r.readAgain(time.Now())
		r.loop.wakeBy(time.Now())
	}
}

// inherits reports whether copies may wait that the branches of a topic take over.
func (r *records) inherits(t *topic) bool {
	return len(t.route.former) > 0 && r.cleared[t.name] != t.route
}

// meet is told of each topic with branches of which a read has brought a row. It saves the
// first split of a new topic, which would fail.
func (r *records) meet(t *topic) {
	if !r.knows(t.name) && t.fits() {
		r.begin(t.name, time.Now())
	}
}

// refused is told that a split has met another record. If that is news, a fetch shows it first.
func (r *records) refused(t *topic) {
	due := time.Now()
	if r.listed[t.name] == t.route.record {
		due = due.Add(recordPause)
	}
	r.begin(t.name, due)
}

func (r *records) begin(topic string, due time.Time) {
	if r.changes[topic] != nil {
		return
	}
	due = latest(due, r.known[topic].Add(recordPause))
	r.changes[topic] = &recordChange{due: due, finished: -1, pauses: backoff{base: 50 * time.Millisecond, cap: r.db.SweepInterval}}
	r.next = earliest(r.next, due)
	r.router.setWait(topic, forRecord, true)
}

// end reports whether the topic was waiting.
func (r *records) end(topic string) bool {
	c := r.changes[topic]
	if c == nil {
		return false
	}
	if len(c.waiting) > 0 {
		r.log.Info("topic no longer waits for a change of its branches", "topic", topic)
	}
	delete(r.changes, topic)
	r.router.setWait(topic, forRecord, false)
	if len(r.changes) == 0 {
		r.noteHealth(nil)
	}
	return true
}

func (r *records) noteHealth(err error) {
	if err != nil || r.failing {
		r.health.note("branches", err)
	}
	r.failing = err != nil
}

// active reports whether this relay reads the outbox. What a standby knows is stale.
func (r *records) active() bool {
	return !r.membership.balancer.standsBy() && (r.db.Claim == ClaimCompeting || r.membership.serves())
}

func (r *records) mayWrite(now time.Time) bool {
	return !r.loop.stopping && !r.router.moving && r.active() && r.membership.mayPublish(now)
}

// step writes the records that are due.
func (r *records) step(now time.Time) {
	if len(r.changes) == 0 || r.running || !r.mayWrite(now) || !r.loop.reached(r.next, now) {
		return
	}
	var calls []*recordCall
	r.next = now.Add(time.Hour)
	for name, c := range r.changes {
		if !now.Before(c.due) {
			t := r.router.topic(name)
			first := t.route.beforeMerge(strings.Split(r.listed[name], ","))
			calls = append(calls, &recordCall{topic: name, route: t.route, group: r.bulk.groupOf(t, c.failures), first: first})
		}
		r.next = earliest(r.next, c.due)
	}
	if len(calls) == 0 {
		r.loop.wakeBy(r.next)
		return
	}
	slices.SortFunc(calls, func(a, b *recordCall) int { return r.changes[a.topic].due.Compare(r.changes[b.topic].due) })
	r.write(calls, now)
}

// recordCall is one attempt to write a record.
type recordCall struct {
	topic string
	route *route
	group callGroup
	first []string // a record to write before the route's

	waiting []string
	err     error
}

// call writes the records of one group. It runs outside the loop.
func (r *records) call(ctx context.Context, group []*recordCall) {
	ctx, cancel := context.WithTimeout(silence.WithServer(ctx, r.cfg.PublishTimeout), r.cfg.PublishTimeout)
	defer cancel()
	first, final, inherits := map[string][]string{}, map[string][]string{}, false
	for _, c := range group {
		if c.first != nil {
			first[c.topic] = c.first
		}
		final[c.topic], inherits = c.route.names, inherits || len(c.route.former) > 0
	}
	var results map[string]ability.RecordResult
	_, err := r.bulk.setBranches(ctx, first, false)
	if err == nil {
		results, err = r.bulk.setBranches(ctx, final, inherits)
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
		c.waiting = slices.DeleteFunc(result.WithCopies, func(name string) bool { return !slices.Contains(c.route.former, name) })
	}
}

// write makes as many of the calls as fit into a round. The others stay due.
func (r *records) write(calls []*recordCall, now time.Time) {
	r.running = true
	finished := r.metrics.finished()
	r.loop.query(maintenanceTimeout, func(ctx context.Context) func() {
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

func (r *records) written(calls []*recordCall, finished int64, rest time.Duration) {
	var recorded []string
	now := time.Now()
	for _, call := range calls {
		c := r.changes[call.topic]
		switch {
		case call.err == nil && len(call.waiting) == 0:
			r.list(call.topic, call.route.record)
			r.known[call.topic] = now
			r.cleared[call.topic] = call.route
			recorded = append(recorded, call.topic)
		case c == nil || r.router.topic(call.topic).route != call.route: // the answer is outdated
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
	c.pauses.reset()
}

// postpone reports whether the wait is for other copies than before.
func (c *recordChange) postpone(call *recordCall, finished int64, now time.Time, rest time.Duration) bool {
	c.err = call.err
	if c.err != nil {
		c.failures++
		c.due = now.Add(min(c.pauses.next(), resumeWithin))
		return false
	}
	c.failures = 0
	news := !slices.Equal(c.waiting, call.waiting)
	c.due, c.waiting, c.finished = now.Add(max(c.pauses.next(), rest)), call.waiting, finished
	return news
}

// busy reports whether a Drain must wait for another call: events have left the outbox since the last.
func (r *records) busy() bool {
	for _, c := range r.changes {
		if c.err != nil || c.finished != r.metrics.finished() {
			return true
		}
	}
	return r.running
}
