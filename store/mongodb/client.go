package mongodb

import (
	"context"
	"errors"
	"sync"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/internal/switchover"
	"github.com/postrider/postrider/relay"
)

var errClosed = errors.New("the store is closed")

// client owns the driver's client, and replaces it when its connections cannot be trusted.
//
// After a timeout, all pooled connections may be silent, and the driver would try them one by one.
// After a refused login or command, the password or the user may have been rotated.
type client struct {
	cfg Config

	mu      sync.Mutex
	current *connection // nil until the next call connects
	closed  bool
	tracker *switchover.Tracker // new after each close
}

// connection is disconnected when it is no longer current and its last call has returned.
type connection struct {
	*mongobase.DB
	tracker *switchover.Tracker
	calls   int
}

// run calls f within Config.StatementTimeout, and explains its error.
func (c *client) run(ctx context.Context, what string, f func(context.Context, *mongobase.DB) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.StatementTimeout)
	defer cancel()
	return mongobase.Wrap(what, c.use(ctx, func(ctx context.Context, db *mongobase.DB) error {
		defer db.Unblock(ctx)()
		return f(ctx, db)
	}))
}

// use calls f with the current connection.
func (c *client) use(ctx context.Context, f func(context.Context, *mongobase.DB) error) (err error) {
	conn, err := c.acquire(ctx)
	if err != nil {
		return err
	}
	defer func() {
		c.release(conn, mongo.IsTimeout(err) || mongobase.IsLoginRefused(err) || mongobase.HasCode(err, mongobase.CodeUnauthorized))
	}()
	return f(ctx, conn.DB)
}

func (c *client) acquire(ctx context.Context) (*connection, error) {
	if conn, err := c.share(nil); conn != nil || err != nil {
		return conn, err
	}
	db, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	conn, err := c.share(db)
	if conn == nil || conn.DB != db { // another call was faster
		_ = db.Close()
	}
	return conn, err
}

func (c *client) connect(ctx context.Context) (db *mongobase.DB, err error) {
	url := c.cfg.URL
	if c.cfg.URLFunc != nil {
		if url, err = c.cfg.URLFunc(ctx); err != nil {
			return nil, err
		}
	}
	return mongobase.Connect(ctx, url, mongobase.Options{Names: c.cfg.Names, ConnectTimeout: c.cfg.ConnectTimeout, NoRetries: true})
}

// follow checks for a switchover.
func (c *client) follow(ctx context.Context) (news relay.Switchover, err error) {
	conn, err := c.acquire(ctx)
	if err != nil {
		return news, err
	}
	defer c.release(conn, false)
	r, err := conn.tracker.Check(ctx, conn.Outbox.Name())
	return r.Switchover, err
}

func (c *client) forget(db *mongobase.DB) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current != nil && c.current.DB == db {
		c.current = nil
	}
}

// share counts a call of the current connection. If there is none, a fresh one takes its place.
func (c *client) share(fresh *mongobase.DB) (*connection, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, errClosed
	}
	if c.current == nil && fresh != nil {
		if c.tracker == nil {
			c.tracker = switchover.New(mongobase.Dialer(c.connect))
		}
		c.current = &connection{DB: fresh, tracker: c.tracker}
		fresh.Track(c.tracker, func() { c.forget(fresh) })
	}
	if c.current != nil {
		c.current.calls++
	}
	return c.current, nil
}

func (c *client) release(conn *connection, distrust bool) {
	c.mu.Lock()
	if distrust && c.current == conn {
		c.current = nil
	}
	conn.calls--
	last := conn.calls == 0 && c.current != conn
	c.mu.Unlock()
	if last {
		_ = conn.Close()
	}
}

func (c *client) reopen() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = false
}

func (c *client) close() error {
	c.mu.Lock()
	conn, tracker := c.current, c.tracker
	c.current, c.tracker, c.closed = nil, nil, true
	idle := conn != nil && conn.calls == 0
	c.mu.Unlock()
	if tracker != nil {
		tracker.Close()
	}
	if idle {
		return conn.Close()
	}
	return nil
}
