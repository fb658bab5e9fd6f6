// Package connect opens the databases of a configuration for a command, and tells an outbox about the
// configured routes. Its errors name the database, and carry a hint where one is known.
package connect

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/exit"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay"
)

// Connector opens the connections that commands use to inspect or change a database.
// A relay's connections belong to its store instead.
type Connector struct {
	Secrets *config.Scrubber // learns the password of each URL that is read

	shared *sharedDatabase // set by Sharing
}

type sharedDatabase struct {
	pool plugins.SharedPool
	// unreachable is the first failure to connect. Each further attempt could take the whole timeout.
	unreachable atomic.Pointer[error]
}

// Sharing returns a connector for a short command that opens many outboxes of one database. They share
// their connections, and a failure to connect. The caller must call Close.
func (c Connector) Sharing() Connector {
	c.shared = new(sharedDatabase)
	return c
}

// Close ends the connections that [Connector.Sharing] keeps.
func (c Connector) Close() {
	if c.shared != nil {
		c.shared.pool.Close()
	}
}

func (c Connector) ping(ctx context.Context, db dbapi.Conn) error {
	if c.shared == nil {
		return db.Ping(ctx)
	}
	if earlier := c.shared.unreachable.Load(); earlier != nil {
		return *earlier
	}
	err := db.Ping(ctx)
	if err != nil {
		c.shared.unreachable.Store(&err)
	}
	return err
}

// Connection is an open database.
type Connection struct {
	dbapi.Conn
	Plugin plugins.Database
	Cfg    config.Database
}

// Open connects to a database and makes sure that it answers. create makes a
// SQLite file that does not exist.
func (c Connector) Open(ctx context.Context, d config.Database, create bool) (*Connection, error) {
	return c.OpenWith(ctx, d, plugins.OpenOptions{Names: plugins.NamesOf(d), Create: create})
}

// OpenWith is Open for tables whose names differ from the configured ones.
func (c Connector) OpenWith(ctx context.Context, d config.Database, o plugins.OpenOptions) (*Connection, error) {
	text, plugin, err := c.PluginOf(d)
	if err != nil {
		return nil, err
	}
	o.URL, o.Remember = text, c.Remember
	if c.shared != nil {
		o.Pool = &c.shared.pool
	}
	db, err := plugin.Open(d, o)
	if err != nil {
		return nil, exit.Mistake(fmt.Errorf("database %q: %w", d.Name, err))
	}
	ctx, cancel := context.WithTimeout(ctx, plugins.ConnectTimeout)
	defer cancel()
	if err := c.ping(ctx, db); err != nil {
		db.Close() //nolint:errcheck // it never opened
		return nil, relay.Hint(fmt.Errorf("database %q: connect: %w", d.Name, err), plugin.HintFor(text, err))
	}
	return &Connection{Conn: db, Plugin: plugin, Cfg: d}, nil
}

// Optional returns the interface through which a connection offers a feature.
func Optional[T any](db *Connection, f config.Feature) (T, error) {
	offered, ok := db.Conn.(T)
	if !ok {
		return offered, exit.Mistake(db.Plugin.Unsupported(f))
	}
	return offered, nil
}

// WantsTail reports whether a database has read: tail, or a flag has asked for tail mode.
func WantsTail(plugin plugins.Database, d config.Database, asked bool) (bool, error) {
	tail := asked || d.Read == relay.ReadTail
	if tail && plugin.Require(config.Tail) != nil {
		return false, exit.WrongWithHint("do not ask for tail mode, or choose the databases with --only", "%s has no log to tail", plugin.Name)
	}
	return tail, nil
}

// PluginOf reads a database's URL, and finds its kind.
func (c Connector) PluginOf(d config.Database) (text string, plugin plugins.Database, err error) {
	text, err = d.Connect()
	if err != nil {
		return "", plugin, fmt.Errorf("database %q: %w", d.Name, err)
	}
	c.Remember(text, nil)
	if plugin, err = plugins.DatabaseOf(text); err != nil {
		return "", plugin, exit.Mistake(fmt.Errorf("database %q: %w", d.Name, err))
	}
	return text, plugin, nil
}

// Outbox is the connection as inspect wants it. For a pattern of schemas, that is the hub.
func (c *Connection) Outbox() inspect.Outbox {
	backend := c.Backend()
	if c.Cfg.IsPattern() {
		backend = backend.InSchema(c.Cfg.Hub)
	}
	return inspect.Outbox{Backend: backend, Hub: c.Cfg.Hub}
}

// Remember keeps the password of a URL out of everything that is printed.
func (c Connector) Remember(url string, err error) {
	if err == nil && url != "" {
		c.Secrets.AddURL(url)
	}
}

// Schemas lists a database's hub, and then those that match its pattern.
func (c Connector) Schemas(ctx context.Context, d config.Database) (matching []string, err error) {
	db, err := c.Open(ctx, d, false)
	if err != nil {
		return nil, err
	}
	defer db.Close() //nolint:errcheck // it was only read
	lister, err := Optional[dbapi.SchemaLister](db, config.SchemaPatterns)
	if err != nil {
		return nil, err
	}
	all, err := lister.Schemas(ctx)
	if err != nil {
		return nil, err
	}
	for _, schema := range all {
		if schema != d.Hub && naming.MatchTopic(d.Schema, schema) {
			matching = append(matching, schema)
		}
	}
	return append([]string{d.Hub}, matching...), nil
}

// WithScratchTables makes tables of a prefix, calls do with the database as a store of
// them needs it, and removes them.
func (c Connector) WithScratchTables(ctx context.Context, d config.Database, prefix string, do func(config.Database, *Connection) error) error {
	d.Prefix, d.Table, d.Columns, d.Where = prefix, "", nil, ""
	names := plugins.NamesOf(d)
	names.Inbox = prefix + "_inbox" // not the one that the schema's outboxes share
	db, err := c.OpenWith(ctx, d, plugins.OpenOptions{Names: names, Create: true})
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // it has nothing to lose
	tail, err := WantsTail(db.Plugin, d, false)
	if err != nil {
		return err
	}
	m := db.Migrator(dbapi.MigrateOptions{Tail: tail})
	if _, err := m.Up(ctx); err != nil {
		return Explain(d, err)
	}
	err = do(d, db)
	clean, cancel := context.WithTimeout(context.WithoutCancel(ctx), plugins.CleanupTime)
	defer cancel()
	emptyErr := db.Scratch().Empty(clean) // tables with events are not removed
	_, downErr := m.Down(clean)
	return errors.Join(err, emptyErr, downErr)
}

// CloseTimeout keeps a server that hangs from holding up a stop or the next reload.
const CloseTimeout = 5 * time.Second
