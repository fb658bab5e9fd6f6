package cli

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/internal/inspect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Commands other than relay look at a database, or change its schema, over a
// connection of their own, which they open here. A relay's connections belong to
// its store.

// connection is an open database.
type connection struct {
	*sql.DB
	name    string
	dialect outbox.Dialect
	names   outbox.Names
	hub     string
}

// open connects to a database and makes sure that it answers. create makes a
// SQLite file that does not exist.
func (c *command) open(ctx context.Context, d config.Database, create bool) (*connection, error) {
	text, plugin, err := c.pluginOf(d)
	if err != nil {
		return nil, err
	}
	db, err := plugin.Open(text, create)
	if err != nil {
		return nil, mistake{fmt.Errorf("database %q: %w", d.Name, err)}
	}
	ctx, cancel := context.WithTimeout(ctx, plugins.ConnectTimeout)
	defer cancel()
	if err := db.PingContext(ctx); err != nil {
		db.Close() //nolint:errcheck // it never opened
		return nil, relay.Hint(fmt.Errorf("database %q: connect: %w", d.Name, err), plugin.Hint(text, err))
	}
	return &connection{DB: db, name: d.Name, dialect: plugin.Dialect, names: plugins.NamesOf(d).WithDefaults(plugin.Dialect), hub: d.Hub}, nil
}

// pluginOf reads a database's URL, and finds its kind.
func (c *command) pluginOf(d config.Database) (text string, plugin plugins.Database, err error) {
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

// outbox is the connection as inspect wants it.
func (c *connection) outbox() inspect.Outbox {
	return inspect.Outbox{DB: c.DB, Dialect: c.dialect, Names: c.names, Hub: c.hub}
}
