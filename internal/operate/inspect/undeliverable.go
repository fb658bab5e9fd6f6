package inspect

import (
	"fmt"
	"slices"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay"
)

// undeliverable is about events that wait because the running relays are set up wrongly. Unlike an
// outage, that does not end by itself.
func (s *Status) undeliverable() (all []Concern) {
	for _, r := range s.Relays {
		if !r.delivers() {
			continue
		}
		for _, c := range slices.Concat(s.lackedBranches(r), s.lackedRoutes(r), s.failedTrial(r)) {
			if !slices.Contains(all, c) {
				all = append(all, c)
			}
		}
	}
	return all
}

// lackedBranches is about topics whose record has a branch that a relay's routes lack.
func (s *Status) lackedBranches(r Relay) (all []Concern) {
	if r.report.Fleet == nil {
		return nil
	}
	for _, stored := range r.report.Fleet.Lacks {
		topic, branch := relay.CutBranch(stored)
		waits := func(t relay.TopicReport) bool { return t.Topic == topic && t.Branch == "" && t.PendingEvents > 0 }
		if branch != "" && (s.Estimated || slices.ContainsFunc(s.Topics, waits)) {
			cause, hint := selfreport.ExplainLack(topic, branch)
			all = append(all, Concern{Kind: "stuck", Text: capital(cause), Hint: capital(hint) + ".", State: "pending", Topic: topic})
		}
	}
	return all
}

// lackedRoutes is about topics for which no live relay has a route.
func (s *Status) lackedRoutes(r Relay) (all []Concern) {
	for _, stored := range s.current(r.report).NoRoute {
		if topic, branch := relay.CutBranch(stored); branch == "" && s.routing(stored) == nil {
			all = append(all, unroutedTopic(topic))
		}
	}
	return all
}

func unroutedTopic(topic string) Concern {
	return Concern{
		Kind: "stuck", Text: fmt.Sprintf("No route matches topic %q", topic), State: "pending", Topic: topic,
		Hint: "Its events wait in the outbox. Add a route, or cancel them if the topic is a mistake.",
	}
}

// failedTrial is about a relay that has failed where another succeeded, if no better one is left.
func (s *Status) failedTrial(r Relay) []Concern {
	failed := func(r Relay) bool { return r.report.Fleet != nil && r.report.Fleet.Failed != "" }
	better := func(r Relay) bool { return !r.expired && !r.yields() && !failed(r) }
	if !failed(r) || slices.ContainsFunc(s.Relays, better) {
		return nil
	}
	if now := s.current(r.report); len(now.Outages) == 0 && len(now.Failing) == 0 {
		return nil
	}
	return []Concern{{
		Kind: "stuck", Text: "The relay on " + r.Host + " cannot deliver what an earlier relay did", Cause: r.report.Fleet.Failed,
		Hint: "Correct its routes, addresses or secrets and restart it, or undo the rollout.",
	}}
}
