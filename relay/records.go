package relay

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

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
	running bool
	failing bool
}

// recordChange is a topic that waits for its record.
type recordChange struct {
	due     time.Time
	pauses  backoff
	waiting []string // the former branches whose copies wait
	err     error
	// finished is the number of events that had left the outbox before the last call, or -1.
	finished int64
}

const (
	// recordRound bounds the calls whose results are applied together.
	recordRound = 250 * time.Millisecond
	// recordPause spaces the changes of one record, because relays without leases do not hear of each other.
	recordPause = 500 * time.Millisecond
)

func (r *records) reset() {
	r.listed, r.known, r.changes = map[string]string{}, map[string]time.Time{}, map[string]*recordChange{}
	r.cleared, r.running, r.failing = map[string]*route{}, false, false
}

// read takes the controls of a read, before its rows. A store that is no [Splitter] has no copies,
// although it may share its controls with one.
func (r *records) read(controls []Control) {
	if _, ok := r.db.Store.(Splitter); !ok {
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
	r.review(changed)
}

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

// step writes the records that are due.
func (r *records) step(now time.Time) {
	if len(r.changes) == 0 || r.running || r.loop.stopping || r.router.moving || !r.active() ||
		!r.membership.mayPublish(now) || !r.loop.reached(r.next, now) {
		return
	}
	var calls []*recordCall
	r.next = now.Add(time.Hour)
	for name, c := range r.changes {
		if !now.Before(c.due) {
			rt := r.router.topic(name).route
			calls = append(calls, &recordCall{topic: name, route: rt, first: rt.beforeMerge(strings.Split(r.listed[name], ","))})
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
	first []string // a record to write before the route's

	waiting []string
	err     error
}

func (c *recordCall) run(ctx context.Context, store Splitter, timeout time.Duration) {
	ctx, cancel := context.WithTimeout(silence.WithServer(ctx, timeout), timeout)
	defer cancel()
	if c.first != nil {
		_, c.err = store.SetBranches(ctx, c.topic, c.first)
	}
	if c.err == nil {
		c.waiting, c.err = store.SetBranches(ctx, c.topic, c.route.names)
	}
	if c.err == nil && len(c.waiting) == 0 && len(c.route.former) > 0 { // no split adds to them any more
		c.waiting, c.err = store.WaitingBranches(ctx, c.topic)
		c.waiting = slices.DeleteFunc(c.waiting, func(name string) bool { return !slices.Contains(c.route.former, name) })
	}
	if c.err != nil {
		c.err = fmt.Errorf("record the branches of topic %q: %w", c.topic, c.err)
	}
}

// write makes as many of the calls as fit into a round. The others stay due.
func (r *records) write(calls []*recordCall, now time.Time) {
	r.running = true
	finished := r.metrics.finished()
	r.loop.query(maintenanceTimeout, func(ctx context.Context) func() {
		made := 0
		for ; made < len(calls) && (made == 0 || time.Since(now) < recordRound); made++ {
			calls[made].run(ctx, r.db.Store.(Splitter), r.cfg.PublishTimeout) // only a Splitter has changes
		}
		return func() {
			r.running = false
			// Topics that keep waiting get a tenth of a connection's time together.
			r.written(calls[:made], finished, 10*time.Since(now)/time.Duration(made)*time.Duration(len(r.changes)))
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
		c.due = now.Add(min(c.pauses.next(), resumeWithin))
		return false
	}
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
