package inspect

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/text/duration"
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
				r.name(), one.name(), o.Broker, duration.Text(float64(o.Seconds))),
			Hint: capital(cmp.Or(o.Hint, "check its network and credentials")) +
				". Another relay delivers, but this one could not take over. It tries again with later events.",
		})
	}
	return all[:min(len(all), maxCauses)]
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
