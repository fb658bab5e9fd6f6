// Package env has what the components of one database share: the event loop, and the places to which
// they report. It owns the database's current errors and its metrics. It has no settings and no store,
// because each component gets those that it needs from its constructor.
package env

import (
	"log/slog"
	"sync/atomic"

	"github.com/postrider/postrider/internal/contract/mask"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
)

// Env is what nearly every component of one database needs. It outlives a run.
type Env struct {
	Loop    *eventloop.Loop
	Log     *slog.Logger
	Redact  mask.Redactor
	Health  *Health
	Metrics *Metrics
}

// New returns the environment of one database. delivered counts the events of all databases.
func New(loop *eventloop.Loop, log *slog.Logger, redact mask.Redactor, delivered *atomic.Int64) *Env {
	return &Env{Loop: loop, Log: log, Redact: redact, Health: &Health{log: log, loop: loop}, Metrics: &Metrics{relayDelivered: delivered}}
}
