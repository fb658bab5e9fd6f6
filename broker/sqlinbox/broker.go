package sqlinbox

import (
	"context"
	"database/sql"
	"errors"
	"fmt"

	"github.com/postrider/postrider/broker/internal/dropguard"
	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/broker/internal/shutdown"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/relay"
)

// Broker applies events in another database. It implements [relay.Broker] and the
// optional Queuer, Checker, Follower and Locator. Safe for concurrent use.
type Broker struct {
	target
	turns  turns
	guard  *dropguard.Guard
	closed shutdown.Signal
	// pipelines is nil except for PostgreSQL with several connections.
	pipelines *pipelines
	whereabouts
}

// target is the database that holds the inbox.
type target struct {
	db      *sql.DB
	dialect dialect
	tracker *switchover.Tracker // nil for a file
}

var (
	_ relay.Broker        = (*Broker)(nil)
	_ relay.Queuer        = (*Broker)(nil)
	_ relay.Checker       = (*Broker)(nil)
	_ brokerapi.Lookahead = (*Broker)(nil)
)

var errClosed = errors.New("sql inbox: closed")

// dialect is what differs between databases.
type dialect interface {
	// connect returns a connection, or says that there can be none.
	connect(ctx context.Context, db *sql.DB) (*sql.Conn, error)
	// apply inserts the event's inbox row and, if it is new, has the event
	// applied, in one transaction that it commits. It returns the ID of the server. If server is
	// not empty, it changes nothing on any other.
	apply(ctx context.Context, db *sql.DB, conn *sql.Conn, m *message, server string) (reached string, err error)
	// classify marks an error by what is to be done about it, and leaves out
	// what may quote an event.
	classify(err error) error
	check(ctx context.Context, db *sql.DB) ([]relay.Finding, error)
}

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	b := &Broker{closed: shutdown.New(), whereabouts: whereabouts{turn: make(chan struct{}, 1)}}
	var err error
	if b.target, err = cfg.open(); err != nil {
		return nil, err
	}
	b.turns = make(turns, b.db.Stats().MaxOpenConnections)
	p, isPostgres := b.dialect.(*postgres)
	if isPostgres && cfg.MaxConns > 1 { // one connection takes one event at a time, in the outbox's order
		b.pipelines = &pipelines{postgres: p, waiting: make(chan *request)}
	}
	if isPostgres && !cfg.RecordOnly {
		b.guard = dropguard.New(cfg.AcceptDrops, func(*relay.Event) string { return "" },
			func(ctx context.Context, _ *relay.Event) (dropguard.Rule, error) { return p.checkStrict(ctx, b.db) })
	}
	return b, nil
}

// Concurrency implements [relay.Queuer].
func (b *Broker) Concurrency() int { return cap(b.turns) }

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	if len(events) == 0 {
		return []error{}
	}
	ctx, cancel := b.closed.Bind(ctx, nil)
	defer cancel()
	errs := []error{b.pipe(ctx, events)}
	if errors.Is(errs[0], errAlone) {
		errs = b.publishAlone(ctx, events)
	}
	if b.pipelines != nil && errors.Is(errs[0], context.DeadlineExceeded) {
		b.pipelines.depth.rest()
	}
	return errs
}

// publishAlone gives each transaction a connection of its own.
func (b *Broker) publishAlone(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	ctx, end, ok := b.turns.take(ctx)
	if !ok {
		return keychain.FailAll(errs, relay.ErrNotSent)
	}
	defer end()
	if err := b.connect(ctx); err != nil {
		return keychain.FailAll(errs, err)
	}
	return b.guard.Publish(ctx, events, func(events []relay.Event) []error {
		errs := errs[:len(events)]
		chains, heads := keychain.New(events)
		chains.Send(heads, b.Concurrency(), errs, func(i int32) error { return b.apply(ctx, &events[i]) })
		return keychain.Postpone(errs)
	})
}

func (b *Broker) apply(ctx context.Context, e *relay.Event) error {
	m, err := spell(e)
	if err != nil {
		return relay.Permanent(fmt.Errorf("%s: %w", applying(e.Topic), err))
	}
	if err := ctx.Err(); err != nil {
		return keychain.Untried(b.explain(ctx, applying(e.Topic), err))
	}
	if err := b.deliver(ctx, m); err != nil {
		return b.explain(ctx, applying(e.Topic), err)
	}
	return nil
}

// connect makes sure that there is a connection, so that an unreachable database
// fails the call as a whole.
func (b *Broker) connect(ctx context.Context) error {
	conn, err := b.dialect.connect(ctx, b.db)
	if err != nil {
		return b.explain(ctx, connecting, err)
	}
	return conn.Close()
}

// connecting and applying say in an error what has failed.
const connecting = "connect to the inbox's database"

func applying(topic string) string { return fmt.Sprintf("apply event of topic %q", topic) }

// explain says why something failed. An ended context is the caller's doing, and
// leaves the fate of what was on its way unknown.
func (b *Broker) explain(ctx context.Context, what string, err error) error {
	switch {
	case b.closed.Raised():
		return relay.Unavailable(errClosed)
	case ctx.Err() != nil:
		return fmt.Errorf("%s: %w", what, context.Cause(ctx))
	case errors.Is(err, relay.ErrOtherSite):
		return relay.Unavailable(relay.Hint(fmt.Errorf("%s: %w", what, err), "give the broker a URL that leads to one writable server"))
	}
	return fmt.Errorf("%s: %w", what, b.dialect.classify(err))
}

// Check implements [relay.Checker].
func (b *Broker) Check(ctx context.Context) ([]relay.Finding, error) {
	ctx, cancel := b.closed.Bind(ctx, nil)
	defer cancel()
	found, err := b.dialect.check(ctx, b.db)
	if len(found) > 0 || reconnect.MayHelp(err) { // the session may belong to a former login
		reconnect.CloseIdle(b.db)
		found, err = b.dialect.check(ctx, b.db)
	}
	if err != nil {
		return nil, relay.Unavailable(b.explain(ctx, "ask the inbox's database", err))
	}
	return found, nil
}

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.closed.Raise()
	if b.tracker != nil {
		b.tracker.Close()
	}
	return b.db.Close()
}

type findings []relay.Finding

// add notes a problem if it is there.
func (f *findings) add(is bool, hint, format string, args ...any) {
	if is {
		*f = append(*f, relay.Finding{Problem: fmt.Sprintf(format, args...), Hint: hint})
	}
}
