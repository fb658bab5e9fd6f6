package relay

import (
	"cmp"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/lanes"
)

// selfReporter describes, for each renewal, this relay's settings and what keeps it from
// delivering. It has no state.
type selfReporter struct {
	*env
	balancer   *balancer
	privileges *privileges
	topology   *topology
	reach      *reach
	readiness  *readiness
	router     *router
	buffer     *buffer
	breaker    *breaker
	plan       *plan
	records    *records
	obedience  *obedience
}

const (
	// reportedKeys bounds the keys of one topic and destination in a report.
	reportedKeys = 100
	// routedTopics bounds [selfreport.Announcement].Routed.
	routedTopics = 32
)

// lines returns the lines of a renewal. read is how this relay reads, and optional says that
// it asks for no lanes in order to tail.
func (s selfReporter) lines(read string, optional bool, now time.Time) []string {
	lines := withRead(s.marked(s.reach.unreachable(now)), read)
	r := selfreport.Report{Error: safeError(s.health.err), Hint: CleanText(HintOf(s.health.err), maxErrorBytes)}
	r.ShortLease, r.Fleet = s.cfg.Lease < 2*s.cfg.PublishTimeout, s.announcement(now)
	r.Fleet.TailIsOptional = optional
	r.Outages, r.Partial = s.outages(now)
	for _, f := range s.breaker.failing() {
		r.Failing = append(r.Failing, selfreport.Failing(f))
	}
	for name, t := range s.router.topics {
		if t.route == nil {
			r.NoRoute = append(r.NoRoute, name)
		}
	}
	slices.Sort(r.NoRoute)
	r.Drains = s.metrics.drains.watch(s.records.waits(), now)
	return r.Attach(lines)
}

func (s selfReporter) announcement(now time.Time) *selfreport.Announcement {
	a := &selfreport.Announcement{
		Active: s.cfg.Active, LeaseMillis: s.cfg.Lease.Milliseconds(),
		OneIsEnough: s.balancer.oneIsEnough(s.router.routes, now) && !s.readiness.onTrial,
		Spread:      s.share.databases > 1, Reaches: s.reach.answers(now), Delivers: s.reach.delivers(now),
		Routed: s.routed(now), Serves: map[string]bool{}, Obeys: s.obedience.obeyed,
	}
	a.Names = s.router.announcedNames()
	for _, d := range s.router.destinations { // a hash must not bring lanes back to a relay that has failed with them
		a.Spread = a.Spread && d.isClosed()
	}
	for _, other := range s.balancer.others() {
		if other.Says == nil {
			continue
		}
		for _, name := range other.Says.Unopened {
			p := s.topology.pump(name)
			a.Serves[name] = p != nil && p.health.leased.Load()
		}
	}
	s.describe(a)
	return a
}

// describe is [balancer].describe. A database that a reload has added may stay unopened.
func (s selfReporter) describe(a *selfreport.Announcement) {
	a.Routes, a.Branches, a.Standby = s.plan.announced, s.plan.branches, s.balancer.arbiter.Standby
	a.Branches.Refused, a.Denied, a.Unopened = s.records.misconfigured(), safeError(s.privileges.denied), nil
	a.Competes = s.db.Claim == ClaimCompeting
	for _, p := range s.topology.pumps {
		if p.added.IsZero() && !p.health.opened.Load() && len(a.Unopened) < lanes.MaxUnreachable {
			a.Unopened = append(a.Unopened, p.db.Name)
		}
	}
}

// routes reports whether the latest routes take a stored topic.
func (s selfReporter) routes(topic string) bool {
	return s.router.match(s.plan.routes, s.router.parse(topic)) != nil
}

// routed returns [selfreport.Announcement].Routed. What others lack comes first, so that it is not cut.
func (s selfReporter) routed(now time.Time) (names []string) {
	busy := s.router.busyTopics(s.records.active(), now)
	var lacked []string
	for _, other := range s.balancer.others() {
		lacked = append(lacked, other.report.NoRoute...)
		if other.Says != nil && slices.Contains(busy, other.Says.Standby.Subject) {
			lacked = append(lacked, other.Says.Standby.Subject)
		}
	}
	for _, name := range slices.Concat(lacked, busy) {
		if len(names) < routedTopics && !slices.Contains(names, name) && s.routes(name) {
			names = append(names, name)
		}
	}
	return names
}

// marked adds to the list of what this relay cannot reach that it stands by, if it does. An older
// release would still leave it lanes during an outage, unless the list is full.
func (s selfReporter) marked(unreachable []string) []string {
	if s.balancer.standby() == nil {
		return unreachable
	}
	unreachable, marks := unreachable[:min(len(unreachable), lanes.MaxUnreachable-1)], 1
	if slices.ContainsFunc(s.balancer.all, func(m lanes.Member) bool { return m.Says == nil }) {
		marks = lanes.MaxUnreachable - len(unreachable)
	}
	return append(slices.Repeat([]string{selfreport.Yields}, marks), unreachable...)
}

// outages lists the destinations that are down, the longest outage first.
func (s selfReporter) outages(now time.Time) (all []selfreport.Outage, partial bool) {
	down := map[*destination]*selfreport.Outage{}
	for _, d := range s.router.destinations {
		if d.isDown() {
			down[d] = &selfreport.Outage{
				Broker: d.brokerName, Destination: s.safeName(d), Seconds: int64(now.Sub(d.judge.Since()).Seconds()),
				Cause: safeError(d.judge.Cause()), Hint: CleanText(HintOf(d.judge.Cause()), maxErrorBytes), Keys: map[string][]string{},
				WaitID: d.judge.Until().UnixMilli(),
			}
			if wait := d.judge.Until().Sub(now); wait > 0 && !s.breaker.pauses.destination(d) {
				down[d].RetrySeconds, down[d].Asked = int64((wait+time.Second-1)/time.Second), d.judge.Asked()
			}
		}
	}
	if len(down) == 0 {
		return nil, false
	}
	for name, t := range s.router.topics {
		if o := down[t.dest]; o != nil {
			o.Topics = append(o.Topics, name)
		}
	}
	waits := func(d *destination, topic, key string) {
		switch keys, hash := down[d].Keys, HashKey(key); {
		case slices.Contains(keys[topic], hash):
		case len(keys[topic]) < reportedKeys:
			keys[topic] = append(keys[topic], hash)
		default:
			partial = true
		}
	}
	for _, it := range s.buffer.items {
		if down[it.dest] != nil && it.queue.topic.dest == nil {
			waits(it.dest, it.row.Topic, cmp.Or(it.row.Key.Key, it.row.EventID.String()))
		}
	}
	for d, o := range down {
		for event := range d.judge.Failing() {
			if k := event.key; !slices.Contains(o.Topics, k.Topic) {
				waits(d, k.Topic, k.Key)
			}
		}
		all = append(all, *o)
	}
	slices.SortFunc(all, func(a, b selfreport.Outage) int {
		return cmp.Or(cmp.Compare(b.Seconds, a.Seconds), cmp.Compare(a.Broker, b.Broker), cmp.Compare(a.Destination, b.Destination))
	})
	return all, partial
}

// leaseOf returns how long the relay with this report may be silent. An older relay does not announce
// its lease. Unless it reports a short one, it has at least twice the publish timeout.
func leaseOf(report selfreport.Report, cfg *Config) time.Duration {
	switch {
	case report.Fleet != nil:
		return time.Duration(report.Fleet.LeaseMillis) * time.Millisecond
	case report.ShortLease:
		return cfg.Lease
	}
	return 2 * cfg.PublishTimeout
}
