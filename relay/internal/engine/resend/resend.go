// Package resend sends delivered events again, from the history straight to their broker. That changes
// no row. A replay would not do, because it queues events behind newer ones. It runs outside the event
// loop, and package durability decides when.
//
// An event is sent only after each earlier event of its key was accepted, or was given to [Policy.Failed].
// Every call is admitted by the [Admission].
package resend

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/mask"
	"github.com/postrider/postrider/internal/contract/readahead"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/adapter"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// Event is an event of the history.
type Event struct {
	Row storeapi.Row
	Way *routing.Topic
	// Branch is the one that it was first sent by, if any.
	Branch string

	encoded    *driver.Event
	pauseNames destinations.PauseNames
	failure    error // of the encoding
}

// Policy says what the results mean. Only the goroutine that calls [Run.Send] uses it.
type Policy interface {
	// Wants is asked before each try of an event.
	Wants(*Event) bool
	// Begin returns the context for a call, whose events have the way and the branch of the first.
	Begin(ctx context.Context, first *Event) context.Context
	Sent(*Event)
	// Failed is told of an event that is not tried again. An error ends the run.
	Failed(*Event, error) error
}

// ErrResolved is the failure of an event whose route has a query.
var ErrResolved = errors.New("the history does not have the payloads that a route's query has made")

// Run is one repetition to one server.
type Run struct {
	History   History
	Admission *Admission
	Policy    Policy
	// Site is the only server that may get the events.
	Site    string
	Timeout time.Duration // of a publish
	Redact  mask.Redactor
}

// mostTries is how many calls in a row may get no event further, before a failure of unknown cause counts.
const mostTries = 3

// Send sends the events of a query while it reads the next ones. It returns why the history lacks some.
func (r *Run) Send(ctx context.Context, q storeapi.RecallQuery) (missing string, err error) {
	read := func(ctx context.Context, emit func(*Event) error) (err error) {
		missing, err = r.History.read(ctx, q, emit)
		return err
	}
	bytesOf := func(e *Event) int { return len(e.Row.Payload) }
	err = readahead.Chunks(ctx, read, bytesOf, func(chunk []*Event) error { return r.sendChunk(ctx, chunk) })
	return missing, err
}

// sendChunk sends the events of one way after those of another. All events of a key have one way.
func (r *Run) sendChunk(ctx context.Context, chunk []*Event) error {
	var names []string
	byWay := map[string][]*Event{}
	for _, e := range chunk {
		if byWay[e.Way.Name] == nil {
			names = append(names, e.Way.Name)
		}
		byWay[e.Way.Name] = append(byWay[e.Way.Name], e)
	}
	for _, name := range names {
		if err := r.sendWay(ctx, byWay[name]); err != nil {
			return err
		}
	}
	return nil
}

func (r *Run) sendWay(ctx context.Context, events []*Event) error {
	for tries := 1; ctx.Err() == nil; {
		events = slices.DeleteFunc(events, func(e *Event) bool { return !r.Policy.Wants(e) })
		if len(events) == 0 {
			return nil
		}
		left, err := r.sendSome(ctx, events, tries >= mostTries)
		if err != nil {
			return err
		}
		tries++
		if len(left) < len(events) {
			tries = 1
		}
		events = left
	}
	return ctx.Err()
}

// sendSome makes at most one call, with the first of the events. It returns those that are still to be sent.
func (r *Run) sendSome(ctx context.Context, events []*Event, lastTry bool) (left []*Event, err error) {
	first, to := events[0], r.prepare(ctx, events)
	if len(to) == 0 {
		return events[1:], r.Policy.Failed(first, first.failure)
	}
	n, done, err := r.Admission.Admit(ctx, first.Way, to)
	if errors.Is(err, ErrPaused) {
		return events[1:], r.Policy.Failed(first, err)
	}
	if err != nil {
		return nil, err
	}
	results := r.publish(ctx, events[:n])
	done()
	left, err = r.record(events[:n], results, lastTry)
	return append(left, events[n:]...), err
}

// prepare encodes the first events, as far as one call can take them, and returns their destinations.
func (r *Run) prepare(ctx context.Context, events []*Event) (to []destinations.PauseNames) {
	if places := adapter.ConcurrencyOf(events[0].Way.Route.Adapter); places > 0 {
		events = sideBySide(events, places)
	}
	for _, e := range events {
		if e.Branch != events[0].Branch || !r.encode(ctx, e) {
			break
		}
		to = append(to, e.pauseNames)
	}
	return to
}

// encode reports whether an event can be made. It tries that once.
func (r *Run) encode(ctx context.Context, e *Event) bool {
	switch {
	case e.encoded != nil, e.failure != nil:
	case e.Way.Route.Resolve != "":
		e.failure = ErrResolved
	default:
		encoded, err := e.Way.Encode(ctx, &e.Row, r.Redact)
		e.encoded, e.failure = &encoded, err
		e.pauseNames = destinations.PauseNamesOf(e.Way, &e.Row)
	}
	return e.failure == nil
}

// record tells the policy the results of a call, and returns the events to try again.
func (r *Run) record(events []*Event, results []error, lastTry bool) (again []*Event, err error) {
	// An event that is held behind no failure would be tried for ever.
	explained := slices.ContainsFunc(results, func(err error) bool { return !errors.Is(err, errclass.ErrHeld) })
	for i, e := range events {
		switch result := results[i]; {
		case result == nil:
			r.Policy.Sent(e)
		case errors.Is(result, driver.ErrOtherSite):
			return nil, result
		case errors.Is(result, errclass.ErrHeld) && explained, !errclass.Refused(result) && !lastTry:
			again = append(again, e)
		default:
			if err := r.Policy.Failed(e, e.Way.Route.Redacted(result, &e.Row, r.Redact)); err != nil {
				return nil, err
			}
		}
	}
	return again, nil
}
