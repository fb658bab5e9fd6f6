package consumer

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay"
)

// errChecked ends the transaction of a check, so that nothing of it stays.
var errChecked = errors.New("checked")

// check writes to the tables as the consumer will, and rolls back. It waits while
// the database is away, and returns an error if it answers that it cannot be used.
func (c *Consumer) check(ctx context.Context) error {
	e := Event{ID: "postrider:check", Topic: "check"}
	for ctx.Err() == nil {
		began := time.Now()
		_, err := c.transact(ctx, &e, func(ctx context.Context, tx *transaction) error {
			_, err := tx.ExecContext(ctx, c.graves.bury, c.cfg.Name, e.ID, e.Topic, "", nil, nil, nil, nil, int64(0), "check", "check")
			if err == nil {
				err = c.checkNotes(ctx, tx, e)
			}
			if err != nil {
				return err
			}
			return relay.Rejected(errChecked)
		})
		if errors.Is(err, errChecked) {
			c.database.over()
			return nil
		}
		if r, ok := errors.AsType[*refusal](err); ok {
			err = r.err
		}
		if c.classify(err) == sqldialect.Refused && ctx.Err() == nil {
			err = fmt.Errorf("consumer %q: database cannot be used: %w", c.cfg.Name, err)
			if _, explained := errors.AsType[*inbox.TableError](err); explained {
				return err
			}
			rights := "INSERT ON inbox_dead"
			if c.cfg.MaxCrashes > 0 {
				rights += " and SELECT, INSERT, UPDATE, DELETE ON inbox_crash"
			}
			return fmt.Errorf(`%w (hint: run "postrider migrate up" in the consumer's database, and GRANT %s TO its role)`, err, rights)
		}
		wait(ctx, nil, c.database.add(began, err))
	}
	return nil
}

// watchPool returns a check that warns, once, of a pool that closes connections as soon as
// handlers are done with them. database/sql does so unless it is told otherwise, and a login
// costs many times what an event does. The pool is the application's, and is not changed.
func (c *Consumer) watchPool() (check func()) {
	db := c.cfg.Handler.db
	if db == nil {
		return func() {}
	}
	const rounds = 10 // in which each handler lost its connection
	limit := db.Stats().MaxIdleClosed + rounds*int64(c.cfg.Concurrency)
	warn := sync.OnceFunc(func() {
		c.cfg.Logger.Warn("the pool keeps too few connections: handlers log in again and again",
			"hint", fmt.Sprintf("db.SetMaxIdleConns(%d), or more if others use the pool too", c.cfg.Concurrency))
	})
	return func() {
		if db.Stats().MaxIdleClosed > limit {
			warn()
		}
	}
}
