// Package dropguard keeps events from a destination that would acknowledge and then drop them, such
// as a topic without a subscriber. To the relay, that destination is down.
//
// A destination is checked before its first event, once a minute while it gets events, and after a
// failure. While it would drop events, it is checked for each batch. A check that is not permitted,
// or gets no answer, finds nothing. All checks of a batch share one budget, and an event whose check does
// not fit goes by the last result, or is sent unchecked.
package dropguard

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

const (
	// lifetime is how long the result of a check is trusted.
	lifetime = time.Minute
	// The checks of a batch may take checkTime, but only a third of the time that the batch has.
	checkTime  = 2 * time.Second
	checkShare = 3
	// checksAtOnce keeps a destination for each key from making the batches slow, and therefore small.
	checksAtOnce = 16
	// keptVerdicts is how many results are kept before the expired ones are removed.
	keptVerdicts = 1000
)

// Rule returns the [Outage] of an event that would be dropped, or nil. A nil Rule drops nothing.
type Rule func(ctx context.Context, e *relay.Event) error

// Outage is the result of an event that is not sent because of a finding.
func Outage(f relay.Finding) error {
	return relay.Unavailable(relay.Hint(errors.New(f.Problem), f.Hint+"; if a rule or a bridge of the server takes these events, or all of them may be lost, set the broker's option accept_drops: true"))
}

// All returns the rule for a destination that drops every event.
func All(f relay.Finding) Rule {
	err := Outage(f)
	return func(context.Context, *relay.Event) error { return err }
}

// Guard remembers what the checks of one broker have found. A nil Guard lets every event pass.
// It is safe for concurrent use.
type Guard struct {
	name  func(e *relay.Event) string
	check func(ctx context.Context, e *relay.Event) (Rule, error)

	mu       sync.Mutex
	verdicts map[string]verdict
	pruneAt  int
}

type verdict struct {
	rule    Rule
	expires time.Time
	// retry is the wait after the last check if that has failed.
	retry time.Duration
}

// New returns a guard, or nil if the user accepts drops. The result of check holds for all events
// with the same name. check returns no error if it is not permitted.
func New(accept bool, name func(*relay.Event) string, check func(context.Context, *relay.Event) (Rule, error)) *Guard {
	if accept {
		return nil
	}
	return &Guard{name: name, check: check, verdicts: map[string]verdict{}}
}

// ByDestination is the name for a broker whose destinations are checked one by one.
func ByDestination(e *relay.Event) string { return e.Destination }

// Publish passes to send the events that would not be dropped, and returns the results of all.
func (g *Guard) Publish(ctx context.Context, events []relay.Event, send func([]relay.Event) []error) []error {
	if g == nil {
		return send(events)
	}
	errs := g.screen(ctx, events)
	switch {
	case errs == nil:
		return g.doubtFailed(events, send(events))
	case !slices.Contains(errs, nil):
		return errs
	}
	chains, heads := keychain.New(events)
	chains.Send(heads, 1, errs, func(i int32) error { return errs[i] })
	var passed []relay.Event
	var at []int
	for i, err := range errs {
		if err == nil {
			passed, at = append(passed, events[i]), append(at, i)
		}
	}
	if len(passed) > 0 {
		for n, err := range g.doubtFailed(passed, send(passed)) {
			errs[at[n]] = err
		}
	}
	return errs
}

// screen returns nil if no event would be dropped.
func (g *Guard) screen(ctx context.Context, events []relay.Event) (errs []error) {
	names := g.renewDue(ctx, events)
	var rule Rule
	for i := range events {
		e := &events[i]
		if name, begins := names[i]; begins {
			rule = g.verdict(name).rule
		}
		if rule == nil {
			continue
		}
		if err := rule(ctx, e); err != nil {
			if errs == nil {
				errs = make([]error, len(events))
			}
			errs[i] = err
		}
	}
	return errs
}

// renewDue makes the checks that a batch needs. The first runs alone, because it may show that the other
// destinations share one name. It returns the names as [Guard.listDue] does.
func (g *Guard) renewDue(ctx context.Context, events []relay.Event) map[int]string {
	names, due := g.listDue(ctx, events)
	if len(due) == 0 {
		return names
	}
	end, first := time.Now().Add(checkBudget(ctx)), names[due[0]]
	g.renew(ctx, end, first, &events[due[0]])
	if len(due) == 1 {
		return names
	}
	names, due = g.listDue(ctx, events)
	keychain.Each(due, checksAtOnce, func(i int) {
		if names[i] != first && time.Now().Before(end) {
			g.renew(ctx, end, names[i], &events[i])
		}
	})
	return names
}

// listDue returns the name of each event that begins a run with one destination, by its index, and
// one such index for each name that needs a check.
func (g *Guard) listDue(ctx context.Context, events []relay.Event) (names map[int]string, due []int) {
	names, listed := map[int]string{}, map[string]bool{}
	for i := range events {
		e := &events[i]
		if i > 0 && e.Destination == events[i-1].Destination {
			continue
		}
		names[i] = g.name(e)
		if !listed[names[i]] && g.isDue(ctx, names[i], e) {
			listed[names[i]], due = true, append(due, i)
		}
	}
	return names, due
}

func (g *Guard) isDue(ctx context.Context, name string, e *relay.Event) bool {
	v := g.verdict(name)
	return !time.Now().Before(v.expires) || v.rule != nil && v.rule(ctx, e) != nil
}

func (g *Guard) verdict(name string) verdict {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.verdicts[name]
}

func checkBudget(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return min(checkTime, time.Until(deadline)/checkShare)
	}
	return checkTime
}

// renew keeps the rule of the last check if this one fails.
func (g *Guard) renew(ctx context.Context, end time.Time, name string, e *relay.Event) {
	v, names := g.verdict(name), []string{name}
	ctx, cancel := context.WithDeadline(ctx, end)
	defer cancel()
	if rule, err := g.check(ctx, e); err == nil {
		v, names = verdict{rule: rule, expires: time.Now().Add(lifetime)}, append(names, g.name(e)) // the check may have changed it
	} else {
		v.expires, v.retry = time.Now().Add(v.retry), min(2*v.retry+time.Second, lifetime)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if now := time.Now(); len(g.verdicts) >= g.pruneAt {
		maps.DeleteFunc(g.verdicts, func(_ string, old verdict) bool { return now.Sub(old.expires) > lifetime })
		g.pruneAt = 2*len(g.verdicts) + keptVerdicts
	}
	for _, name := range names {
		g.verdicts[name] = v
	}
}

// doubtFailed has destinations checked again after a failure, because they may come back changed.
// It returns errs.
func (g *Guard) doubtFailed(events []relay.Event, errs []error) []error {
	for i, err := range errs {
		if err == nil || errors.Is(err, relay.ErrHeld) || relay.IsPermanent(err) || relay.IsRejected(err) {
			continue
		}
		name := g.name(&events[i])
		g.mu.Lock()
		if v, ok := g.verdicts[name]; ok {
			g.verdicts[name] = verdict{rule: v.rule, expires: time.Now()}
		}
		g.mu.Unlock()
	}
	return errs
}
