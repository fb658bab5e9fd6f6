package env

import (
	"context"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Connection opens the store, and owns what is known about the server behind it.
type Connection struct {
	*Env
	Server     driver.Server
	Reopening  bool
	clockAhead time.Duration // of the database's clock, as of the last fetch
}

const openTimeout = 15 * time.Second

func DatabaseBackoff() backoff.Backoff {
	return backoff.Backoff{Base: 100 * time.Millisecond, Cap: 5 * time.Second}
}

func ResumeBackoff() backoff.Backoff {
	return backoff.Backoff{Base: 50 * time.Millisecond, Cap: backoff.ResumeWithin}
}

// Open tries to open the store until that succeeds or ctx ends. A Drain tries again only after
// a first refusal. A Run passes the result of each attempt to tried, which may end ctx.
func (c *Connection) Open(ctx context.Context, tried func(error)) error {
	for retry, refused := DatabaseBackoff(), false; ; {
		openCtx, cancel := context.WithTimeout(ctx, openTimeout)
		server, err := c.DB.Store.Open(openCtx)
		cancel()
		// A login that is rotated during Open is refused or seems to lack a privilege, so a refusal must repeat.
		if !refused && (errclass.IsMisconfigured(err) || c.Loop.Once && refusesLogin(err)) {
			if refused = true; !backoff.Sleep(ctx, retry.Next()) {
				return nil
			}
			continue
		}
		if !c.Loop.Once {
			tried(err)
		}
		switch {
		case err == nil:
			c.Server = server
			c.Health.noteFirstOpen(nil)
			c.Log.Info("database opened", "server", server.Describe)
			for _, f := range server.Findings {
				c.Log.Warn("database finding", "problem", f.Problem, errclass.HintAttr(f.Hint))
			}
			return nil
		case ctx.Err() != nil:
			return nil
		case c.Loop.Once:
			return err
		}
		c.Health.noteFirstOpen(err)
		if !backoff.Sleep(ctx, retry.Next()) {
			return nil
		}
	}
}

// refusesLogin reports whether the server has answered, and refused the login or one of its statements.
func refusesLogin(err error) bool {
	return errclass.ConcernsCatalog(err) || errclass.TroubleOf(err) == errclass.Unreachable+": login refused"
}

// Reopen opens the store again in the background, after a failover.
func (c *Connection) Reopen(retry backoff.Backoff) {
	c.Reopening, c.clockAhead = true, 0
	stopped := c.Loop.PublishCtx
	c.Loop.Statement(openTimeout, func(ctx context.Context) func() {
		server, err := c.DB.Store.Open(ctx)
		if err != nil {
			backoff.Sleep(stopped, retry.Next())
		}
		return func() {
			c.Health.Note("open", err)
			c.Reopening = false
			if err == nil {
				c.Server = server
			} else if !c.Loop.Stopping {
				c.Reopen(retry)
			}
		}
	})
}

// Adopt accepts the identity of the server that answered a query.
func (c *Connection) Adopt(identity string) { c.Server.Identity = identity }

// NoteClock records the database's time from a fetch, if the fetch told it.
func (c *Connection) NoteClock(theirs, ours time.Time) {
	if !theirs.IsZero() {
		c.clockAhead = theirs.Sub(ours)
	}
}

// Now estimates the time by the database's clock.
func (c *Connection) Now() time.Time { return time.Now().Add(c.clockAhead) }

// Refresher opens the store again after an error about a privilege, a type or a missing object,
// because what the store has read from the catalog may be out of date.
//
// All other work continues meanwhile, and the buffer and the lease are kept. The error may
// concern housekeeping alone, and outcomes that wait for a settle must not be sent again. If
// the rows have changed too, the next fetch reports that.
type Refresher struct {
	*Env
	connection *Connection

	handled int // the value of health.refusals when the last successful Open began
	running bool
	failing bool
	pauses  backoff.Backoff
	next    time.Time
}

func NewRefresher(e *Env, c *Connection) *Refresher {
	return &Refresher{Env: e, connection: c, handled: e.Health.refusals, pauses: backoff.Backoff{Base: 250 * time.Millisecond, Cap: 15 * time.Second}}
}

func (r *Refresher) Step(now time.Time) {
	refusals := r.Health.refusals
	if refusals == r.handled || r.running || r.connection.Reopening || r.Loop.Stopping || !r.Loop.Reached(r.next, now) {
		return
	}
	if now.Sub(r.next) > r.pauses.Cap { // the earlier errors have ended
		r.pauses.Reset()
	}
	r.running = true
	r.Loop.Statement(openTimeout, func(ctx context.Context) func() {
		_, err := r.DB.Store.Open(ctx)
		return func() {
			r.running, r.next = false, time.Now().Add(r.pauses.Next())
			if err == nil {
				r.handled = refusals
				r.Log.Debug("catalog read again")
			} else if !r.failing && !r.Loop.Stopping {
				r.Log.Warn("database not opened again", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
			}
			r.failing = err != nil
		}
	})
}
