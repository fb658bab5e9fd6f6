package operate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
)

// NameCheck finds pauses that probably hold nothing. Relays confirm those like any other.
//
// A topic is known if a waiting or recent event has it, or a route names it. A route's pattern matches
// typos too, so it does not count. Only the relays know the names of their destinations, and tell when they confirm a
// pause. A branch is resolved by [Names].
type NameCheck struct {
	Outbox Outbox
	// Topics are the patterns of the caller's routes. The relays' leases add theirs.
	Topics []string
	// Brokers are the names of the caller's brokers.
	Brokers []string
	// Confirmed says that the relays have confirmed the pause.
	Confirmed bool
}

// Warning returns "" unless the name of a target is likely a mistake. What cannot be read is no
// sign of one.
func (n NameCheck) Warning(ctx context.Context, t Target) string {
	switch {
	case t.Kind == "destination" && (strings.Contains(t.Name, "*") || slices.Contains(n.Brokers, t.Name)):
		return fmt.Sprintf("this pauses only a destination that is named exactly %q. To stop a whole broker, pause each of its topics or destinations", t.Name)
	case t.Kind != "destination" && t.Name != "" && n.unknown(ctx, t.Name):
		return fmt.Sprintf("no route names the topic %q, and no event of it was found, so this pause may hold nothing: check the name", t.Name)
	case t.Kind == "destination" && n.Confirmed && n.lacksDestination(ctx, t.Name):
		return fmt.Sprintf("no relay reports a destination named %q, so this pause may hold nothing. "+
			`The name can differ from a route's "destination": on NATS, MQTT and Redis it is the topic. To be sure, pause the topic or the branch`, n.Outbox.Directory(ctx).ShownName(t.Name))
	case t.Branch != "" && n.lacksBranch(ctx, t):
		return fmt.Sprintf("no route in use is known to have %s, so this pause may hold no new event. Pause the topic, or the branch that gets its events now", t)
	}
	return ""
}

func (n NameCheck) lacksDestination(ctx context.Context, name string) bool {
	leases, err := n.Outbox.inForce(ctx)
	return err == nil && !slices.ContainsFunc(leases, func(l Lease) bool { return l.report().Fleet.Obeys.HasDestination(name) })
}

func (n NameCheck) lacksBranch(ctx context.Context, t Target) bool {
	names, err := n.Outbox.Names(ctx)
	return err == nil && !names.Any(t.Name, func(r Routing) bool {
		if names.unannounced { // such a relay does not apply the pause of a former name to its successor
			return slices.Contains(r.Recorded, t.Branch)
		}
		_, ok := r.Resolve(t.Branch)
		return ok
	})
}

func (n NameCheck) unknown(ctx context.Context, topic string) bool {
	patterns, err := n.patterns(ctx)
	if err != nil || slices.Contains(patterns, topic) {
		return false
	}
	mayBeRouted := len(patterns) == 0 || slices.ContainsFunc(patterns, func(p string) bool { return naming.MatchTopic(p, topic) })
	for _, state := range []State{Delivered, Pending, Scheduled, Dead} {
		// With the topic in its query, the database would read a whole table to find nothing.
		found, examined := false, 0
		err := n.Outbox.walk(ctx, Search{State: state, Newest: true, Limit: 100}, func(e Event) bool {
			found, examined = e.Topic == topic, examined+1
			return !found && examined < examinedRows
		})
		if err != nil || found || mayBeRouted && state == Pending && examined == examinedRows { // it may wait further down
			return false
		}
	}
	return true
}

// patterns returns the topics of the caller's routes, and of those that relays announce.
func (n NameCheck) patterns(ctx context.Context) ([]string, error) {
	leases, err := n.Outbox.inForce(ctx)
	all := slices.Clone(n.Topics)
	for _, l := range leases {
		for _, r := range l.report().Fleet.Routes {
			all = append(all, r.Topic)
		}
	}
	return all, err
}
