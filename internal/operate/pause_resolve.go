package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/destination"
)

// # Pausing a destination by any of its names
//
// Every release obeys a pause under the broker's own name for a destination. So a URL, or the hash
// that logs show, is stored under that name. A host is stored as it is, which also holds the URLs
// that it gets later. Relays of the sixth release ignore a host, so beside one of them each URL of
// the host's waiting events is paused too. No pause stores a webhook's URL.

// Resolution is what an operator's target stands for.
type Resolution struct {
	// Shown is the target as it may be printed, and Host the host of its URL.
	Shown Target
	Host  string
	// Pauses are those to write, or to remove. The last one is to be confirmed. There is at least one.
	Pauses []Target
	// Waits name the destinations as the relays report their waits.
	Waits []Target
	// Proven says that events were found whose route sends them to this URL or host.
	Proven bool
	// Warning says what the pauses may not hold, or is "".
	Warning string
}

// searchedEvents bounds the events of one state that are read to resolve a name or to count.
const searchedEvents = 50_000

func destinationTarget(name string) Target { return Target{Kind: "destination", Name: name} }

// Printable returns a target without the URL of a webhook.
func Printable(t Target) Target { return newResolution(t).Shown }

// newResolution returns the resolution of a target that stands only for itself.
func newResolution(t Target) Resolution {
	if t.Kind != "destination" {
		return Resolution{Shown: t, Pauses: []Target{t}, Waits: []Target{t}}
	}
	shown := destinationTarget(destination.Printable(t.Name))
	r := Resolution{Shown: shown, Pauses: []Target{shown}, Waits: []Target{shown}}
	if _, rest := destination.Split(t.Name); shown != t {
		r.Host = destination.HostOf(rest)
	}
	return r
}

// urlsNamed returns the distinct URLs that a text means among the first events of some states.
// Unless the text is a host, there is at most one.
func (r Reader) urlsNamed(ctx context.Context, text string, states ...State) (found []destination.Destination, isHost bool, _ error) {
	for _, state := range states {
		read := 0
		err := r.walkKept(ctx, Search{State: state, Limit: 100, Newest: state != Pending, located: true}, func(e Event) bool {
			if d := e.Destination; d.Host != "" && d.Is(text) && !slices.Contains(found, d) {
				found = append(found, d)
				isHost = destination.Destination{Broker: d.Broker, Host: d.Host}.Is(text)
			}
			read++
			return read < searchedEvents && (found == nil || isHost)
		})
		if err != nil || found != nil && !isHost {
			return found, false, err
		}
	}
	return found, isHost, nil
}

// ResolvePause finds the pauses that hold a target.
func (r Reader) ResolvePause(ctx context.Context, t Target) (Resolution, error) {
	res := newResolution(t)
	if t.Kind != "destination" {
		return res, nil
	}
	dir := r.Directory(ctx)
	if dir.knowsRoutes() && !dir.HasURLs() {
		return res, nil
	}
	found, isHost, err := r.urlsNamed(ctx, t.Name, Pending, Scheduled, Dead)
	if err != nil {
		return res, fmt.Errorf("find %s: %w", res.Shown, err)
	}
	broker, rest := destination.Split(t.Name)
	res.Proven = found != nil && dir.knowsRoutes()
	switch {
	case isHost:
		res.Pauses = []Target{destinationTarget(destination.Join(broker, strings.ToLower(rest)))}
		if dir.hasOlder {
			for _, d := range found {
				res.Pauses = append(res.Pauses, destinationTarget(destination.Join(d.Broker, d.Stored)))
			}
			res.Warning = "a relay of an earlier release holds only those URLs of the host that have undelivered events now"
		}
	case found != nil:
		d := found[0]
		res.Shown, res.Host = destinationTarget(destination.Join(broker, d.Name)), d.Host
		res.Pauses = []Target{destinationTarget(destination.Join(cmp.Or(d.Broker, broker), d.Stored))}
	case res.Shown != t:
		res.Pauses = dir.pausesOfURL(broker, rest)
		res.Shown = destinationTarget(dir.ShownName(res.Pauses[0].Name))
	}
	return res, nil
}

// pausesOfURL returns the pauses for a URL that has no event to tell whether a route or an event chooses it.
func (d *Directory) pausesOfURL(broker, url string) (all []Target) {
	ofRoute := destinationTarget(destination.Join(broker, destination.OfRouteURL(url)))
	if d.isFixed(destination.OfRouteURL(url)) {
		return []Target{ofRoute}
	}
	spellsURLs := func(r *destination.Route) bool {
		return r.Broker != "" && r.Template == nil || r.Varies() && destination.IsURL(r.Template.String())
	}
	if d.anyRoute(spellsURLs) {
		all = append(all, ofRoute)
	}
	return append(all, destinationTarget(destination.Join(broker, destination.OfEventURL(url))))
}

