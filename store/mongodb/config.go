package mongodb

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/retention"
)

// History says how much of a delivered event is kept.
type History string

const (
	// HistoryFull keeps the whole event, so it can be replayed.
	HistoryFull History = "full"
	// HistoryHead leaves payload and headers out. Such an event cannot be replayed.
	HistoryHead History = "head"
)

// NoRetention as Config.Retention keeps no history: delivered events are deleted.
const NoRetention time.Duration = -1

// Config configures a Store. URL or URLFunc is required.
type Config struct {
	// URL is a mongodb:// or mongodb+srv:// connection string that names a database. The store
	// ignores its read preference, read concern, write concern, pool sizes, retries and timeoutMS.
	URL string
	// URLFunc, if set, is asked for the URL at the first call, and again after a refusal or
	// a timeout, so that a rotated login needs no restart. It is called concurrently.
	URLFunc func(context.Context) (string, error)
	// Names are the names of the collections. Schema, if set, replaces the URL's database.
	Names outbox.Names
	// Retention is how long delivered events are kept in the history, at least 1 s.
	// Default 24h; NoRetention keeps none.
	Retention time.Duration
	// History is what is kept of a delivered event. Default HistoryFull.
	History History
	// DeadRetention is how long dead letters are kept. Default 0, for ever.
	DeadRetention time.Duration
	// MaxBackoff is the longest wait that the relay gives a retry. A retry_at further ahead was
	// written before the clock was set back, and counts as due. Default storeapi.LongestWait, which
	// stands for the relay's own storeapi.Limits.LongestWait.
	MaxBackoff time.Duration
	// StatementTimeout bounds each call. Default 30s.
	StatementTimeout time.Duration
	// ConnectTimeout bounds the wait for a primary and for a connection, unless the URL sets
	// serverSelectionTimeoutMS and connectTimeoutMS. Default 5s.
	ConnectTimeout time.Duration
	// MaxConnections caps the connections that run commands, also those of the change stream and
	// the switchover check. Those with which the driver monitors the servers come on top. At
	// least 4. Default 0, no further limit.
	MaxConnections int
	// AcceptUntestedServer relays from a server that only speaks the protocol, such as Amazon DocumentDB.
	AcceptUntestedServer bool
}

// pooledConns is the limit without the switchover check, which has a client of its own.
func (c Config) pooledConns() int { return max(c.MaxConnections-1, 0) }

func (c Config) withDefaults() Config {
	c.Retention = cmp.Or(c.Retention, 24*time.Hour)
	c.History = cmp.Or(c.History, HistoryFull)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, storeapi.LongestWait)
	c.StatementTimeout = cmp.Or(c.StatementTimeout, 30*time.Second)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 5*time.Second)
	return c
}

func (c Config) validate() error {
	errs := retention.Validate(c.Retention, string(c.History))
	if c.URL != "" {
		if _, err := mongobase.DatabaseOf(c.URL, c.Names.Schema); err != nil {
			errs = append(errs, fmt.Errorf("url: %w", err))
		}
	} else if c.URLFunc == nil {
		errs = append(errs, errors.New("url: empty"))
	}
	errs = append(errs,
		limits.NotNegative("dead_retention", c.DeadRetention),
		limits.NotNegative("max_backoff", c.MaxBackoff),
		limits.NotNegative("statement_timeout", c.StatementTimeout),
		limits.NotNegative("connect_timeout", c.ConnectTimeout),
	)
	if err := connpool.CheckLimit(c.MaxConnections, connpool.Least); err != nil {
		errs = append(errs, fmt.Errorf("max_connections: %w", err))
	}
	return errclass.Misconfigured(errors.Join(append(errs, mongobase.CheckNames(c.Names))...))
}
