package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/engine/branches"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/lanes"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// selfReporter describes, for each renewal, this relay's settings and what keeps it from
// delivering. It has no state.
type selfReporter struct {
	*env.Env
	balancer   *membership.Balancer
	privileges *privileges
	topology   *topology
	reach      *reach
	readiness  *readiness
	router     *destinations.Router
	buffer     *buffer.Buffer
	breaker    *destinations.Breaker
	plan       *routing.Plan
	records    *branches.BranchRegistry
	obedience  *pauseAck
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
	lines := membership.WithRead(s.marked(s.reach.unreachable(now)), read)
	r := selfreport.Report{Error: errclass.SafeError(s.Health.Err), Hint: errclass.CleanText(errclass.HintOf(s.Health.Err), errclass.MaxErrorBytes)}
	r.ShortLease, r.Fleet = s.Cfg.Lease < 2*s.Cfg.PublishTimeout, s.announcement(now)
	r.Fleet.TailIsOptional = optional
	r.Outages, r.Partial = s.outages(now)
	for _, f := range s.breaker.Failing() {
		r.Failing = append(r.Failing, selfreport.Failing(f))
	}
	for name, t := range s.router.Topics {
		if t.Route == nil {
			r.NoRoute = append(r.NoRoute, name)
		}
	}
	slices.Sort(r.NoRoute)
	r.Drains = s.Metrics.Drains.Watch(s.records.Waits(), now)
	return r.Attach(lines)
}

func (s selfReporter) announcement(now time.Time) *selfreport.Announcement {
	a := &selfreport.Announcement{
		Active: s.Cfg.Active, LeaseMillis: s.Cfg.Lease.Milliseconds(),
		OneIsEnough: s.balancer.OneIsEnough(s.router.Routes, now) && !s.readiness.onTrial,
		Spread:      s.Share.Databases > 1, Reaches: s.reach.answers(now), Delivers: s.reach.delivers(now),
		Routed: s.routed(now), Serves: map[string]bool{}, Obeys: s.obedience.obeyed,
	}
	a.Names = s.router.AnnouncedNames()
	for _, d := range s.router.Destinations { // a hash must not bring lanes back to a relay that has failed with them
		a.Spread = a.Spread && d.IsClosed()
	}
	for _, other := range s.balancer.Others() {
		if other.Says == nil {
			continue
		}
		for _, name := range other.Says.Unopened {
			p := s.topology.pump(name)
			a.Serves[name] = p != nil && p.Health.Leased.Load()
		}
	}
	s.describe(a)
	return a
}

// describe is [balancer].describe. A database that a reload has added may stay unopened.
func (s selfReporter) describe(a *selfreport.Announcement) {
	a.Routes, a.Branches, a.Standby = s.plan.Announced, s.plan.Branches, s.balancer.Arbiter.Standby
	a.Branches.Refused, a.Denied, a.Unopened = s.records.Misconfigured(), errclass.SafeError(s.privileges.denied), nil
	a.Competes = s.DB.Claim == spec.ClaimCompeting
	for _, p := range s.topology.pumps {
		if p.added.IsZero() && !p.Health.Opened.Load() && len(a.Unopened) < lanes.MaxUnreachable {
			a.Unopened = append(a.Unopened, p.DB.Name)
		}
	}
}

// routes reports whether the latest routes take a stored topic.
func (s selfReporter) routes(topic string) bool {
	return s.router.Match(s.plan.Routes, s.router.Parse(topic)) != nil
}

// routed returns [selfreport.Announcement].Routed. What others lack comes first, so that it is not cut.
func (s selfReporter) routed(now time.Time) (names []string) {
	busy := s.router.BusyTopics(s.records.Active(), now)
	var lacked []string
	for _, other := range s.balancer.Others() {
		lacked = append(lacked, other.Report.NoRoute...)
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
	if s.balancer.Standby() == nil {
		return unreachable
	}
	unreachable, marks := unreachable[:min(len(unreachable), lanes.MaxUnreachable-1)], 1
	if slices.ContainsFunc(s.balancer.All, func(m lanes.Member) bool { return m.Says == nil }) {
		marks = lanes.MaxUnreachable - len(unreachable)
	}
	return append(slices.Repeat([]string{selfreport.Yields}, marks), unreachable...)
}

// outages lists the destinations that are down, the longest outage first.
func (s selfReporter) outages(now time.Time) (all []selfreport.Outage, partial bool) {
	down := map[*state.Destination]*selfreport.Outage{}
	for _, d := range s.router.Destinations {
		if d.IsDown() {
			down[d] = &selfreport.Outage{
				Broker: d.BrokerName, Destination: s.SafeName(d), Seconds: int64(now.Sub(d.Judge.Since()).Seconds()),
				Cause: errclass.SafeError(d.Judge.Cause()), Hint: errclass.CleanText(errclass.HintOf(d.Judge.Cause()), errclass.MaxErrorBytes), Keys: map[string][]string{},
				WaitID: d.Judge.Until().UnixMilli(),
			}
			if wait := d.Judge.Until().Sub(now); wait > 0 && !s.breaker.Pauses.Destination(d) {
				down[d].RetrySeconds, down[d].Asked = int64((wait+time.Second-1)/time.Second), d.Judge.Asked()
			}
		}
	}
	if len(down) == 0 {
		return nil, false
	}
	for name, t := range s.router.Topics {
		if o := down[t.Dest]; o != nil {
			o.Topics = append(o.Topics, name)
		}
	}
	waits := func(d *state.Destination, topic, key string) {
		switch keys, hash := down[d].Keys, naming.HashKey(key); {
		case slices.Contains(keys[topic], hash):
		case len(keys[topic]) < reportedKeys:
			keys[topic] = append(keys[topic], hash)
		default:
			partial = true
		}
	}
	for _, it := range s.buffer.Items {
		if down[it.Dest] != nil && it.Queue.Topic.Dest == nil {
			waits(it.Dest, it.Row.Topic, cmp.Or(it.Row.Key.Key, it.Row.EventID.String()))
		}
	}
	for d, o := range down {
		for event := range d.Judge.Failing() {
			if k := event.Key; !slices.Contains(o.Topics, k.Topic) {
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
