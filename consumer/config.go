package consumer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/postrider/postrider/internal/contract/failurepolicy"
	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/internal/receive/received"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// Config says who consumes what, and how. Name, Client, Dialect and Handler are
// required; the zero value of each other field is its default.
type Config struct {
	// Name tells consumers apart that share a database: each applies each event once.
	// Keep it when you deploy. At most 255 bytes.
	Name string
	// Client is where messages come from. The caller closes it after Run has returned.
	Client Client
	// Dialect is that of the handler's database. MongoDB needs none.
	Dialect outbox.Dialect
	// Handler applies events: SQL, Pgx or mongoinbox.Handler.
	Handler Handler
	// Inbox names the tables, and says whether versions of subjects are looked at:
	// inbox.VersionsSkipStale where the client does not keep the order of keys.
	Inbox inbox.Config
	// IDsPerSource makes every Event.ID "<source> <id>". Without it, only those ids of other
	// producers that are no UUIDs have their source. After a change of this or of a source,
	// repeats of earlier events are applied again. It also applies to the events that Decode
	// returns. An id that is no UUID needs its source because it is unique only within that
	// source, and another producer could use it too. Default false.
	IDsPerSource bool
	// Decode reads a message of another format. It must give every copy of a message the same
	// ID. After an error, the message is a dead letter. Default: CloudEvents, in binary or
	// structured mode.
	Decode func(Delivery) (Event, error)
	// IgnorePositions relies on the broker's group alone, so events that a restore of the database
	// has lost are not read again. Set it if the members of a group do not share one inbox and Name, or
	// each would also apply the events of the others. Also set it if two consumers of different clusters
	// share their Name, topic and group, because they would overwrite each other's positions. Default
	// false.
	IgnorePositions bool

	// Concurrency is how many handlers run at once, each with a connection of the
	// database. database/sql keeps 2 idle ones by itself, and makes the others anew each
	// time: db.SetMaxIdleConns(16). Default 16.
	Concurrency int
	// Limit bounds the open transactions of all consumers that share it, so that together
	// they leave connections of a pool to the application. Default: none.
	Limit *Limit
	// Messages bounds how many are in hand: those that run, wait for a retry, or wait
	// behind one of their key. When all of them wait, nothing is received, so a larger
	// number lets more keys fail before the others feel it. Default 1000.
	Messages int
	// Memory bounds the payload bytes in hand. Default 64 MiB.
	Memory int64
	// MaxAttempts is the number of rejections after which an event becomes a dead
	// letter. The waits between them are 1, 2, 4 … 60 seconds. Negative: never.
	// Default 10.
	MaxAttempts int
	// MaxCrashes is how often the process may end (out of memory, os.Exit, a kill) while it
	// handles one event and no other, before that event becomes a dead letter; 3 is a good
	// choice. It costs two more transactions for each event that is older than the Consumer or
	// has no time, and needs SELECT, INSERT, UPDATE and DELETE on inbox_crash. Default 0:
	// crashes are not counted.
	MaxCrashes int
	// Timeout is how long one try may take, handler and commit included. After it the
	// context of the handler ends, and the event is tried again, uncounted: a connection
	// that fell silent is left by that. Default 5m.
	Timeout time.Duration
	// DrainTimeout is how long handlers may go on after Run's context has ended, before
	// theirs ends too. Default 20s.
	DrainTimeout time.Duration

	// Trace is called before each transaction for an event, from many goroutines. The handler
	// gets the context that it returns, and end the outcome after the commit: neither applied
	// nor an error for a repeat. Package tracing has one for OpenTelemetry. Default: none.
	Trace func(ctx context.Context, e Event) (_ context.Context, end func(applied bool, err error))
	// Logger receives failures and state changes. To log nothing, pass
	// slog.New(slog.DiscardHandler). Default slog.Default().
	Logger *slog.Logger
	// PlainKeys writes keys into logs as they are, not hashed. Default false.
	PlainKeys bool
}

func (c Config) withDefaults() Config {
	c.Concurrency = cmp.Or(c.Concurrency, 16)
	c.Messages = cmp.Or(c.Messages, 1000)
	c.Memory = cmp.Or(c.Memory, 64<<20)
	c.Timeout = cmp.Or(c.Timeout, 5*time.Minute)
	c.DrainTimeout = cmp.Or(c.DrainTimeout, 20*time.Second)
	if c.Trace == nil {
		c.Trace = func(ctx context.Context, _ Event) (context.Context, func(bool, error)) {
			return ctx, func(bool, error) {}
		}
	}
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

func (c Config) forAttempts() attempt.Config {
	cfg := attempt.Config{
		Name: c.Name, Inbox: c.Inbox, IDsPerSource: c.IDsPerSource,
		Timeout: c.Timeout, Logger: c.Logger, PlainKeys: c.PlainKeys,
	}
	cfg.Trace = func(ctx context.Context, e received.Event) (context.Context, func(bool, error)) {
		return c.Trace(ctx, Event(e))
	}
	if c.Decode != nil {
		cfg.Decode = func(d received.Delivery) (received.Event, error) {
			e, err := c.Decode(Delivery(d))
			return received.Event(e), err
		}
	}
	if c.Limit != nil {
		cfg.Slots = c.Limit.slots
	}
	return cfg
}

func (c Config) policy() failurepolicy.Policy {
	return failurepolicy.Decide(failurepolicy.Subscription, failurepolicy.Settings{MaxAttempts: failurepolicy.Attempts(c.MaxAttempts)})
}

// validate reports every error at once. The dialect and the names are checked by the
// inbox.
func (c Config) validate() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf("consumer: "+format, args...)) }
	if c.Name == "" {
		bad("name: empty")
	}
	if len(c.Name) > 255 {
		bad("name: %d bytes, at most 255 are allowed", len(c.Name))
	}
	if c.Client == nil {
		bad("client: none given")
	}
	if inboxdb.Handler(c.Handler).IsZero() {
		bad("handler: none given (hint: consumer.SQL or consumer.Pgx makes one)")
	}
	if c.Inbox.Versions == inbox.VersionsInSequence {
		bad("inbox: versions in sequence: an event would wait for one behind it (hint: use outbox/inbox with a loop of your own)")
	}
	if c.Concurrency < 0 || c.Messages < 0 || c.Memory < 0 || c.MaxCrashes < 0 || c.Timeout < 0 || c.DrainTimeout < 0 {
		bad("negative number or duration")
	}
	return errors.Join(errs...)
}
