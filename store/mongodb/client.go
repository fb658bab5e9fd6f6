package mongodb

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/db/sql/silence"
	"github.com/postrider/postrider/internal/db/switchover"
	"github.com/postrider/postrider/relay/driver"
)

var (
	errClosed = errors.New("the store is closed")
	errLeft   = errors.New("the connection was closed, because it failed the check for a switchover")
)

// client owns the driver's client, and replaces it when its connections cannot be trusted.
//
// After a timeout, all pooled connections may be silent, and the driver would try them one by one.
// After a refused login or command, the password or the user may have been rotated.
//
// The driver opens a connection whenever two calls overlap. So calls first take their turn in a
// pool that has only places, and an idle store gets by with one connection beside its change stream.
type client struct {
	cfg   Config
	turns *connpool.Pool[struct{}]

	mu      sync.Mutex
	current *connection // nil until the next call connects
	closed  bool
	tracker *switchover.Tracker // new after each close
	server  string              // the ID that the last switchover check has reached
}

// workCalls is one call each to fetch, to settle, to read held keys and for housekeeping.
const workCalls = 4

func newClient(c Config) *client {
	return &client{cfg: c, turns: connpool.New(connpool.Config[struct{}]{
		Open:  func(context.Context) (struct{}, error) { return struct{}{}, nil },
		Close: func(struct{}, bool) {},
		Work:  workCalls, Limit: c.pooledConns(),
	})}
}

// connection is disconnected when it is no longer current and its last call has returned.
type connection struct {
	*mongobase.DB
	tracker *switchover.Tracker
	calls   int
	// left ends when the connection reaches another server than the URL, or does not answer.
	left context.Context //nolint:containedctx // it ends the calls in flight
}

// run calls f within Config.StatementTimeout, and explains its error.
func (c *client) run(ctx context.Context, what string, f func(context.Context, *mongobase.DB) error) error {
	return c.runAs(ctx, connpool.Work, what, f)
}

// runLease is run for a call about the lease, which waits for no other kind.
func (c *client) runLease(ctx context.Context, what string, f func(context.Context, *mongobase.DB) error) error {
	return c.runAs(ctx, connpool.Lease, what, f)
}

func (c *client) runAs(ctx context.Context, kind connpool.Kind, what string, f func(context.Context, *mongobase.DB) error) error {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.StatementTimeout)
	defer cancel()
	turn, err := c.turns.Acquire(ctx, kind)
	if err != nil {
		return mongobase.Wrap(what, err)
	}
	defer turn.Release()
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
		if mongobase.IsLoginRefused(err) || mongobase.HasCode(err, mongobase.CodeUnauthorized) {
			c.offer(conn)
		}
		c.release(conn, mongo.IsTimeout(err) || mongobase.IsLoginRefused(err) || mongobase.HasCode(err, mongobase.CodeUnauthorized))
	}()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(conn.left, cancel)()
	if err = f(ctx, conn.DB); err != nil && conn.left.Err() != nil {
		return errLeft
	}
	return err
}

// useForStream is use for a change stream. A relay can do without that privilege, so a refusal is
// no reason to reconnect. Nor is the end of ctx, which the driver can report as a timeout.
func (c *client) useForStream(ctx context.Context, f func(context.Context, *mongobase.DB) error) error {
	var harmless error
	err := c.use(ctx, func(inner context.Context, db *mongobase.DB) error {
		err := f(inner, db)
		if ctx.Err() != nil || mongobase.HasCode(err, mongobase.CodeUnauthorized) {
			harmless, err = cmp.Or(ctx.Err(), err), nil
		}
		return err
	})
	return cmp.Or(err, harmless)
}

// offer lets the tracker keep a client as its way to the old server.
func (c *client) offer(conn *connection) {
	c.mu.Lock()
	conn.calls++
	server := c.server
	c.mu.Unlock()
	if release := func() { c.release(conn, false) }; !conn.tracker.Offer(server, mongobase.Probe(conn.DB, release)) {
		release()
	}
}

// Reserve implements [switchover.Pool]. The limit of the driver's pool leaves room for a probe.
func (c *client) Reserve(context.Context) (release func(), err error) { return func() {}, nil }

// ResetAll implements [switchover.Pool].
func (c *client) ResetAll() {
	if conn, _ := c.share(nil); conn != nil {
		c.offer(conn)
		c.release(conn, true)
	}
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

func (c *client) url(ctx context.Context) (string, error) {
	if c.cfg.URLFunc != nil {
		return c.cfg.URLFunc(ctx)
	}
	return c.cfg.URL, nil
}

func (c *client) connect(ctx context.Context) (*mongobase.DB, error) {
	url, err := c.url(ctx)
	if err != nil {
		return nil, err
	}
	return mongobase.Connect(ctx, url, mongobase.Options{
		Names: c.cfg.Names, ConnectTimeout: c.cfg.ConnectTimeout, NoRetries: true, MaxConns: c.cfg.pooledConns(),
		// A connection must outlast the time between two renewals, and between two counts on an old server.
		MaxIdle: max(silence.Of(ctx).Relay, silence.Within(silence.DefaultLease)),
	})
}

// follow checks for a switchover.
func (c *client) follow(ctx context.Context) (news driver.Switchover, err error) {
	conn, err := c.acquire(ctx)
	if err != nil {
		return news, err
	}
	defer c.release(conn, false)
	r, err := conn.tracker.Check(ctx, conn.Outbox.Name())
	if r.Sole {
		c.mu.Lock()
		c.server = r.Reached.ID
		c.mu.Unlock()
	}
	return r.Switchover, err
}

// replaced reports whether new calls use another client than db.
func (c *client) replaced(db *mongobase.DB) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.current == nil || c.current.DB != db
}

// forget closes a client once its calls have returned.
func (c *client) forget(conn *connection) {
	c.mu.Lock()
	conn.calls++
	c.mu.Unlock()
	c.release(conn, true)
}

// inTurn makes the tracker's question wait for a short call, but not for a slow one: no answer
// would be taken for a move.
func (c *client) inTurn(identify func(context.Context) (switchover.Server, error)) func(context.Context) (switchover.Server, error) {
	return func(ctx context.Context) (switchover.Server, error) {
		waiting, cancel := context.WithTimeout(ctx, connpool.Patience)
		defer cancel()
		if turn, err := c.turns.Acquire(waiting, connpool.Work); err == nil {
			defer turn.Release()
		}
		return identify(ctx)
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
			c.tracker = switchover.Pooled(mongobase.Dialer(c.connect), c).Sharing(mongobase.Router(c.url))
		}
		left, leave := context.WithCancel(context.Background())
		conn := &connection{DB: fresh, tracker: c.tracker, left: left}
		c.current = conn
		link := mongobase.Link(fresh, func() { c.forget(conn); leave() })
		link.Identify = c.inTurn(link.Identify)
		c.tracker.Add(link)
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
