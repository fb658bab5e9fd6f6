package selfreport

import (
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/contract/naming"
)

// Reason is why a relay leaves all events to another.
type Reason string

// A relay that stands by for UnknownRoutes or OtherRoutes is ready. The other reasons say what it lacks.
const (
	UnknownRoutes Reason = "unknown_routes"
	OtherRoutes   Reason = "other_routes"
	OtherPlace    Reason = "other_place"
	NoRoute       Reason = "no_route"
	NoDatabase    Reason = "no_database"
	NoPrivilege   Reason = "no_privilege"
)

// Standby says for which relay another one stands by, and why. It is zero for a relay that may deliver.
type Standby struct {
	Reason Reason `json:"reason"`
	Host   string `json:"host"`
	// Subject is the conflict, the stored topic, the name of the database, or a refusal.
	Subject string `json:"subject,omitempty"`
	// Confirmation is the value that would confirm the move to an OtherPlace. That reason has no Host.
	Confirmation string `json:"confirmation,omitempty"`
	// OnlyAddress says that the OtherPlace differs only in its hosts.
	OnlyAddress bool `json:"only_address,omitempty"`
	// InForce says that this relay keeps its routes in force although it stands by. The other relay
	// has the same routes, and also delivers the copies of a branch that a reload has removed.
	// Without a Reason, this relay is stopping, and waits for the last calls of its handler.
	InForce bool `json:"in_force,omitempty"`
}

// Unfit reports whether the relay cannot do what the other one does, and so is not ready.
func (s Standby) Unfit() bool {
	return s.Reason == OtherPlace || s.Reason == NoRoute || s.Reason == NoDatabase || s.Reason == NoPrivilege
}

// ExplainLack returns the cause and the next step for branches that a topic's record has and a
// relay's routes lack. holdsTopic says that the whole topic is known to wait.
func ExplainLack(topic string, holdsTopic bool, branches ...string) (cause, hint string) {
	was, waiting := "was", "its events"
	if len(branches) > 1 {
		was, waiting = "were", "their events"
	}
	if holdsTopic {
		waiting = "the topic's events"
	}
	return fmt.Sprintf("no route has %s, which %s not retired, so %s wait", describeBranches(topic, branches), was, waiting), advice.LackedBranches(topic, branches)
}

// ExplainOverruled is for all branches of a topic that an operator has retired while the routes still have them.
func ExplainOverruled(topic string, branches []string) (cause, hint string) {
	return fmt.Sprintf("an operator has retired %s, which the routes still have, so no new event goes there", describeBranches(topic, branches)),
		advice.UndoRetirement(topic, branches)
}

func describeBranches(topic string, branches []string) string {
	if len(branches) == 1 {
		return fmt.Sprintf("the branch %q of topic %q", branches[0], topic)
	}
	return fmt.Sprintf(`the branches "%s" of topic %q`, strings.Join(branches, `", "`), topic)
}

// Explain returns the cause and the next step. lacks is [Announcement].Lacks.
func (s Standby) Explain(lacks ...string) (cause, hint string) {
	switch topic, branch := naming.CutBranch(s.Subject); {
	case s.Reason == UnknownRoutes:
		return fmt.Sprintf("the report of the relay on %s cannot be read, so it may send the events elsewhere", s.Host), "restart that relay"
	case s.Reason == OtherPlace:
		return s.Subject, advice.ConfirmMove(s.Confirmation, s.OnlyAddress)
	case s.Reason == NoRoute && branch != "":
		branches, further := []string{branch}, ""
		for _, stored := range lacks {
			if of, other := naming.CutBranch(stored); of == topic && other != "" {
				branches = append(branches, other)
			} else if other != "" {
				further = "; " + advice.AllLackedBranches
			}
		}
		slices.Sort(branches)
		branches = slices.Compact(branches)
		return fmt.Sprintf("no route has %s, which the relay on %s serves", describeBranches(topic, branches), s.Host), advice.LackedBranches(topic, branches) + further
	case s.Reason == NoRoute:
		return fmt.Sprintf("no route matches topic %q, for which the relay on %s has events and a route", topic, s.Host),
			"correct the routes, and reload or restart the relay; " + advice.SecondWorker
	case s.Reason == NoDatabase:
		return fmt.Sprintf("database %q not opened yet, although the relay on %s serves it", s.Subject, s.Host),
			"compare the database's URL, login and network rules with those of the other relay"
	case s.Reason == NoPrivilege:
		return "the database refuses what the routes need: " + s.Subject,
			`correct the query or grant the privilege; for branches, run "postrider migrate up" and apply "postrider grants" again`
	}
	hint = "it takes over when the last relay with the other routes has stopped or was reloaded"
	if strings.Contains(s.Subject, noCommonHost) {
		hint += "; " + advice.OwnAddress
	}
	if strings.Contains(s.Subject, HandlerKind) {
		hint += "; " + advice.SecondWorker
	}
	return fmt.Sprintf("this relay and the one on %s send %s", s.Host, s.Subject), hint
}
