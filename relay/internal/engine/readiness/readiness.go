// Package readiness decides whether a relay may replace another one, as in a rolling update. It owns
// what this relay can reach, compared with the other relays of its outbox: its brokers, their
// destinations, and the privileges in the database.
package readiness

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/lanes"
)

// Readiness finds the reasons for which one database keeps the relay from being ready. A rollout
// should stop at a relay that fails where others succeed, but go on if the broker is down for all.
//
// A check does not show a wrong signing secret or a missing stream. So a relay that has never
// delivered to a broker is on trial while others do: it asks for a share of the lanes, and is not
// ready. The trial ends with its first delivery, or after a lease in which its lanes had no event.
// Once it has failed where another relay succeeded, only a delivery or that relay's end clears it.
type Readiness struct {
	*env.Env
	cfg      Settings
	balancer *membership.Balancer
	reach    *reach
	doubts   *Doubts

	trialEnds time.Time
	hadLanes  bool
	onTrial   bool
	refuted   map[string]refutation // by broker
}

// Settings are the two that the package needs.
type Settings struct{ Lease, PublishTimeout time.Duration }

// New returns the readiness of one run, which reports to doubts.
func New(cfg Settings, checks *BrokerChecks, doubts *Doubts, balancer *membership.Balancer, router *destinations.Router, breaker *destinations.Breaker) *Readiness {
	e := router.Env
	return &Readiness{
		Env: e, cfg: cfg, balancer: balancer, doubts: doubts, refuted: map[string]refutation{},
		reach: &reach{Env: e, cfg: cfg, checks: checks, balancer: balancer, router: router, breaker: breaker, accepted: map[string]time.Time{}},
	}
}

// OnTrial reports whether the relay needs events to show that it can deliver.
func (r *Readiness) OnTrial() bool { return r.onTrial }

// Unreachable returns what the next renewal lists as out of this relay's reach.
func (r *Readiness) Unreachable(now time.Time) []string { return r.reach.unreachable(now) }

// FailingLanes returns those whose events wait for a destination on that list.
func (r *Readiness) FailingLanes() driver.Lanes { return r.reach.failing }

// Announce adds this relay's answers to the lists of the others.
func (r *Readiness) Announce(a *selfreport.Announcement, now time.Time) {
	a.Reaches, a.Delivers = r.reach.answers(now), r.reach.delivers(now)
}

// refutation is a failure at a destination that another relay reached.
type refutation struct {
	witness string // that relay's instance
	err     error
}

// Heard judges the last renewal. It reports whether the next should come soon, because a trial is
// running, or has ended and the others must learn that.
func (r *Readiness) Heard(now time.Time) (hurry bool) {
	r.reach.heard(now)
	found, others, was := []doubt{}, r.balancer.Others(), r.onTrial
	r.onTrial = false
	if len(r.balancer.Live()) > 0 {
		self := r.balancer.Live()[0]
		gotFirstLanes := !r.hadLanes && self.Lanes > 0
		if r.trialEnds.IsZero() || gotFirstLanes && now.Before(r.trialEnds) {
			r.trialEnds, r.hadLanes = now.Add(r.cfg.Lease), self.Lanes > 0
		}
		found = append(found, r.lacks(self, others)...)
		for _, entry := range self.Unreachable {
			found = append(found, r.doubtsAbout(strings.TrimPrefix(entry, lanes.ProbeMark), others)...)
		}
		trials := r.trials(others, now)
		found, r.onTrial = append(found, trials...), len(trials) > 0 && len(self.Unreachable) == 0
	}
	first := r.doubts.replace(found)
	if first && !r.balancer.Verdict().Unfit() { // the balancer logs that
		r.Log.Warn("not ready", "cause", r.doubts.proven(),
			errclass.HintAttr("compare this relay's network rules, addresses and secrets with those of the other relay"))
	}
	if r.onTrial {
		return now.Before(r.trialEnds)
	}
	return was
}

// lacks returns a doubt if package lanes has found this relay unfit, or awaits an answer for that.
func (r *Readiness) lacks(self membership.Peer, others []membership.Peer) []doubt {
	if r.balancer.Verdict().Unfit() {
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
func (r *Readiness) doubtsAbout(name string, others []membership.Peer) (found []doubt) {
	t, never := r.reach.never[name]
	if !never {
		return nil
	}
	what, checked := fmt.Sprintf("broker %q", t.broker), t.broker
	if t.destination != nil {
		what, checked = fmt.Sprintf("destination %q of %s", t.destination.SafeName(r.Redact), what), ""
	}
	for _, other := range others {
		switch reaches, _ := other.Answer(name); {
		case reaches || other.DeliversTo(t.broker):
			err := fmt.Errorf("%s not reached yet, although the relay on %s reaches it", what, other.Host)
			found = append(found, doubt{checked, true, err})
			if reaches && t.destination != nil {
				r.refuted[t.broker] = refutation{other.Instance, err}
			}
		case other.Owes(name):
			found = append(found, doubt{checked, false, fmt.Errorf("%s not reached yet, and the relay on %s is still checking it", what, other.Host)})
		}
	}
	return found
}

// trials returns a doubt for each broker at which this relay is on trial.
func (r *Readiness) trials(others []membership.Peer, now time.Time) (found []doubt) {
	for _, broker := range r.reach.router.Routes().Brokers() {
		refuted := r.refuted[broker]
		delivers := func(p membership.Peer) bool {
			return p.DeliversTo(broker) || p.Says != nil && slices.Contains(p.Says.Delivers, brokerEntry(broker))
		}
		switch {
		case !r.reach.accepted[broker].IsZero():
		case slices.ContainsFunc(others, func(p membership.Peer) bool { return p.Instance == refuted.witness }):
			found = append(found, doubt{proven: true, err: refuted.err})
		case r.balancer.Testable() && now.Before(r.trialEnds) && slices.ContainsFunc(others, delivers):
			found = append(found, doubt{err: fmt.Errorf("broker %q has not accepted an event of this relay yet", broker)})
		}
	}
	return found
}
