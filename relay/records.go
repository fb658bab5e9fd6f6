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
//	                           └──────────┘ copies of former branches wait, or a newer relay has other routes
//
// Relays whose routes differ would overwrite each other's records for as long as they run. So a
// relay leaves a record to one with newer routes (seniority.go). Where relays do not hear of each
// other, the time between two changes of a record grows.
//
// A branch may take over from one that has already left the record, so that the store sees no change.
// A topic whose branches name former ones therefore also waits until this relay has seen that their
// copies are gone.
//
// A record makes releases without branches refuse the outbox, but only when they open it. While a
// relay of such a release has a lease, every topic with branches therefore waits, and gets no record.
type records struct {
	*env
	router     *router
	buffer     *buffer
	membership *membership
	seniority  *seniority
	readAgain  func(now time.Time)

	listed  map[string]string        // by topic, as of the last read or the last change
	known   map[string]*recordPace   // the topics that have had a record during this run
	cleared map[string]*route        // by topic, the route whose former branches had no copies under the listed record
	changes map[string]*recordChange // the topics that wait
	next    time.Time                // of the first call that is due
	older   string                   // the host of an earlier release's relay, as of the last renewal
	running bool
	failing bool
}

// recordPace spaces this relay's changes of one record.
type recordPace struct {
	next   time.Time
	pauses backoff
}

// recordChange is a topic that waits for its record.
type recordChange struct {
	due      time.Time
	pauses   backoff
	waiting  []string // the former branches whose copies wait
	yieldsTo string   // the host of the relay with newer routes, or of an earlier release
	toOlder  bool     // it is the latter
	err      error
	// finished is the number of events that had left the outbox before the last call, or -1.
	finished int64
}

const (
	// recordRound bounds the calls whose results are applied together.
	recordRound = 250 * time.Millisecond
	// yieldFor is how soon a relay looks again whether the newer one is still there.
	yieldFor = 500 * time.Millisecond
)

func (r *records) reset() {
	r.listed, r.known, r.changes = map[string]string{}, map[string]*recordPace{}, map[string]*recordChange{}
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
	if r.known[topic] == nil {
		r.known[topic] = &recordPace{pauses: backoff{base: 100 * time.Millisecond, cap: 30 * time.Second}}
	}
}

// rerouted is told that other routes are in force.
func (r *records) rerouted(now time.Time) {
	r.seniority.rerouted(r.router.routes, now)
	for _, pace := range r.known {
		pace.restart()
	}
	r.reviewAll(now)
}

// heard follows each renewal.
func (r *records) heard(now time.Time) {
	if older := r.seniority.olderRelay(); older != r.older {
		r.older = older
		r.reviewAll(now)
	}
}

// branched reports whether the routes have branches, or the outbox may still have copies.
func (r *records) branched() bool { return r.seniority.digest != "" || len(r.listed) > 0 }

// barred reports whether the topics of a route wait for an earlier release's relay.
func (r *records) barred(rt *route) bool { return r.older != "" && rt.record != "" }

func (r *records) reviewAll(now time.Time) {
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
		case t.route == nil || !t.fits() || record == t.route.record && !r.barred(t.route) && !r.inherits(t):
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
	if r.known[t.name] == nil && t.fits() {
		r.begin(t.name, time.Now())
	}
}

// refused is told that a split has met another record. If that is news, a fetch shows it first.
func (r *records) refused(t *topic) {
	due := time.Now()
	if r.listed[t.name] == t.route.record {
		due = due.Add(yieldFor)
	}
	r.begin(t.name, due)
}

func (r *records) begin(topic string, due time.Time) {
	if r.changes[topic] != nil {
		return
	}
	if pace := r.known[topic]; pace != nil {
		due = latest(due, pace.next)
	}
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
	if len(c.waiting) > 0 || c.yieldsTo != "" {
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
func (r *records) active() bool { return r.db.Claim == ClaimCompeting || r.membership.serves() }

// step writes the records that are due.
func (r *records) step(now time.Time) {
	if len(r.changes) == 0 || r.running || r.loop.stopping || r.router.moving || !r.active() ||
		!r.membership.mayPublish(now) || !r.loop.reached(r.next, now) {
		return
	}
	var calls []*recordCall
	newer := r.seniority.newerRelay(r.membership.unowned())
	r.next = now.Add(time.Hour)
	for name, c := range r.changes {
		rt := r.router.topic(name).route
		switch {
		case r.barred(rt):
			if c.yield(r.older, true, now) {
				r.logWaits(name, c)
			}
		case now.Before(c.due):
		case newer != "" && r.known[name] != nil && r.listed[name] != rt.record:
			if c.yield(newer, false, now) {
				r.logWaits(name, c)
			}
		default:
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
			if r.listed[call.topic] == "" { // an earlier release may have opened the outbox since the last renewal
				r.membership.renewSoon()
			}
			r.list(call.topic, call.route.record)
			r.known[call.topic].changed(now)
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

func (p *recordPace) restart() {
	p.next = time.Time{}
	p.pauses.reset()
}

func (p *recordPace) changed(now time.Time) {
	if now.Sub(p.next) > 2*p.pauses.cap {
		p.pauses.reset()
	}
	p.next = now.Add(p.pauses.next())
}

func (c *recordChange) restart(now time.Time) {
	c.due, c.waiting, c.finished = now, nil, -1
	c.pauses.reset()
}

// yield reports whether the wait is new.
func (c *recordChange) yield(host string, older bool, now time.Time) bool {
	first := c.yieldsTo == "" || c.toOlder != older
	c.due, c.yieldsTo, c.toOlder, c.waiting, c.err = now.Add(yieldFor), host, older, nil, nil
	return first
}

// postpone reports whether the wait is for other copies than before.
func (c *recordChange) postpone(call *recordCall, finished int64, now time.Time, rest time.Duration) bool {
	if c.yieldsTo, c.err = "", call.err; c.err != nil {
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
		if c.err != nil || c.yieldsTo == "" && c.finished != r.metrics.finished() {
			return true
		}
	}
	return r.running
}
