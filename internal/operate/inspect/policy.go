package inspect

import (
	"cmp"
	"slices"

	"github.com/postrider/postrider/internal/contract/naming"
)

// policyReasons says how the retries end for which an event waits, as the owner of its lane announces it.
func (o Outbox) policyReasons(e Event, reasons []Reason, relays []Relay, owner string) []Reason {
	retried := slices.ContainsFunc(reasons, func(r Reason) bool { return r.Code == "head_retry" })
	at := slices.IndexFunc(relays, func(r Relay) bool { return r.Instance == owner })
	if !retried || at < 0 || relays[at].report.Fleet == nil {
		return nil
	}
	for _, p := range relays[at].report.Fleet.Policies {
		ofSchema := naming.MatchTopic(cmp.Or(p.Schema, "*"), o.Backend.Traits().Schema)
		if ofSchema && p.Branch == e.Branch && naming.MatchTopic(p.Topic, e.Topic) {
			return []Reason{{Code: "failure_policy", Text: "by its route, a failing event is " + p.Text, Relay: owner}}
		}
	}
	return nil
}
