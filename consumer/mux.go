package consumer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/typetable"
)

// Mux chooses a handler by the event's type. T is the transaction type: *sql.Tx or pgx.Tx.
// Pass its Apply method to [SQL], [Pgx] or pgxinbox.Handler.
//
// An event whose type has no handler becomes a dead letter at once. It is kept whole in
// inbox_dead, and [Consumer.Revive] applies it after a handler was added. Use Ignore for the
// types that the consumer does not need.
//
// The zero value is ready to use. A Mux is safe for concurrent use.
type Mux[T any] struct{ handlers[T] } //nolint:unused // the linter misses its use through typetable.Of

type handlers[T any] = typetable.Holder[func(context.Context, T, Event) error] //nolint:unused // the linter misses its use through typetable.Of

// Handle registers the handler for an event type. In eventType, * matches any text. An exact
// type wins over patterns, a longer pattern wins over a shorter one, and of two equally long
// patterns the first registered wins. Handle panics if eventType is already registered or the
// handler is nil.
func (m *Mux[T]) Handle(eventType string, handler func(ctx context.Context, tx T, e Event) error) {
	if handler == nil {
		panic(fmt.Sprintf("consumer: nil handler for event type %q", eventType))
	}
	m.add(eventType, muxEntry[T]{Handler: handler})
}

type muxEntry[T any] = typetable.Entry[func(context.Context, T, Event) error]

func (m *Mux[T]) add(eventType string, entry muxEntry[T]) {
	if !typetable.Of(m).Add(eventType, entry) {
		panic(fmt.Sprintf("consumer: event type %q is registered twice", eventType))
	}
}

// Ignore acknowledges events of these types or patterns without changing anything but the
// inbox. Ignore("*") ignores every type that has no other handler.
//
// For the local handlers of a postrider.Service, such an event waits instead while another running
// instance has a handler for its type.
func (m *Mux[T]) Ignore(eventTypes ...string) {
	for _, eventType := range eventTypes {
		m.add(eventType, muxEntry[T]{Handler: func(context.Context, T, Event) error { return nil }, WithoutTx: true, Ignored: true})
	}
}

// Len returns the number of registered types and patterns.
func (m *Mux[T]) Len() int { return typetable.Of(m).Len() }

// Apply calls the handler for the event's type. If there is none, it returns an error that is
// marked with [errclass.Permanent].
func (m *Mux[T]) Apply(ctx context.Context, tx T, e Event) error {
	if entry, found := typetable.Of(m).Find(e.Type); found {
		return entry.Handler(ctx, tx, e)
	}
	return errclass.Permanent(fmt.Errorf("no handler for event type %q (hint: register one, or ignore the type)", e.Type))
}

// On registers a handler that gets the payload decoded from JSON into a P. It chooses events
// and panics as [Mux.Handle] does.
//
// A payload that does not decode becomes a dead letter at once, and the handler is not called.
// The same holds for a tombstone and for the JSON value null, unless P is a pointer type: the
// handler then gets nil. Members that P does not have are skipped, as in encoding/json.
func On[T, P any](m *Mux[T], eventType string, handler func(ctx context.Context, tx T, payload P, e Event) error) {
	if handler == nil {
		panic(fmt.Sprintf("consumer: nil handler for event type %q", eventType))
	}
	m.Handle(eventType, func(ctx context.Context, tx T, e Event) error {
		var payload P
		if err := decodeJSON(e.Payload, &payload); err != nil {
			return errclass.Permanent(fmt.Errorf("%w of event type %q into %v: %w", attempt.ErrUndecodable, e.Type, reflect.TypeFor[P](), err))
		}
		return handler(ctx, tx, payload, e)
	})
}

// decodeJSON describes a failure in its own words, because the errors of encoding/json and of
// UnmarshalJSON methods quote parts of the payload.
func decodeJSON[P any](data []byte, into *P) error {
	if data == nil || string(bytes.Trim(data, " \t\r\n")) == "null" {
		if reflect.TypeFor[P]().Kind() == reflect.Pointer {
			return nil
		}
		// The consumer masks the payload in error messages, so this one avoids the word "null".
		return errors.New("it is a tombstone or has no JSON value (hint: take a pointer to accept these)")
	}
	err := json.Unmarshal(data, into)
	if err == nil {
		return nil
	}
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return fmt.Errorf("invalid JSON at byte %d", syntax.Offset)
	}
	if mismatch, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		kind, _, _ := strings.Cut(mismatch.Value, " ") // "number 12"
		return fmt.Errorf("a JSON %s at byte %d does not fit %v", kind, mismatch.Offset, mismatch.Type)
	}
	return fmt.Errorf("a value was refused with an error of type %T", err)
}
