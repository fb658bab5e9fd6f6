package postgres

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/postgres/pgserver"
	"github.com/postrider/postrider/internal/db/sql/reconnect"
	"github.com/postrider/postrider/internal/db/switchover"
)

// pool has the connections of a store, which the stores of several schemas share. Package
// connpool decides how many there are.
type pool struct {
	*connpool.Pool[*pgconn.PgConn]
	tracker *switchover.Tracker
	// wanted is set by the first Open.
	wanted atomic.Bool
	pacers [connpool.Query + 1]reconnect.Pacer
}

// pooled is a connection while a method has it.
type pooled = connpool.Conn[*pgconn.PgConn]

func newPool(c Config) *pool {
	p := &pool{}
	p.Pool = connpool.New(connpool.Config[*pgconn.PgConn]{
		Open: func(ctx context.Context) (*pgconn.PgConn, error) {
			ctx, cancel := context.WithTimeout(ctx, connectLimit)
			defer cancel()
			conn, err := c.connect(ctx, p.tracker)
			if err != nil {
				return nil, err
			}
			return conn.PgConn(), nil
		},
		// A ping would be a second round trip. The query itself reports a broken connection.
		Usable: func(pg *pgconn.PgConn) bool { return !pgserver.Ended(pg) },
		Close: func(pg *pgconn.PgConn, distrusted bool) {
			if !distrusted || !pgserver.Offer(p.tracker, pg, func() error { return resetSession(pg) }) {
				closeNow(pg)
			}
		},
		Work: c.MaxConns - 1, Limit: c.MaxConnections,
	})
	p.tracker = switchover.Pooled(pgserver.Dialer(c.connConfig), p.Pool)
	if c.ConnConfigFunc == nil { // an application's own dialer may lead anywhere
		p.tracker.Sharing(pgserver.Router(c.connConfig))
	}
	return p
}

// connectLimit bounds a login with its hooks. Each host of the URL has at most Config.ConnectTimeout.
const connectLimit = time.Minute

// driverConfig returns the settings of a connection that reads or writes the tables. t may be nil.
// The connection string is asked for each time, so that a rotated password reaches the next connection.
func (c Config) driverConfig(ctx context.Context, t *switchover.Tracker) (*pgx.ConnConfig, error) {
	settings, err := c.connConfig(ctx)
	if err != nil {
		return nil, err
	}
	pgserver.Track(t, settings)
	cc, err := pgx.ParseConfig("host=localhost sslmode=disable") // pgx takes only what it has parsed
	if err != nil {
		return nil, err
	}
	cc.Config = *settings
	// Statements are unnamed in the few calls that go through pgx itself.
	cc.DefaultQueryExecMode, cc.StatementCacheCapacity, cc.DescriptionCacheCapacity = pgx.QueryExecModeExec, 0, 0
	return cc, nil
}

func (c Config) connect(ctx context.Context, t *switchover.Tracker) (*pgx.Conn, error) {
	cc, err := c.driverConfig(ctx, t)
	if err != nil {
		return nil, err
	}
	conn, err := pgx.ConnectConfig(ctx, cc)
	if err != nil || c.AfterConnect == nil {
		return conn, err
	}
	if err := c.AfterConnect(ctx, conn); err != nil {
		closeNow(conn.PgConn())
		return nil, err
	}
	return conn, nil
}

// resetSession removes the settings of polls and the locks of leases. Only a direct connection has any.
func resetSession(pg *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	script := ""
	if sessionOf(pg).original != nil {
		script += "RESET ALL;"
	}
	if len(locksOf(pg)) > 0 || pg.CustomData()[holdsSpare] == true {
		script += "SELECT pg_catalog.pg_advisory_unlock_all()"
	}
	if script == "" {
		return nil
	}
	return pg.Exec(ctx, script).Close()
}

// connectDirect opens a connection for LISTEN or for tailing, within the limit of the pool. The
// caller closes it, and then calls release.
func (db *client) connectDirect(ctx context.Context, cc *pgconn.Config) (pg *pgconn.PgConn, release func(), err error) {
	if release, err = db.pool.Reserve(ctx); err != nil {
		return nil, nil, err
	}
	if pg, err = pgconn.ConnectConfig(ctx, cc); err != nil {
		release()
	}
	return pg, release, err
}
