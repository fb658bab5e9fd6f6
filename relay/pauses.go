package relay

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
)

// pauses owns the topics and destinations that are paused in the table, as of the last fetch.
//
// Operators write most pauses. A relay writes one for a destination that wants no more events
// until a person has looked at it, such as a webhook that answers 410 Gone. A pause in memory
// would end with the process, and other relays would not know of it. The pause names the broker
// too, because several webhooks may have destinations of the same name. Until the pause has
// committed, and if the store cannot write it, the circuit stays open for longestRetryAfter.
type pauses struct {
	*env
	active    map[pause]int64 // since when, in microseconds
	version   int             // rises when active changes
	requested []Control       // to be written
	// probeRequests are those in the table, which were obeyed already (internal/operate/wait.go).
	probeRequests []Control
}

type pause struct{ kind, name string }

func (p pause) String() string {
	if p.kind == "topic" || p.kind == ControlBranch {
		return topicLabel(p.name)
	}
	return p.kind + " " + p.name
}

func (p *pauses) reset() { p.active, p.requested, p.version = nil, nil, p.version+1 }

// replace takes the pauses from a fetch, and reports whether they have changed.
func (p *pauses) replace(controls []Control) bool {
	if len(p.active) == 0 && !slices.ContainsFunc(controls, isPause) {
		return false
	}
	before := p.active
	p.active = map[pause]int64{}
	for _, c := range controls {
		if isPause(c) {
			p.active[pause{c.Kind, c.Name}] = c.Since.UnixMicro()
		}
	}
	if maps.Equal(before, p.active) {
		return false
	}
	p.version++
	return true
}

func isPause(c Control) bool { return c.Kind != selfreport.ProbeRequest && !c.IsGuard() }

// newProbeRequests takes the pauses from a fetch, and returns the names in the probe requests that
// the fetch before did not have.
func (p *pauses) newProbeRequests(controls []Control) (names []string) {
	known := p.probeRequests
	p.probeRequests = nil
	for _, c := range controls {
		if c.Kind != selfreport.ProbeRequest {
			continue
		}
		p.probeRequests = append(p.probeRequests, c)
		if !slices.ContainsFunc(known, func(k Control) bool { return k.Name == c.Name && k.Since.Equal(c.Since) }) {
			names = append(names, c.Name)
		}
	}
	return names
}

func (p *pauses) has(kind, name string) bool {
	_, ok := p.active[pause{kind, name}]
	return ok
}

// topic reports whether a topic is paused. The pause of a topic holds its copies too. The pause
// of a branch holds its rows under all their names, so that a rename ends no pause.
func (p *pauses) topic(t *topic) bool {
	switch {
	case len(p.active) == 0:
		return false
	case p.has("topic", t.base) || t.schema != "" && p.has("topic", EverySchema+t.written):
		return true
	case t.branch != "" && (p.has("topic", t.name) || p.branch(t, t.branch)):
		return true
	case t.route == nil:
		return false
	}
	paused := func(name string) bool { return name != "" && p.branch(t, name) }
	return paused(t.route.rule.owner) || slices.ContainsFunc(t.route.given.Formerly, paused)
}

// branch reports whether a branch is paused for a topic, or for all topics.
func (p *pauses) branch(t *topic, name string) bool {
	scopes := []string{t.base, ""}
	if t.schema != "" {
		scopes = append(scopes, EverySchema+t.written, EverySchema, SchemaPrefix(t.schema))
	}
	return slices.ContainsFunc(scopes, func(scope string) bool { return p.has(ControlBranch, CopyTopic(scope, name)) })
}

// destination reports whether d is paused, by its name alone or together with its broker's.
func (p *pauses) destination(d *destination) bool {
	return len(p.active) > 0 && d.brokerName != "" && (p.has("destination", d.name) || p.has("destination", d.fullName()))
}

// blocks reports whether nothing may be sent to d now.
func (p *pauses) blocks(d *destination) bool { return d.isOpen() || p.destination(d) }

// pausedDeferral is how long an event is held for a pause that an operator may end at any
// time. It is short enough for the operator, and long enough for competing claims to pass
// over a backlog before its first event is due again.
const pausedDeferral = longestRetry / 2

// deferral is how long to hold an event of a blocked destination that a fetch cannot exclude.
func (p *pauses) deferral(d *destination, now time.Time) time.Duration {
	if wantsPause(d.judge.Cause()) || p.destination(d) {
		return pausedDeferral
	}
	// Another relay may soon take the event over, so a short outage must not hold it for long.
	return max(d.judge.Until().Sub(now), min(retryDelay(d.judge.Pauses()+1), max(now.Sub(d.judge.Since()), firstRetry)))
}

func wantsPause(err error) bool {
	m, ok := errors.AsType[*marked](err)
	return ok && m.paused
}

// request queues a pause of d, if err asks for one.
func (p *pauses) request(d *destination, err error) {
	if wantsPause(err) && d.name != "" {
		p.requested = append(p.requested, Control{Kind: "destination", Name: d.fullName(), By: "relay", Reason: safeError(err)})
	}
}

// takeRequested empties the queue. It returns the function that writes those pauses, which
// may run outside the loop.
func (p *pauses) takeRequested() (write func(context.Context) error) {
	requested := p.requested
	p.requested = nil
	return func(ctx context.Context) error {
		store, ok := p.db.Store.(Pauser)
		if !ok {
			return nil
		}
		for _, c := range requested {
			if err := store.SetPaused(ctx, c); errors.Is(err, errors.ErrUnsupported) {
				return nil
			} else if err != nil {
				return err
			}
			p.log.Warn("destination paused until somebody resumes it", "destination", c.Name, "reason", c.Reason,
				"hint", `once it takes events again: "postrider resume --destination NAME"`)
		}
		return nil
	}
}
