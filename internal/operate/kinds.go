package operate

import (
	"context"
	"fmt"
)

// Kind is what the rows with one format of payload have in common.
type Kind struct {
	StoredTopic, Type string
	SchemaVersion     int
}

// Kind returns the kind of the event's row.
func (e Event) Kind() Kind { return Kind{e.StoredTopic(), e.Type, e.SchemaVersion} }

// OlderEvents returns the events of a state that precede last, newest first, or the newest events
// if last is nil. The database may leave out the kinds in except, so that a caller who has seen
// enough of them gets to the rare ones sooner. more reports whether there may be further events.
func (r Reader) OlderEvents(ctx context.Context, state State, last *Ref, except []Kind) (events []Event, more bool, err error) {
	now, err := r.Now(ctx)
	if err != nil {
		return nil, false, err
	}
	events, err = r.page(ctx, Search{State: state, After: last, Limit: pageRows, Now: now, Newest: true, Except: except})
	if err != nil {
		return nil, false, fmt.Errorf("%s events: %w", state, err)
	}
	return events, len(events) == pageRows, nil
}
