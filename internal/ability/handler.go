package ability

import (
	"strings"

	"github.com/postrider/postrider/internal/stored/selfreport"
)

// Handler is implemented by a broker that calls a function of the application. Its methods are safe
// for concurrent use.
type Handler interface {
	// Types returns the application's table of handlers, in the order in which it is matched. It
	// returns nil if one function gets all events.
	Types() []selfreport.TypeRule
	// Handles reports false for a type that the table ignores or lacks.
	Handles(eventType string) bool
}

// IsTask reports whether an event is a job of BullMQ or a task of Celery, which goes to a forwarder
// whatever the table of handlers says.
func IsTask(eventType, contentType string) bool {
	return eventType == "bullmq.job" || strings.HasPrefix(contentType, "application/vnd.celery.")
}
