package adapter

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/driver"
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
// A panic is a permanent failure if the batch has one event. Otherwise its cause is unknown, and each
// event is retried alone. The panic's text is then left out, because it may quote any of the events.
func Publish(ctx context.Context, b driver.Broker, events []driver.Event) (errs []error) {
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
