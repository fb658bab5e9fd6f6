package plugins

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/internal/operate/sqlops"
)

var _ dbapi.InboxReader = (*sqlConn)(nil)

func (c *sqlConn) InboxEntries(ctx context.Context, p dbapi.InboxPage) ([]dbapi.InboxEntry, error) {
	return sqlops.New(c.db, c.driver.dialect, c.names).InboxEntries(ctx, p)
}

func (c *sqlConn) Now(ctx context.Context) (time.Time, error) { return c.Backend().Events().Now(ctx) }

func (c *sqlConn) NextInboxConsumer(ctx context.Context, after string) (string, error) {
	return sqlops.New(c.db, c.driver.dialect, c.names).NextInboxConsumer(ctx, after)
}
