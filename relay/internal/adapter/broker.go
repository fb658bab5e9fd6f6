package adapter

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

// ConcurrencyOf returns the concurrency of a [driver.Queuer], and 0 for other brokers.
func ConcurrencyOf(b driver.Broker) int {
	if q, ok := b.(driver.Queuer); ok {
		return q.Concurrency()
	}
	return 0
}

// Mixes reports whether one batch may hold events for several destinations of a broker.
func Mixes(b driver.Broker) bool {
	m, ok := b.(driver.Mixer)
	return ok && m.MixesDestinations()
}

// Publish calls the broker, and always returns one result for each event.
//
// The attribute [wire.OutboxTopic] must not cost an event its delivery. An event that is too large with
// it is therefore sent again without it, followed by the events that it has held back.
func Publish(ctx context.Context, b driver.Broker, events []driver.Event) []error {
	errs := call(ctx, b, events)
	var again []driver.Event
	var at []int
	var keys []string
	for i, err := range errs {
		if errclass.IsTooLarge(err) {
			if smaller, ok := withoutTopic(events[i]); ok {
				again, at, keys = append(again, smaller), append(at, i), append(keys, smaller.Key)
			}
		} else if errors.Is(err, errclass.ErrHeld) && slices.Contains(keys, events[i].Key) {
			again, at = append(again, events[i]), append(at, i)
		}
	}
	if len(again) > 0 {
		for n, err := range Publish(ctx, b, again) {
			errs[at[n]] = err
		}
	}
	return errs
}

// withoutTopic reports false for an event that does not have [wire.OutboxTopic].
func withoutTopic(e driver.Event) (driver.Event, bool) {
	const head = `{"specversion":"1.0"`
	labelled := wire.AppendJSONString([]byte(head+`,"outboxtopic":`), e.Topic)
	if rest, ok := bytes.CutPrefix(e.Payload, labelled); ok && isOwnEnvelope(e, rest) {
		e.Payload = append([]byte(head), rest...)
		return e, true
	}
	if _, ok := e.Headers[wire.OutboxTopic]; !ok {
		return e, false
	}
	e.Headers = maps.Clone(e.Headers)
	delete(e.Headers, wire.OutboxTopic)
	return e, true
}

// isOwnEnvelope tells the relay's envelope, by the members after the topic, from a writer's payload.
func isOwnEnvelope(e driver.Event, members []byte) bool {
	return wire.IsEnvelope(e.ContentType) && bytes.HasPrefix(members, wire.AppendJSONString([]byte(`,"id":`), e.Identity))
}

// call returns one result for each event.
//
// A panic is a permanent failure if the batch has one event. Otherwise its cause is unknown, and each
// event is retried alone. The panic's text is then left out, because it may quote any of the events.
func call(ctx context.Context, b driver.Broker, events []driver.Event) (errs []error) {
	defer func() {
		v := recover()
		if v == nil {
			return
		}
		err := fmt.Errorf("%w: %T", errclass.ErrPanic, v)
		if len(events) == 1 {
			err = errclass.Permanent(fmt.Errorf("%w: %v", errclass.ErrPanic, v))
		}
		errs = errclass.SameResult(err, len(events))
	}()
	errs = b.Publish(ctx, events)
	if len(errs) != len(events) {
		return errclass.SameResult(fmt.Errorf("broker answered %d events with %d results", len(events), len(errs)), len(events))
	}
	return errs
}
