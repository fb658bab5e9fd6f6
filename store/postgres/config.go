package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/retention"
)

// Doorbell says whether the store wakes the relay by NOTIFY.
type Doorbell string

const (
	// DoorbellAuto uses the doorbell if its trigger is installed.
	DoorbellAuto Doorbell = "auto"
	// DoorbellOn is DoorbellAuto with a [driver.Finding] if there is no trigger.
	DoorbellOn Doorbell = "on"
	// DoorbellOff neither arms nor listens.
	DoorbellOff Doorbell = "off"
)

// History says how much of a delivered event is kept.
type History string

const (
	// HistoryFull keeps the whole event: it can be replayed.
	HistoryFull History = "full"
	// HistoryHead leaves payload and headers out; it halves what the history
	// writes, and its events cannot be replayed.
	HistoryHead History = "head"
)

// NoRetention as Config.Retention keeps no history: delivered rows are deleted.
const NoRetention time.Duration = -1

// Config configures a Store. URL, URLFunc or ConnConfigFunc is required.
type Config struct {
	// URL is the connection string, postgres://… or key=value.
	URL string
	// URLFunc, if set, is asked for the connection string before each new
	// connection, so that a rotated password needs no restart. Called
	// concurrently.
	URLFunc func(context.Context) (string, error)
	// ConnConfigFunc, if set, replaces URL and URLFunc. It is asked for the settings of
	// each new connection, and its result is not changed. Called concurrently.
	ConnConfigFunc func(context.Context) (*pgconn.Config, error)
	// AfterConnect, if set, is called on each new connection that reads or writes the
	// tables, to set a role for example.
	AfterConnect func(context.Context, *pgx.Conn) error
	// DirectURL is where the doorbell listens and the log is tailed if a pooler
	// stands behind URL. Default: as URL.
	DirectURL string
	// DirectURLFunc is to DirectURL what URLFunc is to URL. Default: as URL.
	DirectURLFunc func(context.Context) (string, error)
	// Names are the names of the tables. Default schema public, table outbox.
	Names outbox.Names
	// Retention is how long delivered rows are kept in the history, at least 1 s.
	// Default 24h; NoRetention keeps none.
	Retention time.Duration
	// History is what is kept of a delivered row. Default HistoryFull.
	History History
	// TruncateWithReplicas truncates expired history even if the server has a physical replica,
	// which writes less WAL than deleting it. A replica may then cancel a transaction that has
	// read the history, such as a dump. Default false.
	TruncateWithReplicas bool
	// AcceptUntestedServer relays from a server that only speaks the protocol, such as YugabyteDB.
	AcceptUntestedServer bool
	// DeadRetention is how long dead letters are kept. Default 0, for ever.
	DeadRetention time.Duration
	// DurableSettle settles delivered rows as durably as the server's synchronous_commit
	// says. Without it a crash of the database server can bring back the rows settled in
	// its last moments, and they are published again. Default false.
	DurableSettle bool
	// Doorbell is whether to use the doorbell. Default DoorbellAuto.
	Doorbell Doorbell
	// MaxBackoff is the longest wait the relay gives a retry: a retry_at further
	// ahead was written by a clock that has since been set back, and counts as
	// due. Default storeapi.LongestWait, which stands for the relay's own
	// storeapi.Limits.LongestWait.
	MaxBackoff time.Duration
	// PublishTimeout bounds the publish of a competing claim. Default 5s.
	PublishTimeout time.Duration
	// StatementTimeout bounds each statement on the server; a method gives up a
	// silent server 5 s later. Default 30s.
	StatementTimeout time.Duration
	// ConnectTimeout bounds the wait for a connection: for a free one of the
	// pool as for a new one. Default 5s.
	ConnectTimeout time.Duration
	// MaxConns is how many connections serve the lease and delivery under load, at least 1.
	// Where there are several, one is then the leases' alone. Default 3.
	MaxConns int
	// MaxConnections caps all connections of the store, also those of the doorbell, the log,
	// Resolve and the switchover check. At least 4. Default 0, no further limit.
	MaxConnections int
	// ApplicationName is shown in pg_stat_activity. Default "postrider".
	ApplicationName string
}

