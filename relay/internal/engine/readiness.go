package engine

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/lanes"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Ready returns an error while this relay should not replace another one. That is so while it has
// never reached a broker, a destination or a database that another relay of the same outbox reaches,
// while it lacks a route or a privilege for that relay's events, and if each database has lanes that
// are missing and cannot be restored. It asks no database.
func (r *Relay) Ready() error {
	var missing error
	complete := false
	for _, p := range r.topology.Load().pumps {
		if err := p.unready(); err != nil {
			return p.named(err)
		}
		complete = complete || p.Health.Vacancy.Load() == nil
		missing = fmt.Errorf(`database %q: lanes cannot be claimed: run "postrider migrate up"`, p.DB.Name)
	}
	if complete {
		return nil
	}
	return missing
}

// readiness finds the reasons for which one database keeps the relay from being ready. A rollout
// should stop at a relay that fails where others succeed, but go on if the broker is down for all.
//
// A check does not show a wrong signing secret or a missing stream. So a relay that has never
// delivered to a broker is on trial while others do: it asks for a share of the lanes, and is not
// ready. The trial ends with its first delivery, or after a lease in which its lanes had no event.
// Once it has failed where another relay succeeded, only a delivery or that relay's end clears it.
type readiness struct {
	*env.Env
	balancer *membership.Balancer
	reach    *reach
	doubts   *doubts

	trialEnds time.Time
	hadLanes  bool
	onTrial   bool
	refuted   map[string]refutation // by broker
}

// refutation is a failure at a destination that another relay reached.
type refutation struct {
	witness string // that relay's instance
	err     error
}

// heard judges the last renewal. It reports whether the next should come soon, because a trial is
// running, or has ended and the others must learn that.
func (r *readiness) heard(now time.Time) (hurry bool) {
	found, others, was := []doubt{}, r.balancer.Others(), r.onTrial
	if r.onTrial = false; len(r.balancer.Live) > 0 {
		self := r.balancer.Live[0]
		if r.trialEnds.IsZero() || !r.hadLanes && self.Lanes > 0 && now.Before(r.trialEnds) {
			r.trialEnds, r.hadLanes = now.Add(r.Cfg.Lease), self.Lanes > 0
		}
		found = append(found, r.lacks(self, others)...)
		for _, entry := range self.Unreachable {
			found = append(found, r.doubtsAbout(strings.TrimPrefix(entry, lanes.ProbeMark), others)...)
		}
		trials := r.trials(others, now)
		found, r.onTrial = append(found, trials...), len(trials) > 0 && len(self.Unreachable) == 0
	}
	first := r.doubts.replace(found)
	if first && !r.balancer.Arbiter.Standby.Unfit() { // the balancer logs that
		r.Log.Warn("not ready", "cause", r.doubts.proven(),
			errclass.HintAttr("compare this relay's network rules, addresses and secrets with those of the other relay"))
	}
	return r.onTrial && now.Before(r.trialEnds) || was && !r.onTrial
}

// lacks returns a doubt if package lanes has found this relay unfit, or awaits an answer for that.
func (r *readiness) lacks(self membership.Peer, others []membership.Peer) []doubt {
	if r.balancer.Arbiter.Standby.Unfit() {
		return []doubt{{proven: true, err: r.balancer.Standby()}}
	}
	for _, name := range self.Says.Unopened {
		for _, other := range others {
			if other.Says.OwesAnswer(name) {
				return []doubt{{err: fmt.Errorf("database %q not opened yet, and the relay on %s may serve it", name, other.Host)}}
			}
		}
	}
	return nil
}

// doubtsAbout weighs the answers to a name that this relay lists as unreachable.
func (r *readiness) doubtsAbout(name string, others []membership.Peer) (found []doubt) {
	t, never := r.reach.never[name]
	if !never {
		return nil
	}
	what, checked := fmt.Sprintf("broker %q", t.broker), t.broker
	if t.destination != nil {
		what, checked = fmt.Sprintf("destination %q of %s", r.SafeName(t.destination), what), ""
	}
	for _, other := range others {
		switch reaches, _ := other.Answer(name); {
		case reaches || other.DeliversTo(t.broker):
			err := fmt.Errorf("%s not reached yet, although the relay on %s reaches it", what, other.Host)
			if found = append(found, doubt{checked, true, err}); reaches && t.destination != nil {
				r.refuted[t.broker] = refutation{other.Instance, err}
			}
		case other.Owes(name):
			found = append(found, doubt{checked, false, fmt.Errorf("%s not reached yet, and the relay on %s is still checking it", what, other.Host)})
		}
	}
	return found
}

