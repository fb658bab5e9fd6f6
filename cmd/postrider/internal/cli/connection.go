package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/inspect"
	"github.com/postrider/postrider/relay"
)

// connector opens the connections that commands use to inspect or change a database.
// A relay's connections belong to its store instead.
type connector struct {
	secrets *config.Scrubber // learns the password of each URL that is read
}

// connection is an open database.
type connection struct {
	dbapi.Conn
	plugin plugins.Database
	cfg    config.Database
}

// open connects to a database and makes sure that it answers. create makes a
// SQLite file that does not exist.
func (c connector) open(ctx context.Context, d config.Database, create bool) (*connection, error) {
	return c.openWith(ctx, d, plugins.OpenOptions{Names: plugins.NamesOf(d), Create: create})
}

func (c connector) openWith(ctx context.Context, d config.Database, o plugins.OpenOptions) (*connection, error) {
	text, plugin, err := c.pluginOf(d)
	if err != nil {
		return nil, err
	}
	o.URL, o.Remember = text, c.remember
	db, err := plugin.Open(d, o)
	if err != nil {
		return nil, mistake{fmt.Errorf("database %q: %w", d.Name, err)}
	}
	ctx, cancel := context.WithTimeout(ctx, plugins.ConnectTimeout)
	defer cancel()
	if err := db.Ping(ctx); err != nil {
		db.Close() //nolint:errcheck // it never opened
		return nil, relay.Hint(fmt.Errorf("database %q: connect: %w", d.Name, err), plugin.HintFor(text, err))
	}
	return &connection{Conn: db, plugin: plugin, cfg: d}, nil
}

// optional returns the interface through which a connection offers a feature.
func optional[T any](db *connection, f config.Feature) (T, error) {
	offered, ok := db.Conn.(T)
	if !ok {
		return offered, mistake{db.plugin.Unsupported(f)}
	}
	return offered, nil
}

// wantsTail reports whether a database has read: tail, or a flag has asked for tail mode.
func wantsTail(plugin plugins.Database, d config.Database, asked bool) (bool, error) {
	tail := asked || d.Read == relay.ReadTail
	if tail && plugin.Require(config.Tail) != nil {
		return false, wrongWithHint("do not ask for tail mode, or choose the databases with --only", "%s has no log to tail", plugin.Name)
	}
	return tail, nil
}

// pluginOf reads a database's URL, and finds its kind.
func (c connector) pluginOf(d config.Database) (text string, plugin plugins.Database, err error) {
	text, err = d.Connect()
	if err != nil {
		return "", plugin, fmt.Errorf("database %q: %w", d.Name, err)
	}
	c.remember(text, nil)
	if plugin, err = plugins.DatabaseOf(text); err != nil {
		return "", plugin, mistake{fmt.Errorf("database %q: %w", d.Name, err)}
	}
	return text, plugin, nil
}

// outbox is the connection as inspect wants it. For a pattern of schemas, that is the hub.
func (c *connection) outbox() inspect.Outbox {
	backend := c.Backend()
	if c.cfg.IsPattern() {
		backend = backend.InSchema(c.cfg.Hub)
	}
	return inspect.Outbox{Backend: backend, Hub: c.cfg.Hub}
}

func (c connector) remember(url string, err error) {
	if err == nil && url != "" {
		c.secrets.AddURL(url)
	}
}

func (c connector) withOutbox(ctx context.Context, d config.Database, do func(operate.Outbox) error) error {
	with := c.withOwn
	if d.Columns != nil {
		with = c.withAdopted
	}
	return operatorError(d, with(ctx, d, do))
}

// withReader is withOutbox for a role that can only read.
func (c connector) withReader(ctx context.Context, d config.Database, do func(operate.Reader) error) error {
	if d.Columns == nil {
		return c.withOutbox(ctx, d, func(o operate.Outbox) error { return do(o.Reader) })
	}
	return operatorError(d, c.withAdoptedStore(d, func(table adoptedStore) error {
		reader, err := table.Browse(ctx)
		if err != nil {
			return err
		}
		return do(reader)
	}))
}

func operatorError(d config.Database, err error) error {
	if _, ok := errors.AsType[operate.Refusal](err); ok {
		return mistake{err}
	}
	if err != nil {
		return explain(d, err)
	}
	return nil
}

func (c connector) withOwn(ctx context.Context, d config.Database, do func(operate.Outbox) error) error {
	db, err := c.open(ctx, d, false)
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // the work is done or has failed
	return do(operate.New(db.Backend(), d.Claim == relay.ClaimCompeting))
}

func (c connector) withAdopted(ctx context.Context, d config.Database, do func(operate.Outbox) error) error {
	return c.withAdoptedStore(d, func(table adoptedStore) error {
		if _, err := table.Open(ctx); err != nil {
			return err
		}
		o, err := table.Operate(d.Claim == relay.ClaimCompeting)
		if err != nil {
			return err
		}
		return do(o)
	})
}

type adoptedStore interface {
	relay.Store
	Operate(competing bool) (operate.Outbox, error)
	Browse(ctx context.Context) (operate.Reader, error)
}

func (c connector) withAdoptedStore(d config.Database, do func(adoptedStore) error) error {
	store, err := plugins.NewStore(d, plugins.StoreOptions{Remember: c.remember})
	if err != nil {
		return mistake{err}
	}
	defer store.Close() //nolint:errcheck // the work is done or has failed
	table, ok := store.(adoptedStore)
	if !ok {
		return ownOutbox(d)
	}
	return do(table)
}

// schemas lists a database's hub, and then those that match its pattern.
func (c connector) schemas(ctx context.Context, d config.Database) (matching []string, err error) {
	db, err := c.open(ctx, d, false)
	if err != nil {
		return nil, err
	}
	defer db.Close() //nolint:errcheck // it was only read
	lister, err := optional[dbapi.SchemaLister](db, config.SchemaPatterns)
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

// withScratchTables makes tables of a prefix, calls do with the database as a store of
// them needs it, and removes them.
func (c connector) withScratchTables(ctx context.Context, d config.Database, prefix string, do func(config.Database, *connection) error) error {
	d.Prefix, d.Table, d.Columns, d.Where = prefix, "", nil, ""
	names := plugins.NamesOf(d)
	names.Inbox = prefix + "_inbox" // not the one that the schema's outboxes share
	db, err := c.openWith(ctx, d, plugins.OpenOptions{Names: names, Create: true})
	if err != nil {
		return err
	}
	defer db.Close() //nolint:errcheck // it has nothing to lose
	tail, err := wantsTail(db.plugin, d, false)
	if err != nil {
		return err
	}
	m := db.Migrator(dbapi.MigrateOptions{Tail: tail})
	if _, err := m.Up(ctx); err != nil {
		return explain(d, err)
	}
	err = do(d, db)
	clean, cancel := context.WithTimeout(context.WithoutCancel(ctx), plugins.CleanupTime)
	defer cancel()
	emptyErr := db.Scratch().Empty(clean) // tables with events are not removed
	_, downErr := m.Down(clean)
	return errors.Join(err, emptyErr, downErr)
}
