package relay

import (
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/lanes"
)

// reach compares what this relay reaches with what the other relays of its outbox do. A
// destination can be down for one relay alone, because of a firewall, a route or a wrong secret.
//
// Each relay lists in its renewals what it cannot reach: a destination that has been down for half
// a lease, or its whole broker if that fails its check or is silent too. The others answer with
// evidence: a check of their own, or an event that the destination has accepted since. The lists and
// answers decide who gets lanes (package lanes), and whether a relay is ready (readiness.go).
type reach struct {
	*env
	contact  *contact
	balancer *balancer
	router   *router
	breaker  *breaker

	accepted map[string]time.Time // when each broker last accepted an event
	failing  Lanes                // those whose events wait for a listed destination
	never    map[string]target    // what is listed and has never been reached, by its name in the list
	asked    map[string]time.Time // since when another relay has listed a destination
}

// target is a broker, or one of its destinations.
type target struct {
	broker      string
	destination *destination
}

func brokerEntry(name string) string { return selfreport.BrokerMark + HashKey(name) }

// brokersOf returns the names of the brokers to which routes lead.
func brokersOf(routes []*route) (names []string) {
	for _, r := range routes {
		if r.Broker != "" { // a sink has no name
			names = append(names, r.Broker)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// unreachable returns the list for the next renewal. Brokers come first, so that they are not cut.
func (r *reach) unreachable(now time.Time) []string {
	r.failing, r.never = Lanes{}, map[string]target{}
	r.noteAccepted()
	// A broker whose check fails although it takes events is not down.
	fails := func(broker string, s contactState) bool {
		return !s.failingSince.IsZero() && r.accepted[broker].Before(s.failingSince)
	}
	down, members := map[string]bool{}, r.balancer.sharing
	var brokers, destinations []string
	for _, d := range r.router.destinations {
		if d.isClosed() || r.breaker.pauses.destination(d) { // no peer tries a paused one either
			d.outage.Reset()
			continue
		}
		s := r.contact.state(d.brokerName, earliest(d.judge.Since(), now.Add(-r.cfg.Lease/2)))
		ended := s.recovered
		if d.hangs() { // a call from before the recovery may time out after it
			ended = ended.Add(r.cfg.PublishTimeout)
		}
		d.outage.BrokerRecovered(ended)
		switch entry := r.entry(d, members, now); {
		case entry == "" && d.outage.Recovered() && d.isOpen() && len(members) > 0 && members[0].Lanes == 0:
			r.breaker.endPause(d) // a standby would otherwise keep to it after a takeover
		case entry == "":
		case fails(d.brokerName, s), d.hangs() && s.awaitedSince(d.judge.Since()) && r.accepted[d.brokerName].Before(d.judge.Since()):
			down[d.brokerName] = true
		default:
			destinations = append(destinations, entry)
			if r.failing.Add(d.outage.Lane()); d.accepted.IsZero() {
				r.never[HashKey(d.id)] = target{d.brokerName, d}
			}
		}
	}
	for _, name := range brokersOf(r.router.routes) {
		s := r.contact.state(name, time.Time{})
		if down[name] || fails(name, s) && (!s.Reached || now.Sub(s.failingSince) > r.cfg.Lease/2) {
			if brokers = append(brokers, brokerEntry(name)); !s.Reached {
				r.never[brokerEntry(name)] = target{broker: name}
			}
		}
	}
	slices.Sort(destinations)
	all := slices.Concat(brokers, destinations)
	return all[:min(len(all), lanes.MaxUnreachable)]
}

func (r *reach) noteAccepted() {
	for _, d := range r.router.destinations {
		if d.brokerName != "" {
			r.accepted[d.brokerName] = latest(r.accepted[d.brokerName], d.accepted)
		}
	}
}

// delivers returns [selfreport.Announcement].Delivers.
func (r *reach) delivers(now time.Time) (names []string) {
	for broker, at := range r.accepted {
		if now.Sub(at) < r.cfg.Lease/2 && len(names) < lanes.MaxUnreachable {
			names = append(names, brokerEntry(broker))
		}
	}
	return names
}

// entry returns how to list a destination that is down, or "". Two outages are listed at once: one
// that another relay lists, so that its lanes do not come here, and one before the first delivery.
func (r *reach) entry(d *destination, members []lanes.Member, now time.Time) string {
	name, lasted := HashKey(d.id), now.Sub(d.judge.Since())
	switch {
	case d.judge.Asked(): // it has answered, and another relay should not try it during the wait
		lasted = d.outage.LastFailure().Sub(d.judge.Since())
	case r.accepted[d.brokerName].IsZero():
		lasted = r.cfg.Lease
	case d.hangs(): // it was silent before the first timeout too
		lasted += r.cfg.PublishTimeout
	}
	if _, listed := r.asked[name]; !listed && !d.outage.Listed() && lasted <= r.cfg.Lease/2 {
		return ""
	}
	return d.outage.Advance(name, members, d.judge.Until(), now, r.cfg.Lease)
}

// answers returns [selfreport.Announcement].Reaches.
func (r *reach) answers(now time.Time) map[string]bool {
	if len(r.asked) == 0 {
		return nil
	}
	answers := map[string]bool{}
	for name := range r.asked {
		if selfreport.IsBroker(name) {
			answers[name] = false // unless this relay has such a broker
		}
	}
	for _, broker := range brokersOf(r.router.routes) {
		name := brokerEntry(broker)
		if _, asked := answers[name]; !asked {
			continue
		}
		s := r.contact.state(broker, now.Add(-r.cfg.Lease/2))
		if answers[name] = s.Reached && s.failingSince.IsZero(); answers[name] && now.Sub(s.checked) > r.cfg.Lease {
			delete(answers, name)
		}
	}
	for _, d := range r.router.destinations {
		if since, asked := r.asked[HashKey(d.id)]; asked && d.isClosed() && d.accepted.After(since) {
			answers[HashKey(d.id)] = true
		}
	}
	return answers
}

// heard notes what the other relays list.
func (r *reach) heard(now time.Time) {
	asked := map[string]time.Time{}
	for _, other := range r.balancer.others() {
		for _, entry := range other.Unreachable {
			name := strings.TrimPrefix(entry, lanes.ProbeMark)
			if asked[name] = now; !r.asked[name].IsZero() {
				asked[name] = r.asked[name]
			}
		}
	}
	r.asked = asked
}
