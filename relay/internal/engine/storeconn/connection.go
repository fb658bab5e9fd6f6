// Package storeconn opens a store and keeps it open. It owns what is known about the server behind
// the store, such as its identity and its clock. It notices within a lease that the URL of a store
// or a broker leads to another server.
package storeconn

import (
	"context"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
)

// Connection opens the store, and owns what is known about the server behind it.
type Connection struct {
	*env.Env
	store storeapi.Store

	server     storeapi.Server
	reopening  bool
	clockAhead time.Duration // of the database's clock, as of the last fetch
	refresh    refresh
}

// New returns the connection for one run. It does not open the store.
func New(e *env.Env, store storeapi.Store) *Connection {
	pauses := backoff.Backoff{Base: 250 * time.Millisecond, Cap: 15 * time.Second}
	return &Connection{Env: e, store: store, refresh: refresh{handled: e.Health.Refusals(), pauses: pauses}}
}

// Server returns what the last Open has told.
func (c *Connection) Server() *storeapi.Server { return &c.server }

// Reopening reports whether Reopen has yet to succeed.
func (c *Connection) Reopening() bool { return c.reopening }

const openTimeout = 15 * time.Second

// Open tries to open the store until that succeeds or ctx ends. A Drain tries again only after
// a first refusal. A Run passes the result of each attempt to tried, which may end ctx.
func (c *Connection) Open(ctx context.Context, tried func(error)) error {
	for retry, refused := backoff.ForDatabase(), false; ; {
		openCtx, cancel := context.WithTimeout(ctx, openTimeout)
		server, err := c.store.Open(openCtx)
		cancel()
		// A login that is rotated during Open is refused or seems to lack a privilege, so a refusal must repeat.
		refusal := errclass.IsMisconfigured(err) || c.Loop.IsDrain() && refusesLogin(err)
		if refusal && !refused {
			refused = true
			if !xtime.Sleep(ctx, retry.Next()) {
				return nil
			}
			continue
		}
		if !c.Loop.IsDrain() {
			tried(err)
		}
		switch {
		case err == nil:
			c.server = server
			c.Health.NoteFirstOpen(nil)
			c.Log.Info("database opened", "server", server.Describe)
			for _, f := range server.Findings {
				c.Log.Warn("database finding", "problem", f.Problem, errclass.HintAttr(f.Hint))
			}
			return nil
		case ctx.Err() != nil:
			return nil
		case c.Loop.IsDrain():
			return err
		}
		c.Health.NoteFirstOpen(err)
		if !xtime.Sleep(ctx, retry.Next()) {
			return nil
		}
	}
}

// refusesLogin reports whether the server has answered, and refused the login or one of its statements.
func refusesLogin(err error) bool {
	return errclass.ConcernsCatalog(err) || strings.HasSuffix(errclass.TroubleOf(err), ": login refused")
}

// Reopen opens the store again in the background, after a failover.
func (c *Connection) Reopen() { c.reopen(backoff.ForResume()) }

func (c *Connection) reopen(retry backoff.Backoff) {
	c.reopening, c.clockAhead = true, 0
	stopped := c.Loop.PublishContext()
	c.Loop.Statement(openTimeout, func(ctx context.Context) func() {
		server, err := c.store.Open(ctx)
		if err != nil {
			xtime.Sleep(stopped, retry.Next())
		}
		return func() {
			c.Health.Note("open", err)
			c.reopening = false
			if err == nil {
				c.server = server
			} else if !c.Loop.Stopping() {
				c.reopen(retry)
			}
		}
	})
}

// Adopt accepts the identity of the server that answered a query.
func (c *Connection) Adopt(identity string) { c.server.Identity = identity }

// NoteClock records the database's time from a fetch, if the fetch told it.
func (c *Connection) NoteClock(theirs, ours time.Time) {
	if !theirs.IsZero() {
		c.clockAhead = theirs.Sub(ours)
	}
}

// Now estimates the time by the database's clock.
func (c *Connection) Now() time.Time { return c.InDatabase(time.Now()) }

// InDatabase converts a time of this process to the database's clock.
func (c *Connection) InDatabase(t time.Time) time.Time { return t.Add(c.clockAhead) }

// refresh is the state of Refresh.
type refresh struct {
	handled int // the number of refusals when the last successful Open began
	running bool
	failing bool
	pauses  backoff.Backoff
	next    time.Time
}

// Refresh opens the store again after an error about a privilege, a type or a missing object,
// because what the store has read from the catalog may be out of date.
//
// All other work continues meanwhile, and the buffer and the lease are kept. The error may
// concern housekeeping alone, and outcomes that wait for a settle must not be sent again. If
// the rows have changed too, the next fetch reports that.
func (c *Connection) Refresh(now time.Time) {
	r, refusals := &c.refresh, c.Health.Refusals()
	if refusals == r.handled || r.running || c.reopening {
		return
	}
	if c.Loop.Stopping() || !c.Loop.Reached(r.next, now) {
		return
	}
	if now.Sub(r.next) > r.pauses.Cap { // the earlier errors have ended
		r.pauses.Reset()
	}
	r.running = true
	c.Loop.Statement(openTimeout, func(ctx context.Context) func() {
		_, err := c.store.Open(ctx)
		return func() {
			r.running, r.next = false, time.Now().Add(r.pauses.Next())
			if err == nil {
				r.handled = refusals
				c.Log.Debug("catalog read again")
			} else if !r.failing && !c.Loop.Stopping() {
				c.Log.Warn("database not opened again", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
			}
			r.failing = err != nil
		}
	})
}
