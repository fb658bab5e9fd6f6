package inspect

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/outbox"
)

// ErrNoID is returned by [Outbox.Find] for a text that is no id at all.
var ErrNoID = errors.New("not an id: neither a UUID nor the number of a row")

// UnknownHint says why an event may be in no table.
const UnknownHint = "its transaction has not committed or was rolled back, it was delivered longer ago than the retention, or it is in another database"

// Event is where one event is and what is known of it.
type Event = operate.EventStatus

// Finder answers questions about events and keys.
func (o Outbox) Finder() operate.Finder {
	if f, ok := o.Backend.WithLease(o.Lease).Events().(operate.Finder); ok {
		return f
	}
	return listFinder{operate.New(o.Backend, false).Reader}
}

// Find returns all that is known of an event, by its event id or by the number
// of its row. It has an entry for each copy, also if the number is that of one copy. Pending
// ones come first.
func (o Outbox) Find(ctx context.Context, id string) ([]Event, error) {
	var named operate.Filter
	if o.Backend.Traits().Adopted {
		if operate.New(o.Backend, false).AddID(&named, id) != nil {
			return nil, ErrNoID
		}
	} else if number, err := strconv.ParseInt(input.Clean(id), 10, 64); err == nil {
		named.Rows = []int64{number}
	} else if parsed, err := input.UUID(id); err == nil {
		named.EventIDs = []outbox.ID{parsed}
	} else {
		return nil, ErrNoID
	}
	found, err := o.Finder().Find(ctx, named)
	if err == nil && len(named.EventIDs) == 0 && !o.Backend.Traits().Adopted && len(found) > 0 && found[0].Branch != "" {
		return o.Find(ctx, found[0].UUID)
	}
	return found, err
}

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
		ID: e.Row, EventID: e.Identity, Generation: e.Generation, Topic: e.Topic, Branch: e.Branch, Key: e.Key, Type: e.Type,
		State: string(e.State), Held: string(e.Held), QueuedSeconds: since(e.At), DueInSeconds: -since(e.Due),
		Attempts: e.Attempts, Cause: e.Cause, Failures: e.Failures, CauseClass: e.CauseClass, Place: e.Place, UUID: e.Ref.EventID.String(),
		Destination: e.Destination, FirstDeliveredSeconds: since(e.FirstDelivered),
	}
	if e.State == operate.Dropped {
		out.Cause = ""
	}
	if e.State == operate.Delivered || e.State == operate.Dropped || e.State == operate.Dead {
		out.QueuedSeconds, out.EndedSeconds = since(e.Created), since(e.At)
	}
	return out
}

// heldSent is how the store holds a row that was sent and cannot be marked. Nobody waits for it.
const heldSent = "sent"

// listFinder is the [operate.Finder] of a backend that has none. It reads lists of events.
type listFinder struct{ operate.Reader }

// each visits the selected events of the states.
func (l listFinder) each(ctx context.Context, f operate.Filter, visit func(Event), states ...operate.State) error {
	now, err := l.Now(ctx)
	if err != nil {
		return err
	}
	for _, state := range states {
		for cursor, more := "", true; more; more = cursor != "" {
			var page []operate.Event
			if page, cursor, err = l.Events(ctx, state, f, cursor, 1000); err != nil {
				return err
			}
			for _, e := range page {
				visit(EventOf(e, now))
			}
		}
	}
	return nil
}

// Find looks in the order in which events move. It reads the history unless it has found the only row.
func (l listFinder) Find(ctx context.Context, named operate.Filter) (found []Event, err error) {
	add := func(e Event) { found = append(found, e) }
	err = l.each(ctx, named, add, operate.Scheduled, operate.Pending, operate.Dead)
	if err != nil || found != nil && !slices.ContainsFunc(found, func(e Event) bool { return e.Branch != "" }) {
		return found, err
	}
	err = l.each(ctx, named, add, operate.Delivered)
	if _, refused := errors.AsType[operate.Refusal](err); refused { // it keeps no sent rows
		return nil, nil
	}
	return found, err
}

// eachOfKey is each for exactly one key, the empty one too; in all topics if the stored topic is "".
func (l listFinder) eachOfKey(ctx context.Context, stored, key string, visit func(Event), states ...operate.State) error {
	topic, branch := naming.CutBranch(stored)
	return l.each(ctx, operate.Filter{Topic: topic, Branch: branch, Key: key}, func(e Event) {
		if e.Key == key && (stored == "" || storedTopic(e) == stored) {
			visit(e)
		}
	}, states...)
}

// Head reads all of the key: lists are in the order of ids, which need not be that of sending.
func (l listFinder) Head(ctx context.Context, topic, key string) (head Event, ok bool, err error) {
	err = l.eachOfKey(ctx, topic, key, func(e Event) {
		if e.Held != heldSent && (!ok || e.Place < head.Place) {
			head, ok = e, true
		}
	}, operate.Pending)
	return head, ok, err
}

func (l listFinder) Backlogs(ctx context.Context, topic, key string) ([]operate.KeyBacklog, error) {
	all := operate.KeyBacklogs{}
	err := l.eachOfKey(ctx, "", key, func(e Event) {
		b := all.Of(storedTopic(e))
		if e.State == string(operate.Dead) {
			b.Dead++
			return
		}
		b.Pending++
		due := e.State != string(operate.Scheduled) && e.Held != heldSent
		if due && (b.Head == nil || e.Place < b.Head.Place) {
			b.Head = &e
		}
	}, operate.Scheduled, operate.Pending, operate.Dead)
	return all.Sorted(topic), err
}
