package relay

import (
	"context"
	"time"
)

// connection opens the store, and owns what is known about the server behind it.
type connection struct {
	*env
	server     Server
	reopening  bool
	clockAhead time.Duration // of the database's clock, as of the last fetch
}

const openTimeout = 15 * time.Second

func databaseBackoff() backoff { return backoff{base: 100 * time.Millisecond, cap: 5 * time.Second} }

// resumeWithin is the longest pause before a running relay repeats a statement that delivery
// waits for. It bounds how long delivery stays down after the database is back.
const resumeWithin = time.Second

func resumeBackoff() backoff { return backoff{base: 50 * time.Millisecond, cap: resumeWithin} }

// open tries to open the store until that succeeds or ctx ends. A Drain tries again only after
// a first refusal. A Run passes the result of each attempt to tried, which may end ctx.
func (c *connection) open(ctx context.Context, tried func(error)) error {
	for retry, refused := databaseBackoff(), false; ; {
		openCtx, cancel := context.WithTimeout(ctx, openTimeout)
		server, err := c.db.Store.Open(openCtx)
		cancel()
		// A login that is rotated during Open is refused or seems to lack a privilege, so a refusal must repeat.
		if !refused && (IsMisconfigured(err) || c.loop.once && refusesLogin(err)) {
			if refused = true; !sleep(ctx, retry.next()) {
				return nil
			}
			continue
		}
		if !c.loop.once {
			tried(err)
		}
		switch {
		case err == nil:
			c.server = server
			c.health.noteFirstOpen(nil)
			c.log.Info("database opened", "server", server.Describe)
			for _, f := range server.Findings {
				c.log.Warn("database finding", "problem", f.Problem, hintAttr(f.Hint))
			}
			return nil
		case ctx.Err() != nil:
			return nil
		case c.loop.once:
			return err
		}
		c.health.noteFirstOpen(err)
		if !sleep(ctx, retry.next()) {
			return nil
		}
	}
}

// refusesLogin reports whether the server has answered, and refused the login or one of its statements.
func refusesLogin(err error) bool {
	return concernsCatalog(err) || TroubleOf(err) == unreachable+": login refused"
}

// reopen opens the store again in the background, after a failover.
func (c *connection) reopen(retry backoff) {
	c.reopening, c.clockAhead = true, 0
	stopped := c.loop.publishCtx
	c.loop.statement(openTimeout, func(ctx context.Context) func() {
		server, err := c.db.Store.Open(ctx)
		if err != nil {
			sleep(stopped, retry.next())
		}
		return func() {
			c.health.note("open", err)
			c.reopening = false
			if err == nil {
				c.server = server
			} else if !c.loop.stopping {
				c.reopen(retry)
			}
		}
	})
}

// adopt accepts the identity of the server that answered a query.
func (c *connection) adopt(identity string) { c.server.Identity = identity }

// noteClock records the database's time from a fetch, if the fetch told it.
func (c *connection) noteClock(theirs, ours time.Time) {
	if !theirs.IsZero() {
		c.clockAhead = theirs.Sub(ours)
	}
}

// now estimates the time by the database's clock.
func (c *connection) now() time.Time { return time.Now().Add(c.clockAhead) }
