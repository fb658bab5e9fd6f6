package mysql

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/retention"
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

// Config configures a Store. URL, URLFunc or DSN is required.
type Config struct {
	// URL is mysql://USER:PASSWORD@HOST:PORT/DATABASE; ParseURL says what its
	// query may hold.
	URL string
	// URLFunc, if set, is asked for the URL before each new connection, so that a
	// rotated password needs no restart. Called concurrently.
	URLFunc func(context.Context) (string, error)
	// DSN, if set, replaces URL and URLFunc. It has the format of go-sql-driver/mysql:
	// USER:PASSWORD@tcp(HOST:PORT)/DATABASE. Only its address, login and TLS settings are used.
	DSN string
	// Names are the names of the tables. Default table outbox in the URL's
	// database.
	Names outbox.Names
	// Retention is how long delivered rows are kept in the history, at least 1 s.
	// Default 24h; NoRetention keeps none.
	Retention time.Duration
	// History is what is kept of a delivered row. Default HistoryFull.
	History History
	// DeadRetention is how long dead letters are kept. Default 0, for ever.
	DeadRetention time.Duration
	// MaxBackoff is the longest wait the relay gives a retry: a retry_at further
	// ahead was written by a clock that has since been set back, and counts as
	// due. Default storeapi.LongestWait, which stands for the relay's own
	// storeapi.Limits.LongestWait.
	MaxBackoff time.Duration
	// PublishTimeout bounds the publish of a competing claim. Default 5s.
	PublishTimeout time.Duration
	// StatementTimeout bounds each call. Default 30s.
	StatementTimeout time.Duration
	// ConnectTimeout bounds the wait for a connection: for a free one of the
	// pool as for a new one. Default 5s.
	ConnectTimeout time.Duration
	// MaxConnections caps all connections of the store, also those of the log, Resolve and
	// the switchover check. At least 4. Default 0, no further limit.
	MaxConnections int
	// NoDoorbell turns off the wake-up by GTIDs, and saves its connection.
	NoDoorbell bool
	// AcceptUntestedServer relays from a server that only speaks the protocol, such as TiDB.
	AcceptUntestedServer bool
}

func (c Config) withDefaults() Config {
	c.Names = c.Names.WithDefaults(outbox.MySQL)
	c.Retention = cmp.Or(c.Retention, 24*time.Hour)
	c.History = cmp.Or(c.History, HistoryFull)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, storeapi.LongestWait)
	c.PublishTimeout = cmp.Or(c.PublishTimeout, 5*time.Second)
	c.StatementTimeout = cmp.Or(c.StatementTimeout, 30*time.Second)
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 5*time.Second)
	return c
}

func (c Config) validate() error {
	var errs []error
	if c.DSN != "" {
		if _, err := parseDSN(c.DSN); err != nil {
			errs = append(errs, fmt.Errorf("dsn: %w", err))
		}
	} else if c.URL == "" && c.URLFunc == nil {
		errs = append(errs, errors.New("url: empty"))
	}
	if c.URL != "" {
		if _, err := ParseURL(c.URL); err != nil {
			errs = append(errs, fmt.Errorf("url: %w", err))
		}
	}
	errs = append(errs, retention.Validate(c.Retention, string(c.History))...)
	errs = append(errs,
		limits.NotNegative("dead_retention", c.DeadRetention),
		limits.NotNegative("max_backoff", c.MaxBackoff),
		limits.NotNegative("publish_timeout", c.PublishTimeout),
		limits.NotNegative("statement_timeout", c.StatementTimeout),
		limits.NotNegative("connect_timeout", c.ConnectTimeout),
	)
	if err := connpool.CheckLimit(c.MaxConnections, connpool.Least); err != nil {
		errs = append(errs, fmt.Errorf("max_connections: %w", err))
	}
	errs = append(errs, c.Names.Validate(outbox.MySQL))
	return errclass.Misconfigured(errors.Join(errs...))
}

func (c Config) url(ctx context.Context) (string, error) {
	if c.URLFunc != nil {
		return c.URLFunc(ctx)
	}
	return c.URL, nil
}

// longestWait is how many microseconds ahead a retry_at may lie before it counts as due.
func (c Config) longestWait(ctx context.Context) int64 {
	return micros(limits.LongestWait(ctx, c.MaxBackoff))
}

// ParseURL makes the driver's configuration of a URL. Its query may hold what the
// servers' own tools call ssl-mode (DISABLED, PREFERRED, REQUIRED, VERIFY_CA,
// VERIFY_IDENTITY; default PREFERRED, with ssl-ca VERIFY_CA), ssl-ca, ssl-cert and
// ssl-key, names of PEM files, and socket, the path of a Unix socket that stands in
// for host and port. The files are read now.
//
// With enable-cleartext-plugin=true the server may ask for the password itself, as logins
// by token do (IAM database authentication of Amazon RDS). The option is an error unless
// the connection requires TLS.
func ParseURL(text string) (*mysql.Config, error) { return mysqlurl.Parse(text) }

// dsnWords matches the driver's own words at the start of its message. The rest may quote a part of the password.
var dsnWords = regexp.MustCompile(`^(?:invalid DSN: [^:"]*|invalid [^:"]*|unknown time zone|time: invalid duration)`)

// dsnCause returns the driver's reason with a colon before it, or "".
func dsnCause(err error) string {
	if words := dsnWords.FindString(err.Error()); words != "" {
		return ": " + strings.TrimSpace(words)
	}
	return ""
}

// parseDSN takes the address, the login and the TLS settings from a DSN of the Go driver. It
// leaves out the options that change how values are read and the application's session
// variables, because the store depends on its own.
func parseDSN(dsn string) (*mysql.Config, error) {
	given, err := mysql.ParseDSN(dsn)
	if err != nil {
		return nil, fmt.Errorf("not a valid DSN of go-sql-driver/mysql%s (write USER:PASSWORD@tcp(HOST:PORT)/DATABASE)", dsnCause(err))
	}
	if given.DBName == "" {
		return nil, errors.New("no database in the DSN (write USER:PASSWORD@tcp(HOST:PORT)/DATABASE)")
	}
	cfg := mysql.NewConfig()
	cfg.Net, cfg.Addr, cfg.DBName = given.Net, given.Addr, given.DBName
	cfg.User, cfg.Passwd, cfg.ServerPubKey = given.User, given.Passwd, given.ServerPubKey
	cfg.TLS, cfg.AllowFallbackToPlaintext = given.TLS, given.AllowFallbackToPlaintext
	cfg.AllowCleartextPasswords = given.AllowCleartextPasswords
	cfg.AllowNativePasswords, cfg.AllowOldPasswords = given.AllowNativePasswords, given.AllowOldPasswords
	return cfg, nil
}

// parse reads what Config.url returned, unless there is a DSN.
func (c Config) parse(url string) (*mysql.Config, error) {
	if c.DSN != "" {
		return parseDSN(c.DSN)
	}
	return ParseURL(url)
}
