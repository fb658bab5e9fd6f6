package cli

import (
	"context"
	"errors"

	"github.com/postrider/postrider/cmd/postrider/internal/bench"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/migrate"
	"github.com/postrider/postrider/cmd/postrider/internal/plugins"
	"github.com/postrider/postrider/outbox"
)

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
	clean, cancel := context.WithTimeout(context.WithoutCancel(ctx), plugins.CleanupTime)
	defer cancel()
	tables := bench.Env{DB: db.DB, Dialect: db.dialect, Names: db.names}
	emptyErr := tables.Empty(clean) // tables with events are not removed
	_, downErr := m.Down(clean)
	return errors.Join(err, emptyErr, downErr)
}
