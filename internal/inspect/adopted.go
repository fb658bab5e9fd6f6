package inspect

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

// Only its store can read an adopted table, so its events come from the lists that
// operators have. Leases and pauses are in our own tables as ever.

// EventOf returns a listed event as [Outbox.Why] takes it; now is the database's clock.
func EventOf(e operate.Event, now time.Time) Event {
	since := func(t time.Time) float64 {
		if t.IsZero() {
			return 0
		}
		return float64(now.UnixMicro()-t.UnixMicro()) / 1e6 // Sub stops at 292 years
	}
	if e.State == operate.Scheduled && e.Due.IsZero() { // lists leave out a time after the year 9999
		e.Due = operate.Latest
	}
	out := Event{
		ID: e.Row, EventID: e.Identity, Generation: e.Generation, Topic: e.Topic, Key: e.Key, Type: e.Type,
		State: string(e.State), Held: string(e.Held), QueuedSeconds: since(e.At), DueInSeconds: -since(e.Due),
		Attempts: e.Attempts, Cause: e.Cause, CauseClass: e.CauseClass, place: e.Place, uuid: e.Ref.EventID.String(),
	}
	if e.State == operate.Delivered || e.State == operate.Dead {
		out.QueuedSeconds, out.EndedSeconds = since(e.Created), since(e.At)
	}
	return out
}

// heldSent is how the store holds a row that was sent and cannot be marked. Nobody waits for it.
const heldSent = "sent"

// adopted answers for an adopted table what find.go does for ours.
type adopted struct{ *operate.Outbox }

// each visits the selected events of the states.
func (a adopted) each(ctx context.Context, f operate.Filter, visit func(Event), states ...operate.State) error {
	now, err := a.Now(ctx)
	if err != nil {
		return err
	}
	for _, state := range states {
		for cursor, more := "", true; more; more = cursor != "" {
			var page []operate.Event
			if page, cursor, err = a.Events(ctx, state, f, cursor, 1000); err != nil {
				return err
			}
			for _, e := range page {
				visit(EventOf(e, now))
			}
		}
	}
	return nil
}

// find looks in the order in which events move.
func (a adopted) find(ctx context.Context, id string) (found []Event, err error) {
	var named operate.Filter
	if a.AddID(&named, id) != nil {
		return nil, ErrNoID
	}
	add := func(e Event) { found = append(found, e) }
	if err := a.each(ctx, named, add, operate.Scheduled, operate.Pending, operate.Dead); err != nil || found != nil {
		return found, err
	}
	err = a.each(ctx, named, add, operate.Delivered)
	if _, refused := errors.AsType[operate.Refusal](err); refused { // it keeps no sent rows
		return nil, nil
	}
	return found, err
}

// eachOfKey is each for exactly one key, the empty one too; in all topics if topic is "".
func (a adopted) eachOfKey(ctx context.Context, topic, key string, visit func(Event), states ...operate.State) error {
	return a.each(ctx, operate.Filter{Topic: topic, Key: key}, func(e Event) {
		if e.Key == key && (topic == "" || e.Topic == topic) {
			visit(e)
		}
	}, states...)
}

// head reads all of the key: lists are in the order of ids, which need not be that of sending.
func (a adopted) head(ctx context.Context, topic, key string) (head Event, ok bool, err error) {
	err = a.eachOfKey(ctx, topic, key, func(e Event) {
		if e.Held != heldSent && (!ok || e.place < head.place) {
			head, ok = e, true
		}
	}, operate.Pending)
	return head, ok, err
}

func (a adopted) topicsOf(ctx context.Context, key string) ([]string, error) {
	topics := map[string]bool{}
	err := a.eachOfKey(ctx, "", key, func(e Event) { topics[e.Topic] = true }, operate.Scheduled, operate.Pending, operate.Dead)
	return slices.Sorted(maps.Keys(topics)), err
}

func (a adopted) waiting(ctx context.Context, topic, key string) (pending, dead int64, err error) {
	err = errors.Join(
		a.eachOfKey(ctx, topic, key, func(Event) { pending++ }, operate.Scheduled, operate.Pending),
		a.eachOfKey(ctx, topic, key, func(Event) { dead++ }, operate.Dead))
	return pending, dead, err
}
