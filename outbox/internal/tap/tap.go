// Package tap lets package outboxtest see the events of every writer in a test binary.
package tap

import "sync/atomic"

// Events is empty, or holds a func([]outbox.Event) error that gets the valid events of each write.
var Events atomic.Value