// trials returns a doubt for each broker at which this relay is on trial.
func (r *readiness) trials(others []membership.Peer, now time.Time) (found []doubt) {
	for _, broker := range brokersOf(r.reach.router.Routes) {
		refuted := r.refuted[broker]
		delivers := func(p membership.Peer) bool {
			return p.DeliversTo(broker) || p.Says != nil && slices.Contains(p.Says.Delivers, brokerEntry(broker))
		}
		switch {
		case !r.reach.accepted[broker].IsZero():
		case slices.ContainsFunc(others, func(p membership.Peer) bool { return p.Instance == refuted.witness }):
			found = append(found, doubt{proven: true, err: refuted.err})
		case r.balancer.Testable && now.Before(r.trialEnds) && slices.ContainsFunc(others, delivers):
			found = append(found, doubt{err: fmt.Errorf("broker %q has not accepted an event of this relay yet", broker)})
		}
	}
	return found
}

// doubt is a reason for which a relay is not ready.
type doubt struct {
	broker string // whose first answer ends the doubt; "" for a destination
	proven bool   // otherwise the evidence is still awaited
	err    error
}

// doubts passes the doubts of one database to [Relay.Ready]. It is safe for concurrent use.
type doubts struct {
	list atomic.Pointer[[]doubt] // nil until the other relays have been asked
}

// replace reports whether the new doubts are the first that are proven.
func (d *doubts) replace(list []doubt) (first bool) {
	before := d.proven()
	d.list.Store(&list)
	return before == nil && d.proven() != nil
}

func (d *doubts) proven() error {
	if list := d.list.Load(); list != nil {
		if i := slices.IndexFunc(*list, func(x doubt) bool { return x.proven }); i >= 0 {
			return (*list)[i].err
		}
	}
	return nil
}

// unready returns why this database keeps the relay from being ready. It runs outside the loop. A
// database that cannot be opened tells nothing about other relays, and so does not.
func (p *pump) unready() error {
	unreached := func(broker string) bool {
		s := p.contact.State(broker, time.Time{})
		return !s.Reached && !s.FailingSince.IsZero()
	}
	if list := p.doubts.list.Load(); list != nil {
		for _, d := range *list {
			if d.broker == "" || unreached(d.broker) {
				return d.err
			}
		}
		return nil
	}
	_, shared := p.DB.Store.(driver.Leaser)
	doubtful := p.Health.Opened.Load() || slices.ContainsFunc(brokersOf(p.plans.Latest.Load().Routes), unreached)
	if shared && doubtful && p.Health.Unopened.Load() == nil {
		return errors.New("the other relays have not been asked yet")
	}
	return nil
}

// privileges owns whether the database refuses what the routes need. It asks before the first
// renewal, and again while any relay of the outbox reports a refusal, which may then hold for all.
type privileges struct {
	*env.Env
	router *destinations.Router

	denied error
	next   time.Time
}

func (p *privileges) check(ctx context.Context) { p.denied = p.Denial(ctx, p.router.Routes) }

// heard follows each renewal.
func (p *privileges) heard(live []membership.Peer, now time.Time) {
	if now.Before(p.next) || !slices.ContainsFunc(live, func(m membership.Peer) bool { return m.Says != nil && m.Says.Denied != "" }) {
		return
	}
	p.next = now.Add(p.Cfg.PublishTimeout)
	routes := p.router.Routes
	p.Loop.Statement(p.Cfg.PublishTimeout, func(ctx context.Context) func() {
		denied := p.Denial(ctx, routes)
		return func() { p.denied = denied }
	})
}

// checkPrivileges returns an error if an open database refuses what the next routes need, and not
// what its present ones do.
func (t *topology) checkPrivileges(cfg *spec.Config, next []*routing.Route) error {
	for _, d := range cfg.Databases {
		p := t.pump(d.Name)
		if p == nil || !p.plans.InUse.Load() || !routing.Identical(p.DB.Store, d.Store) {
			continue
		}
		ctx := p.withLimits(context.Background())
		err := p.Denial(ctx, routing.NewPlan(cfg, d.Name, next).Routes)
		if err != nil && p.Denial(ctx, p.plans.Latest.Load().Routes) == nil {
			return p.named(err)
		}
	}
	return nil
}