func (c Config) withDefaults() Config {
	c.Names = c.Names.WithDefaults(outbox.Postgres)
	c.Retention = cmp.Or(c.Retention, 24*time.Hour)
	c.History = cmp.Or(c.History, HistoryFull)
	c.Doorbell = cmp.Or(c.Doorbell, DoorbellAuto)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, storeapi.LongestWait)
	c.PublishTimeout = cmp.Or(c.PublishTimeout, 5*time.Second)
	c.StatementTimeout = cmp.Or(c.StatementTimeout, 30*time.Second)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 5*time.Second)
	c.MaxConns = cmp.Or(c.MaxConns, 3)
	c.ApplicationName = cmp.Or(c.ApplicationName, "postrider")
	return c
}

func (c Config) validate() error {
	var errs []error
	if c.URL == "" && c.URLFunc == nil && c.ConnConfigFunc == nil {
		errs = append(errs, errors.New("url: empty"))
	}
	if c.URL != "" {
		if _, err := pgxpool.ParseConfig(c.URL); err != nil {
			errs = append(errs, fmt.Errorf("url: %w", redact(err)))
		}
	}
	if c.DirectURL != "" {
		if _, err := pgconn.ParseConfig(c.DirectURL); err != nil {
			errs = append(errs, fmt.Errorf("direct_url: %w", redact(err)))
		}
	}
	errs = append(errs, retention.Validate(c.Retention, string(c.History))...)
	if c.Doorbell != DoorbellAuto && c.Doorbell != DoorbellOn && c.Doorbell != DoorbellOff {
		errs = append(errs, fmt.Errorf("doorbell: %q is not auto, on or off", c.Doorbell))
	}
	errs = append(errs,
		limits.NotNegative("dead_retention", c.DeadRetention),
		limits.NotNegative("max_backoff", c.MaxBackoff),
		limits.NotNegative("publish_timeout", c.PublishTimeout),
		limits.NotNegative("statement_timeout", c.StatementTimeout),
		limits.NotNegative("connect_timeout", c.ConnectTimeout),
	)
	if c.MaxConns < 1 {
		errs = append(errs, fmt.Errorf("max_conns: %d is below 1", c.MaxConns))
	}
	if err := connpool.CheckLimit(c.MaxConnections, connpool.Least); err != nil {
		errs = append(errs, fmt.Errorf("max_connections: %w", err))
	}
	errs = append(errs, c.Names.Validate(outbox.Postgres))
	return errclass.Misconfigured(errors.Join(errs...))
}

// longestWait is how many microseconds ahead a retry_at may lie before it counts as due.
func (c Config) longestWait(ctx context.Context) param {
	return int8Param(limits.LongestWait(ctx, c.MaxBackoff).Microseconds())
}

// slotWidth is the time that one slot of the history holds.
func (c Config) slotWidth() time.Duration { return c.Retention / 6 }

// givenConfig returns the settings of ConnConfigFunc, prepared for a connection of the store.
func (c Config) givenConfig(ctx context.Context) (*pgconn.Config, error) {
	given, err := c.ConnConfigFunc(ctx)
	if err != nil {
		return nil, fmt.Errorf("connection settings: %w", redact(err))
	}
	cc := given.Copy()
	cc.AfterConnect, cc.OnNotification = nil, nil
	c.prepare(ctx, cc)
	ours := cc.AfterConnect
	cc.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		for _, hook := range []pgconn.AfterConnectFunc{given.AfterConnect, ours} {
			if hook == nil {
				continue
			}
			if err := hook(ctx, conn); err != nil {
				return err
			}
		}
		return nil
	}
	return cc, nil
}
