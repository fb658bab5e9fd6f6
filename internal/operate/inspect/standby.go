package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

// brokenStandby is about the outages that a relay has alone. It hands its lanes to another relay, so
// no event waits, and nothing else would tell until that other relay stops. told are the outages
// for which events wait at this relay.
func brokenStandby(s *Status, r Relay, told []selfreport.Outage) (all []Concern) {
	if r.expired || r.competes() {
		return nil
	}
	for _, o := range s.withoutPaused(slices.Clone(r.report.Outages)) {
		same := func(other selfreport.Outage) bool {
			return other.Broker == o.Broker && other.Destination == o.Destination
		}
		works := func(other Relay) bool { return other.delivers() && !slices.ContainsFunc(other.report.Outages, same) }
		if o.Customer || o.Refused || o.Broker == "" || slices.ContainsFunc(told, same) || !slices.ContainsFunc(s.Relays, works) {
			continue
		}
		one := outage{Outage: o, database: s.Name, host: s.hosts[o.Destination]}
		all = append(all, Concern{
			Kind: "standby", Place: place([]outage{one}), Cause: o.Cause,
			Text: fmt.Sprintf("The standby relay on %s has not reached destination %s of broker %q for %s",
				r.name(), one.name(), o.Broker, lastedText(o)),
			Hint: capital(cmp.Or(o.Hint, "check its network and credentials")) +
				". Another relay delivers, but this one could not take over. It tries again with later events.",
		})
	}
	return all[:min(len(all), maxCauses)]
}

// settleSeconds is how long a new relay may take for its first checks, so that a deploy raises nothing.
const settleSeconds = 10

// failsCheck reports whether the relay lists a broker as out of its reach.
func (r Relay) failsCheck(broker string) bool {
	return slices.Contains(r.report.Unreachable, selfreport.BrokerMark+naming.HashKey(broker))
}

// reaches reports whether the relay has answered that it reaches a broker which another relay lacks.
func (r Relay) reaches(broker string) bool {
	return r.report.Fleet != nil && r.report.Fleet.Reaches[selfreport.BrokerMark+naming.HashKey(broker)]
}

// unreached returns the brokers that the relay has never reached, once it has had time for that.
func (r Relay) unreached() []selfreport.Outage {
	if r.StartedSeconds < settleSeconds {
		return nil
	}
	return r.report.Unreached
}

// kindOfLack is "standby" for a relay that could not take over from another, and otherwise "note".
func kindOfLack(s *Status, r Relay) string {
	works := func(other Relay) bool {
		return other.Instance != r.Instance && other.delivers() && !slices.ContainsFunc(other.report.Unreachable, selfreport.IsBroker)
	}
	if r.StartedSeconds >= settleSeconds && slices.ContainsFunc(s.Relays, works) {
		return "standby"
	}
	return "note"
}

// unreachedBrokers is about the brokers that a relay has never reached.
func unreachedBrokers(s *Status, r Relay) (all []Concern) {
	for _, o := range r.unreached() {
		works := func(other Relay) bool { return other.delivers() && other.reaches(o.Broker) }
		if !slices.ContainsFunc(s.Relays, works) {
			all = append(all, Unreached(o.Broker, o.Cause, o.Hint))
			continue
		}
		all = append(all, Concern{
			Kind: "standby", Text: fmt.Sprintf("The relay on %s has never reached broker %q", r.name(), o.Broker), Cause: o.Cause, unreached: o.Broker,
			Hint: capital(cmp.Or(o.Hint, "check its address and credentials")) + ". Another relay delivers, but this one could not take over.",
		})
	}
	return all
}

// Unreached is about a broker that no relay is known to have reached.
func Unreached(broker, cause, hint string) Concern {
	return Concern{
		Kind: "down", Text: fmt.Sprintf("Broker %q has not answered since the relay started", broker), Cause: cause, Broker: broker, unreached: broker,
		Hint: cmp.Or(hint, "Check its address and credentials. Its events wait in the outbox."),
	}
}

