package postrider

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Service writes, relays and consumes the events of one database. T is the transaction type of
// the application's pool: pgx.Tx, *sql.Tx or *mongo.Session. A Service never closes the pool and
// never changes its settings. It is safe for concurrent use.
type Service[T any] struct {
	cfg     Config
	db      Database[T]
	store   Store
	write   writeFunc[T]
	writeTx writeFunc[outbox.Tx]
	relay   *relay.Relay      // nil without a broker or local handlers
	local   *localHandlers[T] // nil without Config.Local
	brokers map[string]relay.Broker
	limit   *consumer.Limit // nil if the pool has no limit

	schemaChecked atomic.Bool    // checkSchema has succeeded
	working       sync.WaitGroup // the Run or Drain in progress
	released      sync.Once
	releasePage   atomic.Pointer[func() error] // nil unless the web page uses the pool

	mu            sync.Mutex
	started       bool // Run was called
	draining      bool
	closed        bool
	interrupt     func() // stops the Run or Drain in progress
	subscriptions []*Subscription[T]
}

// New returns a service. It does no network I/O, so an error is a mistake in the configuration.
func New[T any](db Database[T], cfg Config) (*Service[T], error) {
	if db == nil {
		return nil, errors.New("postrider: no database given")
	}
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("postrider: %w", err)
	}
	cfg = cfg.withDefaults()
	s := &Service[T]{cfg: cfg, db: db, interrupt: func() {}}
	var err error
	if s.store, err = db.NewStore(cfg.Names); err != nil {
		return nil, fmt.Errorf("postrider: database: %w", err)
	}
	if s.write, s.writeTx, err = newWriters(db, cfg.writerConfig()); err != nil {
		return nil, fmt.Errorf("postrider: writer: %w", err)
	}
	if conns := db.MaxConns(); conns > 0 {
		s.limit = consumer.NewLimit(conns / 2) // the other half stays with the application
	}
	var rc relay.Config
	if cfg.Local == "" {
		rc = cfg.relayConfig(s.store, nil)
	} else if rc, err = s.useLocal(); err != nil {
		return nil, fmt.Errorf("postrider: local handlers: %w", err)
	}
	if len(rc.Brokers) > 0 {
		if s.relay, err = relay.New(rc); err != nil {
			return nil, fmt.Errorf("postrider: relay: %w", err)
		}
		s.brokers = rc.Brokers
		s.offerTables(rc)
	}
	return s, nil
}

// Migrate creates or upgrades the outbox and inbox tables. Call it before Run. It changes
// nothing if the tables are up to date. It is interchangeable with "postrider migrate up", and
// several processes can call it at once.
//
// Unlike Run, Migrate does not retry: it returns an error if the database is unreachable. It
// also returns an error if the pool needs Names.Schema to be set; see [Config].
func (s *Service[T]) Migrate(ctx context.Context) error {
	if err := s.checkSchema(ctx); err != nil {
		return fmt.Errorf("postrider: %w", err)
	}
	return withHint(s.store.Migrate(ctx))
}

// Write inserts events into the outbox in tx. They are published only if tx commits. It works
// whether or not Run is running. [outbox.Writer.Write] describes the errors.
func (s *Service[T]) Write(ctx context.Context, tx T, events ...outbox.Event) error {
	return s.write(ctx, tx, events...)
}

// WriteJSON is Write for one event whose payload is encoded as JSON. Events with the same topic
// and key are delivered in order. Consumers choose their handler by eventType.
func (s *Service[T]) WriteJSON(ctx context.Context, tx T, topic, key, eventType string, payload any) error {
	event, err := outbox.JSON(topic, key, eventType, payload)
	if err != nil {
		return err
	}
	return s.Write(ctx, tx, event)
}

// WriteTx is Write for a transaction of another type than the pool's: that of GORM or ent, or an
// outboxtest.Recorder. [outbox.Tx] says where each library keeps it. On MongoDB, it takes only a
// Recorder.
func (s *Service[T]) WriteTx(ctx context.Context, tx outbox.Tx, events ...outbox.Event) error {
	return s.writeTx(ctx, tx, events...)
}

// Relay returns the relay, for its status or for admin.Handler. It returns nil if the service
// has neither a broker nor local handlers. Do not call the relay's Run method.
func (s *Service[T]) Relay() *relay.Relay { return s.relay }

// withHint adds an error's hint to its text. The command prints hints itself, but an
// application only prints the error.
func withHint(err error) error {
	if hint := relay.HintOf(err); hint != "" {
		return fmt.Errorf("%w (hint: %s)", err, hint)
	}
	return err
}

const (
	// schemaTimeout bounds one attempt to read the pool's current schema.
	schemaTimeout = 30 * time.Second
	// The pause between two attempts doubles from firstSchemaPause to longestSchemaPause.
	firstSchemaPause   = 250 * time.Millisecond
	longestSchemaPause = 5 * time.Second
)

// checkSchema refuses a PostgreSQL pool that works outside "public" while Names.Schema is empty.
// Postrider ignores search_path, so applications that differ only in their search_path would
// share the tables in "public" and relay each other's events. After one success, checkSchema no
// longer uses the pool. A refusal is marked with [errclass.Misconfigured].
func (s *Service[T]) checkSchema(ctx context.Context) error {
	if s.cfg.Names.Schema != "" || !sqldialect.For(s.db.Dialect()).SearchPath || s.schemaChecked.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, schemaTimeout)
	defer cancel()
	schema, err := s.db.CurrentSchema(ctx)
	switch {
	case err != nil:
		return fmt.Errorf("read the current schema through the application's pool: %w", err)
	case schema == "":
		return errclass.Misconfigured(errors.New(`the pool's search_path names no schema that exists and that its role may use, and Config.Names.Schema is empty ` +
			`(hint: set Names.Schema to the schema for Postrider's tables, or to "public" to use that schema on purpose)`))
	case schema != "public":
		return errclass.Misconfigured(fmt.Errorf(`the pool's current schema is %[1]q, but Config.Names.Schema is empty, so Postrider would use the tables in "public" `+
			`(hint: set Names.Schema to %[1]q, or to "public" to use that schema on purpose)`, schema))
	}
	s.schemaChecked.Store(true)
	return nil
}

// awaitSchema repeats checkSchema until the database answers. Like the relay, it also retries a
// refused login, because a password may be in rotation. It returns nil if ctx ends first.
func (s *Service[T]) awaitSchema(ctx context.Context) error {
	for pause := firstSchemaPause; ; pause = min(2*pause, longestSchemaPause) {
		err := s.checkSchema(ctx)
		if err == nil || relay.IsMisconfigured(err) {
			return err
		}
		if ctx.Err() == nil {
			s.cfg.Logger.Warn("waiting for the database", "error", err)
		}
		if !xtime.Sleep(ctx, pause) {
			return nil
		}
	}
}
