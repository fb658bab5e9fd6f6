package inspect

import (
	"fmt"
	"iter"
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
		stuck, _ := s.lackedBranches(r)
		for _, c := range slices.Concat(stuck, s.lackedRoutes(r), s.failedTrial(r)) {
			if !slices.Contains(all, c) {
				all = append(all, c)
			}
		}
	}
	return all
}

// lackedBranches is about topics whose record has a branch that a relay's routes lack. That is only
// a note while no event of the topic waits.
func (s *Status) lackedBranches(r Relay) (stuck, notes []Concern) {
	for topic, branch := range r.missingBranches() {
		cause, hint := selfreport.ExplainLack(topic, branch)
		c := Concern{Kind: "note", Text: capital(cause), Hint: capital(hint) + "."}
		waits := func(t relay.TopicReport) bool { return t.Topic == topic && t.Branch == "" && t.PendingEvents > 0 }
		if s.Estimated || slices.ContainsFunc(s.Topics, waits) {
			c.Kind, c.State, c.Topic = "stuck", "pending", topic
			stuck = append(stuck, c)
		} else {
			notes = append(notes, c)
		}
	}
	return stuck, notes
}

// idleLacks is about lacked branches that keep a relay unready, although no event waits yet.
func (s *Status) idleLacks() (all []Concern) {
	for _, r := range s.Relays {
		if r.delivers() {
			_, notes := s.lackedBranches(r)
			all = append(all, notes...)
		}
	}
	return all
}

// missingBranches yields the topics and the branches that the relay announces it lacks.
func (r Relay) missingBranches() iter.Seq2[string, string] {
	return func(yield func(topic, branch string) bool) {
		if r.report.Fleet == nil {
			return
		}
		for _, stored := range r.report.Fleet.Lacks {
			if topic, branch := relay.CutBranch(stored); branch != "" && !yield(topic, branch) {
				return
			}
		}
	}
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