// ResolveResume finds the pauses and the waits that a target names.
func (r Reader) ResolveResume(ctx context.Context, t Target) (Resolution, error) {
	res := newResolution(t)
	if t.Kind != "destination" {
		return res, nil
	}
	controls, err := r.backend.Monitor().Controls(ctx)
	if err != nil {
		return res, err
	}
	var found []destination.Destination
	if dir := r.Directory(ctx); dir.HasURLs() || !dir.knowsRoutes() {
		if found, _, err = r.urlsNamed(ctx, t.Name, Pending, Dead, Delivered); err != nil {
			return res, fmt.Errorf("find %s: %w", res.Shown, err)
		}
	}
	for _, d := range found {
		res.Waits = append(res.Waits, destinationTarget(d.FullName()))
	}
	if len(found) == 1 && res.Shown != t {
		broker, _ := destination.Split(t.Name)
		res.Shown = destinationTarget(destination.Join(broker, found[0].Name))
	}
	for _, c := range Pauses(controls) {
		p := TargetOf(c)
		_, name := destination.Split(p.Name)
		ofURL := func(d destination.Destination) bool {
			return d.Is(p.Name) && (name == d.Stored || name == destination.Hash(d.Stored))
		}
		if !slices.Contains(res.Pauses, p) && (t.means(p) || p.Kind == t.Kind && slices.ContainsFunc(found, ofURL)) {
			res.Pauses = append(res.Pauses, p)
		}
	}
	return res, nil
}

// means reports whether an operator's target names a stored pause, as far as the two names tell.
func (t Target) means(pause Target) bool {
	if t == pause || t.Kind != "destination" || pause.Kind != t.Kind {
		return t == pause
	}
	broker, name := destination.Split(pause.Name)
	_, typed := destination.Split(t.Name)
	if host, ok := destination.CutWebhookName(name); ok {
		return destination.Destination{Broker: broker, Host: host, Stored: name}.Is(t.Name)
	}
	return destination.Destination{Broker: broker, Stored: name}.Is(t.Name) && typed == destination.Hash(name)
}

// HeldCount counts the waiting events that a pause holds.
type HeldCount struct {
	Events int64 `json:"events"`
	// AtLeast says that counting has stopped at a bound.
	AtLeast bool `json:"at_least,omitempty"`
}

func (c HeldCount) String() string {
	switch {
	case c.AtLeast:
		return fmt.Sprintf("at least %d waiting events", c.Events)
	case c.Events == 1:
		return "1 waiting event"
	}
	return fmt.Sprintf("%d waiting events", c.Events)
}

// CountHeld counts the pending events of a target. It returns nil if it cannot tell which those are,
// as in the hub of a pattern, whose pauses hold the events of other schemas.
func (r Reader) CountHeld(ctx context.Context, t Target) (*HeldCount, error) {
	if r.hub != "" && r.hub == r.backend.Traits().Schema {
		return nil, nil //nolint:nilnil // no count is no failure
	}
	s := Search{State: Pending, Filter: Filter{Topic: t.Name, Branch: t.Branch}, Limit: pageRows}
	if t.Kind == "destination" {
		s.Filter, s.located = Filter{}, true
	}
	count, read := &HeldCount{}, 0
	err := r.walk(ctx, s, func(e Event) bool {
		if read++; read > searchedEvents {
			count.AtLeast = true
		} else if !s.located || e.Destination.Is(t.Name) {
			count.Events++
		}
		return !count.AtLeast
	})
	if err != nil || s.located && count.Events == 0 && r.Directory(ctx).Caveat() != "" {
		return nil, err
	}
	return count, nil
}

// PauseAll writes the pauses of a resolution, and reports whether any was new.
func (j Journal) PauseAll(ctx context.Context, r Resolution, by Actor) (changed bool, err error) {
	return changeEach(ctx, r.Pauses, by, j.Pause)
}

// ResumeAll removes the pauses of a resolution, and reports whether there was any.
func (j Journal) ResumeAll(ctx context.Context, r Resolution, by Actor) (changed bool, err error) {
	return changeEach(ctx, r.Pauses, by, j.Resume)
}

// EndAll is [Waits.End] for the destinations of a resolution.
func (w Waits) EndAll(ctx context.Context, r Resolution, by Actor) (ended bool, err error) {
	return changeEach(ctx, r.Waits, by, w.End)
}

func changeEach(ctx context.Context, all []Target, by Actor, change func(context.Context, Target, Actor) (bool, error)) (some bool, _ error) {
	for _, t := range all {
		changed, err := change(ctx, t, by)
		if err != nil {
			return some, err
		}
		some = some || changed
	}
	return some, nil
}

// Last returns the pause whose confirmation stands for all, because relays read all pauses at once.
func (r Resolution) Last() Target { return r.Pauses[len(r.Pauses)-1] }
