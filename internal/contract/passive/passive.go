// Package passive marks the checks of a broker client that will never publish, such as doctor's.
//
// A relay's check may prepare for its events: it creates a stream or a file, and claims its client
// id. A passive check must leave the server and the running relays as they are. The mark travels
// in the context, because the brokers' interfaces and settings are public and frozen.
package passive

import "context"

type key struct{}

// With marks a context.
func With(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Is reports whether a context is marked.
func Is(ctx context.Context) bool { return ctx.Value(key{}) != nil }
