// Package branches sends the events of a topic to several places. The [Splitter] has the store replace
// each event by one copy for each branch, and the copies are then delivered like any other event.
//
// The [Registry] owns the stored record of each topic's branches. It guarantees that after a change of
// the routes, no event overtakes an earlier copy of its key.
package branches

import (
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/instant"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/poll"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/storeconn"
)

// Registry owns what the relay knows about the records of branches ([driver.Splitter]), and makes them
// agree with its routes. While a topic's record differs, none of its events is sent or split. Its
// copies are delivered all the same.
//
//	a fetch lists another record,            SetBranches succeeds, or
//	or Split is refused                      a fetch lists the route's record
//	───────────────────────► the topic waits ────────────────────────────────►
//	                           │          ▲
//	                           └──────────┘ copies of former branches wait
//
// Only a relay whose routes are in force changes a record (package lanes), and it keeps each
// branch that they do not end by name (registry_lack.go).
//
// A branch may take over from one that has already left the record, so that the store sees no change.
// A topic whose branches name former ones therefore also waits until this relay has seen that their
// copies are gone.
type Registry struct {
	*env.Env
	store      *adapter.Store
	bulk       bulk
	timeout    time.Duration // of one call
	sweep      time.Duration
	lease      *membership.Lease
	router     *destinations.Router
	buffer     *buffer.Buffer
	poller     *poll.Poller
	check      *ReadCheck
	expiry     *recordExpiry
	conditions *conditions
	events     Events

	listed  map[string]string         // by topic, as of the last read or the last change
	known   map[string]time.Time      // the topics that have had a record during this run, and when this relay last wrote it
	cleared map[string]*routing.Route // by topic, the route whose former branches had no copies under the listed record
	changes map[string]*recordChange  // the topics that wait
	next    time.Time                 // of the first call that is due
	many    bool                      // the last whole list had more than fewRecords, and no new one is wanted
	running bool
	failing bool
	current bool // a read has listed the records since this relay last gained lanes or doubted them

	amended     forks               // those that are not the route's own
	lacking     map[string][]string // by topic, the recorded branches that its route lacks
	lacks       []string
	loggedHold  bool // the last warning of a lack said that the whole topic waits
	wantsSurvey bool
	surveying   bool
	nextSurvey  time.Time
}

// Settings are the two that the registry needs.
type Settings struct{ PublishTimeout, SweepInterval time.Duration }

// NewRegistry returns a registry that knows no record.
func NewRegistry(cfg Settings, store *adapter.Store, c *storeconn.Connection, lease *membership.Lease,
	router *destinations.Router, b *buffer.Buffer, poller *poll.Poller, events Events,
) *Registry {
	r := &Registry{
		Env: c.Env, store: store, bulk: bulk{store.Bulk, store.Splitter}, timeout: cfg.PublishTimeout, sweep: cfg.SweepInterval,
		lease: lease, router: router, buffer: b, poller: poller, events: events,
	}
	r.check, r.expiry = &ReadCheck{registry: r}, &recordExpiry{Env: c.Env, store: store, registry: r, connection: c}
	r.conditions = &conditions{Env: c.Env, store: store.Conditions, registry: r}
	r.Reset()
	return r
}

// Check returns what each read must ask before its rows count.
func (r *Registry) Check() *ReadCheck { return r.check }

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

// Reset forgets all records, after a change of the server.
func (r *Registry) Reset() {
	r.check.reset()
	r.expiry.reset()
	r.conditions.reset()
	r.amended = forks{}
	r.listed, r.known, r.changes = map[string]string{}, map[string]time.Time{}, map[string]*recordChange{}
	r.cleared, r.running, r.failing, r.many = map[string]*routing.Route{}, false, false, false
	r.lacking, r.current, r.wantsSurvey, r.surveying = map[string][]string{}, false, true, false
	r.reportLacks()
}

