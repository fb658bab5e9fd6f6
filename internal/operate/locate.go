package operate

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"
)

// Locate finds an event by an id that [Outbox.Select] takes, looking in the order in which
// events move. seen is its [Event.At] when it was last listed, or zero. Without that,
// all of the history may be read: see [Outbox.LookUp].
func (o Outbox) Locate(ctx context.Context, id string, seen time.Time) (e Event, found bool, err error) {
	id, known, err := o.FullID(ctx, id)
	if err != nil || !known {
		return e, false, err
	}
	var named Filter
	if err := o.AddID(&named, id); err != nil {
		return e, false, err
	}
	then, later := named, named
	var searches []Search
	if plausible(seen) {
		then.Since, then.Until, later.Since = seen, seen.Add(time.Millisecond), seen
		searches = append(searches, Search{State: Delivered, Filter: then})
	}
	for _, state := range []State{Scheduled, Pending, Dead} {
		searches = append(searches, Search{State: state, Filter: named})
	}
	for _, s := range append(searches, Search{State: Delivered, Filter: later}) {
		s.Limit = 1
		err := o.walkKept(ctx, s, func(first Event) bool {
			e, found = first, true
			return false
		})
		if found || err != nil {
			return e, found, err
		}
	}
	return e, false, nil
}

// neighbourhood is how far around an event the history is read for others of its key.
const neighbourhood = 10 * time.Minute

// Neighbours returns e between the n events of its key before it and the n after it.
func (o Outbox) Neighbours(ctx context.Context, e Event, n int) ([]Event, error) {
	if e.Key == "" {
		return []Event{e}, nil
	}
	order := func(a, b Event) int { return cmp.Or(cmp.Compare(a.Place, b.Place), cmp.Compare(a.Row, b.Row)) }
	near := []Event{e}
	for _, state := range []State{Pending, Dead, Delivered} {
		s := Search{State: state, Filter: Filter{Topic: e.Topic, Key: e.Key}, Limit: pageRows}
		if state == Delivered && plausible(e.At) {
			s.Since, s.Until = e.At.Add(-neighbourhood), e.At.Add(neighbourhood)
		}
		err := o.walkKept(ctx, s, func(other Event) bool {
			if i, known := slices.BinarySearchFunc(near, other, order); !known && other.Topic == e.Topic {
				near = slices.Insert(near, i, other)
				middle, _ := slices.BinarySearchFunc(near, e, order)
				near = near[max(middle-n, 0):min(middle+n+1, len(near))]
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return near, nil
}

// walkKept is walk for which a table that keeps no history has an empty one.
func (o Outbox) walkKept(ctx context.Context, s Search, visit func(Event) bool) error {
	err := o.walk(ctx, s, visit)
	if _, refused := errors.AsType[Refusal](err); refused && s.State == Delivered {
		return nil
	}
	return err
}
