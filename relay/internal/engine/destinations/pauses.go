package destinations

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/naming"
)

// Pauses owns the topics and destinations that are paused in the table, as of the last fetch.
//
// Operators write most pauses. A relay writes one for a destination that wants no more events
// until a person has looked at it, such as a webhook that answers 410 Gone. A pause in memory
// would end with the process, and other relays would not know of it. The pause names the broker
// too, because several webhooks may have destinations of the same name. Until the pause has
// committed, and if the store cannot write it, the circuit stays open for longestRetryAfter.
type Pauses struct {
	*env.Env
	Active    map[Pause]int64  // since when, in microseconds
	Version   int              // rises when active changes
	Requested []driver.Control // to be written
	// probeRequests are those in the table, which were obeyed already (internal/operate/wait.go).
	probeRequests []driver.Control
}

type Pause struct{ Kind, Name string }

func (p Pause) String() string {
	if p.Kind == "topic" || p.Kind == driver.ControlBranch {
		return naming.TopicLabel(p.Name)
	}
	return p.Kind + " " + p.Name
}

func (p *Pauses) Reset() { p.Active, p.Requested, p.Version = nil, nil, p.Version+1 }

// Replace takes the pauses from a fetch, and reports whether they have changed.
func (p *Pauses) Replace(controls []driver.Control) bool {
	if len(p.Active) == 0 && !slices.ContainsFunc(controls, isPause) {
		return false
	}
	before := p.Active
	p.Active = map[Pause]int64{}
	for _, c := range controls {
		if isPause(c) {
			p.Active[Pause{c.Kind, c.Name}] = c.Since.UnixMicro()
		}
	}
	if maps.Equal(before, p.Active) {
		return false
	}
	p.Version++
	return true
}

func isPause(c driver.Control) bool { return c.Kind != selfreport.ProbeRequest && !c.IsGuard() }

// NewProbeRequests takes the pauses from a fetch, and returns the names in the probe requests that
// the fetch before did not have.
func (p *Pauses) NewProbeRequests(controls []driver.Control) (names []string) {
	known := p.probeRequests
	p.probeRequests = nil
	for _, c := range controls {
		if c.Kind != selfreport.ProbeRequest {
			continue
		}
		p.probeRequests = append(p.probeRequests, c)
		if !slices.ContainsFunc(known, func(k driver.Control) bool { return k.Name == c.Name && k.Since.Equal(c.Since) }) {
			names = append(names, c.Name)
		}
	}
	return names
}

func (p *Pauses) has(kind, name string) bool {
	_, ok := p.Active[Pause{kind, name}]
	return ok
}

// Topic reports whether a topic is paused. The pause of a topic holds its copies too. The pause
// of a branch holds its rows under all their names, so that a rename ends no pause.
func (p *Pauses) Topic(t *state.Topic) bool {
	switch {
	case len(p.Active) == 0:
		return false
	case p.has("topic", t.Base) || t.Schema != "" && p.has("topic", naming.EverySchema+t.Written):
		return true
	case t.Branch != "" && (p.has("topic", t.Name) || p.branch(t, t.Branch)):
		return true
	case t.Route == nil:
		return false
	}
	paused := func(name string) bool { return name != "" && p.branch(t, name) }
	return paused(t.Route.Rule.Owner) || slices.ContainsFunc(t.Route.Given.Formerly, paused)
}

// branch reports whether a branch is paused for a topic, or for all topics.
func (p *Pauses) branch(t *state.Topic, name string) bool {
	scopes := []string{t.Base, ""}
	if t.Schema != "" {
		scopes = append(scopes, naming.EverySchema+t.Written, naming.EverySchema, naming.SchemaPrefix(t.Schema))
	}
	return slices.ContainsFunc(scopes, func(scope string) bool { return p.has(driver.ControlBranch, naming.CopyTopic(scope, name)) })
}

// Destination reports whether d is paused, by its name alone or together with its broker's.
func (p *Pauses) Destination(d *state.Destination) bool {
	return len(p.Active) > 0 && d.BrokerName != "" && (p.has("destination", d.Name) || p.has("destination", d.FullName()))
}

// Blocks reports whether nothing may be sent to d now.
func (p *Pauses) Blocks(d *state.Destination) bool { return d.IsOpen() || p.Destination(d) }

// pausedDeferral is how long an event is held for a pause that an operator may end at any
// time. It is short enough for the operator, and long enough for competing claims to pass
// over a backlog before its first event is due again.
const pausedDeferral = backoff.LongestRetry / 2

// Deferral is how long to hold an event of a blocked destination that a fetch cannot exclude.
func (p *Pauses) Deferral(d *state.Destination, now time.Time) time.Duration {
	if errclass.WantsPause(d.Judge.Cause()) || p.Destination(d) {
		return pausedDeferral
	}
	// Another relay may soon take the event over, so a short outage must not hold it for long.
	return max(d.Judge.Until().Sub(now), min(routing.RetryDelay(d.Judge.Pauses()+1), max(now.Sub(d.Judge.Since()), backoff.FirstRetry)))
}

// request queues a pause of d, if err asks for one.
func (p *Pauses) request(d *state.Destination, err error) {
	if errclass.WantsPause(err) && d.Name != "" {
		p.Requested = append(p.Requested, driver.Control{Kind: "destination", Name: d.FullName(), By: "relay", Reason: errclass.SafeError(err)})
	}
}

// TakeRequested empties the queue. It returns the function that writes those pauses, which
// may run outside the loop.
func (p *Pauses) TakeRequested() (write func(context.Context) error) {
	requested := p.Requested
	p.Requested = nil
	return func(ctx context.Context) error {
		store, ok := p.DB.Store.(driver.Pauser)
		if !ok {
			return nil
		}
		for _, c := range requested {
			if err := store.SetPaused(ctx, c); errors.Is(err, errors.ErrUnsupported) {
				return nil
			} else if err != nil {
				return err
			}
			p.Log.Warn("destination paused until somebody resumes it", "destination", c.Name, "reason", c.Reason,
				"hint", `once it takes events again: "postrider resume --destination NAME"`)
		}
		return nil
	}
}

// RepeatedEvent is where a repetition sends an event.
type RepeatedEvent struct {
	Topic *state.Topic
	Dest  *state.Destination
}

func (p *Pauses) Holds(e *RepeatedEvent) bool { return p.Topic(e.Topic) || p.Destination(e.Dest) }
