// Package consume joins a consumer and a relay for "postrider consume".
//
//	broker ──► consumer ──► the consumer's own outbox ──► relay ──► handler
//
// The consumer stores each message once and then acknowledges it. Retries, dead letters and
// the operator commands are the relay's. The sources are listed in plugins.sourcePlugins.
//
// A key stays in order when the broker moves it to another process. That process receives the
// unacknowledged events again, and its inbox claim waits for any transaction that still stores
// one of them. So an event draws its row number only after its predecessor has committed.
package consume

import (
	"context"
	"log/slog"
	"time"

	"github.com/postrider/postrider/consumer"
)

// Table is the outbox of a consumer.
type Table interface {
	// Configure sets the fields that depend on the database. The handler that it sets stores
	// the [Rows] of each event.
	Configure(cfg *consumer.Config, maxPayload int)
	// Backlog counts the undelivered events, up to limit.
	Backlog(ctx context.Context, limit int) (int, error)
	Close() error
}

// Config says what a consumer stores where.
type Config struct {
	// Name is the consumer's name.
	Name string
	// Source delivers the messages. The caller closes it.
	Source consumer.Client
	// Table stores them. The caller closes it.
	Table Table
	// MaxBacklog is the number of undelivered events at which reading stops.
	MaxBacklog int
	// MaxPayload is the size of the largest payload that the relay can load.
	MaxPayload int
	// DrainTimeout is how long a stop waits for open transactions.
	DrainTimeout time.Duration
	// Logger receives failures and state changes.
	Logger *slog.Logger
	// PlainKeys logs keys without hashing them.
	PlainKeys bool
}

// New returns the consumer that moves messages from the source into the table.
func New(cfg Config) (*consumer.Consumer, error) {
	c := consumer.Config{
		// The handler may claim the same events in the same inbox, under the plain name.
		Name:   "consume:" + cfg.Name,
		Client: limitBacklog(cfg),
		Decode: decode,
		// The consumer's own dead letters would be invisible to the operator commands.
		MaxAttempts:  -1,
		Messages:     min(cfg.MaxBacklog, 1000),
		Memory:       16 << 20,
		Timeout:      time.Minute,
		DrainTimeout: cfg.DrainTimeout,
		Logger:       cfg.Logger,
		PlainKeys:    cfg.PlainKeys,
	}
	cfg.Table.Configure(&c, cfg.MaxPayload)
	return consumer.New(c)
}