// lostRelays returns those that the live relays remember.
func lostRelays(relays []Relay) []selfreport.LostRelay {
	var all []selfreport.LostRelay
	for _, r := range relays {
		for _, lost := range r.report.Lost {
			if !r.expired && !slices.ContainsFunc(all, func(other selfreport.LostRelay) bool { return other.Instance == lost.Instance }) {
				all = append(all, lost)
			}
		}
	}
	slices.SortStableFunc(all, func(a, b selfreport.LostRelay) int { return b.At.Compare(a.At) })
	return all
}

// lostConcerns is about relays that have ended without a clean stop. That is a note, unless fewer run than the setting active asks for.
func lostConcerns(s *Status) []Concern {
	if len(s.Lost) == 0 {
		return nil
	}
	last := s.Lost[0]
	c := Concern{
		Kind: "note", Text: fmt.Sprintf("The relay on %s was lost at %s UTC", last.Name, last.At.UTC().Format(time.TimeOnly)),
		Hint: "It crashed, hung or lost the database. No event waits for it, and its log may have the cause.",
	}
	if earlier := len(s.Lost) - 1; earlier > 0 {
		c.Text += fmt.Sprintf(", and %d more in the last hour", earlier)
	}
	live, wanted := 0, 0
	for _, r := range s.Relays {
		if !r.expired && r.report.Fleet != nil {
			live++
			if active := r.report.Fleet.Active; active > 0 { // the lowest holds
				wanted = min(cmp.Or(wanted, active), active)
			}
		}
	}
	if live < wanted {
		c.Kind, c.Hint = "lost", fmt.Sprintf("Start another relay: the setting active asks for %d. Its log may have the cause.", wanted)
	}
	return []Concern{c}
}

// cutOff is about relays that cannot use a database which others serve. Such a relay vanishes from
// that database's leases, so only its lease in another database tells of it.
func cutOff(statuses []*Status) (all []Concern) {
	served := map[string]bool{}
	for _, s := range statuses {
		served[s.Name] = s.Error == "" && slices.ContainsFunc(s.Relays, Relay.delivers)
	}
	for _, s := range statuses {
		for _, r := range s.Relays {
			if r.expired || r.report.Fleet == nil {
				continue
			}
			for _, database := range r.report.Fleet.CutOff {
				c := Concern{
					Kind: "standby", Database: database, Text: fmt.Sprintf("The relay on %s cannot use database %q", r.name(), database),
					Hint: "Another relay delivers its events, but this one could not take over. Its log has the cause.",
				}
				if served[database] && !slices.Contains(all, c) {
					all = append(all, c)
				}
			}
		}
	}
	return all
}

// name tells a relay's process from the others on its host, and is the same in every database.
func (r Relay) name() string { return cmp.Or(r.Name, r.Host) }

// name is that of the configuration, where the broker knows the destination only by a hash.
func (o outage) name() string {
	if o.host == "" && o.Configured != "" {
		return withHost(o.Configured, o.Destination)
	}
	return withHost(o.Destination, o.host)
}

// place lists the databases, topics, branches and relays of outages.
func place(outages []outage) string {
	var databases, topics, relays []string
	for _, o := range outages {
		databases = append(databases, fmt.Sprintf("database %q", o.database))
		for _, topic := range o.AllTopics() {
			topics = append(topics, describeStored(topic))
		}
		if o.relay != "" {
			relays = append(relays, "relay on "+o.relay)
		}
	}
	const most = 3
	var parts []string
	for _, names := range [][]string{databases, topics, relays} {
		names = slices.Compact(slices.Sorted(slices.Values(names)))
		if more := len(names) - most; more > 0 {
			names = append(names[:most-1], fmt.Sprintf("%s and %d more", names[most-1], more))
		}
		parts = append(parts, names...)
	}
	return strings.Join(parts, ", ")
}