// Read takes the controls of a read that lists all records, before its rows. A store that is no [driver.Splitter]
// has no copies, although it may share its controls with one.
func (r *Registry) Read(controls []driver.Control) {
	if r.bulk.splitter == nil {
		return
	}
	var changed []string
	if !r.current {
		r.current = true
		r.Loop.WakeBy(time.Now())
		for name := range r.listed {
			r.conditions.forget(name)
			changed = append(changed, name)
		}
	}
	count := 0
	for _, c := range controls {
		if c.Kind != driver.ControlBranches {
			continue
		}
		count++
		if r.listed[c.Name] != c.Reason {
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
	r.many = len(r.listed) > fewRecords && r.bulk.Records != nil
	r.review(changed)
}

// readSome takes what a look-up has found for some topics (lookup.go).
func (r *Registry) readSome(topics []string, controls []driver.Control) {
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
func (r *Registry) listAgain() { r.many = false }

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

func (r *Registry) list(topic, record string) {
	delete(r.cleared, topic)
	r.conditions.forget(topic)
	r.listed[topic] = record
	if record == "" {
		delete(r.listed, topic)
	}
	if !r.knows(topic) {
		r.known[topic] = time.Time{}
	}
}

// knows reports whether a topic has had a record during this run.
func (r *Registry) knows(topic string) bool {
	_, known := r.known[topic]
	return known
}

// Rerouted is told that the router has other routes.
func (r *Registry) Rerouted(now time.Time) {
	for _, c := range r.changes {
		c.restart(now)
	}
	r.next = now
	if r.many { // the records of silent topics may be outdated, so none is written before the next list
		r.current = false
		r.poller.ReadAgain(cadence.Unblocked)
	}
	r.listAgain()
	r.review(slices.AppendSeq(slices.Collect(maps.Keys(r.listed)), maps.Keys(r.changes)))
	r.surveyAgain(now)
}

// review compares the records of some topics with their routes. That a record is not listed proves
// nothing for a route with branches, because a [driver.MultiSchema] lists none of an idle schema.
func (r *Registry) review(topics []string) {
	began, ended, news := false, false, false
	for _, name := range topics {
		t, record := r.router.Topic(name), r.listed[name]
		fork := r.conditions.forkOf(t, record)
		if r.noteFork(t, record, fork) { // the wait begins anew, or a record that is no longer listed would be overwritten
			news, ended = true, r.end(name) || ended
		}
		switch {
		case r.amended.holds(name):
			began = true
			r.begin(name, time.Now())
		case t.Route == nil, !t.Fits(), record == fork.Record && !r.inherits(t):
			ended = r.end(name) || ended
		case record != "":
			began = true
			r.begin(name, time.Now())
		}
	}
	if news {
		r.reportLacks()
	}
	if began || news {
		r.buffer.DropWaitingTopics()
	}
	if ended || news {
		r.poller.ReadAgain(cadence.Unblocked)
		r.Loop.WakeBy(time.Now())
	}
}

// inherits reports whether copies may wait that the branches of a topic take over.
func (r *Registry) inherits(t *destinations.Topic) bool {
	return len(t.Route.Former) > 0 && r.cleared[t.Name] != t.Route
}

// Meet is told of each topic of which a read has brought a row. It saves the first split of a new
// topic with branches, which would fail.
func (r *Registry) Meet(t *destinations.Topic) {
	if t.Route.Record != "" && !r.knows(t.Name) && t.Fits() {
		r.begin(t.Name, time.Now())
	}
}

// refused is told that a split has met another record. If that is news, a fetch shows it first.
func (r *Registry) refused(t *destinations.Topic) {
	due := time.Now()
	if r.listed[t.Name] == r.conditions.inUse(t).Record {
		due = due.Add(recordPause)
	}
	r.begin(t.Name, due)
}

func (r *Registry) begin(topic string, due time.Time) {
	if r.changes[topic] != nil {
		return
	}
	due = instant.Later(due, r.known[topic].Add(recordPause))
	r.changes[topic] = &recordChange{due: due, finished: -1, pauses: backoff.Backoff{Base: 50 * time.Millisecond, Cap: r.sweep}}
	r.next = instant.Earlier(r.next, due)
	r.router.SetWait(topic, destinations.ForRecord, true)
}

// end reports whether the topic was waiting.
func (r *Registry) end(topic string) bool {
	c := r.changes[topic]
	if c == nil {
		return false
	}
	if len(c.waiting) > 0 {
		r.Log.Info("topic no longer waits for a change of its branches", "topic", topic)
	}
	delete(r.changes, topic)
	r.router.SetWait(topic, destinations.ForRecord, false)
	if len(r.changes) == 0 {
		r.noteHealth(nil)
	}
	return true
}

func (r *Registry) noteHealth(err error) {
	if err != nil || r.failing {
		r.Health.Note("branches", err)
	}
	r.failing = err != nil
}
