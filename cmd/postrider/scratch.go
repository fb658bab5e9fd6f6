package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// bench and verify run on the user's servers, but never on the live outbox or its
// destinations: they make tables and a destination of their own, and remove them.

// cleanupTime bounds each removal, which goes on when the command was interrupted.
const cleanupTime = time.Minute

// withScratchTables makes tables of a prefix, calls do with the database as a store of
// them needs it, and removes them.
func (c *command) withScratchTables(ctx context.Context, d config.Database, prefix string, do func(config.Database, *connection) error) error {
	d.Prefix, d.Table, d.Columns, d.Where = prefix, "", nil, ""
	db, err := c.open(ctx, d, true)
	if err != nil {
		return err
	}
	defer db.Close()                   //nolint:errcheck // it has nothing to lose
	db.names.Inbox = prefix + "_inbox" // not the one that the schema's outboxes share
	publication, err := publicationOf(d, db.dialect, false)
	if err != nil {
		return err
	}
	m := migrate.New(db.DB, db.dialect, db.names, outbox.MigrationOptions{}).WithPublication(publication)
	if _, err := m.Up(ctx); err != nil {
		return explain(d, err)
	}
	err = do(d, db)
	clean, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTime)
	defer cancel()
	tables := bench.Env{DB: db.DB, Dialect: db.dialect, Names: db.names}
	emptyErr := tables.Empty(clean) // tables with events are not removed
	_, downErr := m.Down(clean)
	return errors.Join(err, emptyErr, downErr)
}

// scratch is such a destination, with the broker's bare client on it.
type scratch struct {
	// raw publishes as fast as that client can; nil where there is none.
	raw func(ctx context.Context, events []relay.Event) error
	// read passes on each payload that is there, those of a key in their order; nil
	// where no destination can be made.
	read   func(ctx context.Context, each func(payload []byte)) error
	remove func()
}

// liveOptions are those by which brokers make or trim the live destinations.
var liveOptions = []string{"create_stream", "stream", "subjects", "replicas", "duplicate_window", "max_age", "create_queue", "queue_type", "max_len"}

// newScratch makes a destination of a name, where this kind of broker allows it, and
// changes b into a broker for it.
func newScratch(ctx context.Context, b *config.Broker, name string) (scratch, error) {
	s := scratch{remove: func() {}}
	text, err := b.Connect()
	if err != nil {
		return s, err
	}
	options, err := b.AllOptions()
	if err != nil {
		return s, err
	}
	switch scheme, _ := config.SchemeOf(text); scheme {
	case "amqp", "amqps":
		s, err = scratchRabbitMQ(ctx, *b, options, name)
	case "file":
		s, text, err = scratchFile(text, name)
	case "kafka":
		s, err = scratchKafka(ctx, *b, options, name)
	case "nats", "tls":
		s, err = scratchNATS(ctx, *b, options, name)
	case "redis", "rediss":
		s, err = scratchRedis(ctx, *b, options, name)
	default:
		return s, nil
	}
	if err != nil {
		return s, fmt.Errorf("broker %q: %w", b.Name, err)
	}
	b.URL, b.URLFile, b.Options = text, "", map[string]any{}
	for option, value := range options {
		if !slices.Contains(liveOptions, option) {
			b.Options[option] = value
		}
	}
	return s, nil
}
