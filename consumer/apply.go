package consumer

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/outbox/inbox"
)

// refusal is an error of this very event: its handler's answer, or what it is. Every
// other error of a try is somebody else's trouble, and never counted.
type refusal struct {
	class class
	err   error
}

func (r *refusal) Error() string { return r.err.Error() }
func (r *refusal) Unwrap() error { return r.err }

// finish tries until the message is applied or dead, and reports false if it is to be
// handed back: the consumer stops, or the broker has taken the message away.
func (c *Consumer) finish(ctx, stop context.Context, j *job) bool {
	var dead *refusal
	if j.foreign != nil {
		dead = &refusal{classForeign, j.foreign}
	}
	for {
		if c.checkpoints != nil && !c.checkpoints.gate.enter(stop, j) {
			return false
		}
		taken := c.places.enter(stop, j)
		if taken == 0 {
			return false
		}
		began := time.Now()
		err := c.tryNoted(ctx, j, dead)
		c.places.leave(taken)
		if errors.Is(err, errEventsLost) {
			c.checkpoints.gate.lose(j.witness.partition, j.witness.overtaken)
			continue
		}
		if errors.Is(err, errSuspect) {
			continue
		}
		if err == nil {
			c.database.Succeed()
			c.tries.forget(j.event.ID)
			return true
		}
		if ctx.Err() != nil { // cut short by the consumer's own end
			return false
		}
		var delay time.Duration
		if r, ok := errors.AsType[*refusal](err); ok {
			c.database.Succeed()
			dead, delay = c.refused(j, r)
		} else {
			delay = c.hindered(j, began, err)
		}
		if delay == 0 {
			continue
		}
		c.counts.waiting.Add(1)
		again := wait(stop, j.Lost, delay)
		c.counts.waiting.Add(-1)
		if !again {
			return false
		}
	}
}

// try runs one transaction: the handler's, or the burial of an event that is dead.
func (c *Consumer) try(ctx context.Context, j *job, dead *refusal) error {
	if err := c.inheritClaim(ctx, j); err != nil {
		return fmt.Errorf("look for the event under its former id: %w", err)
	}
	if dead != nil {
		return c.buried(ctx, j, dead)
	}
	e := j.event
	e.Attempt = c.tries.get(e.ID) + 1
	e.LastAttempt = c.cfg.policy().IsLast(e.Attempt)
	return c.apply(ctx, j, e)
}

// errAppliedInPart is for an event that has an inbox row, although its transaction ended under its handler.
var errAppliedInPart = &refusal{classPermanent, fmt.Errorf("applied in part, or by another copy: %w", inbox.ErrTransactionEnded)}

// apply runs the handler's transaction. e is the job's event with the number of this attempt.
func (c *Consumer) apply(ctx context.Context, j *job, e Event) error {
	began := time.Now()
	ctx, end := c.cfg.Trace(ctx, e)
	applied, err := c.transact(ctx, &e, j.witness, func(ctx context.Context, tx transaction) error {
		return c.protect(func() error { return tx.Apply(ctx, e) })
	})
	end(applied, err)
	if err != nil {
		j.torn = j.torn || errors.Is(err, inbox.ErrTransactionEnded)
		return err
	}
	if j.witness.partition != "" {
		c.checkpoints.gate.record(j, applied)
	}
	if !applied && j.torn {
		return errAppliedInPart
	}
	if !applied {
		c.counts.repeated.Add(1)
		return nil
	}
	c.countApplied(&e, began)
	return nil
}

func (c *Consumer) countApplied(e *Event, began time.Time) {
	c.counts.applied.Add(1)
	c.counts.applyTime.Observe(time.Since(began))
	if !e.Created.IsZero() {
		c.counts.lag.Observe(max(time.Since(e.Created), 0))
	}
}

// transact inserts the inbox row and runs do in one transaction, and commits it. It
// returns false without running do if the row was there.
func (c *Consumer) transact(ctx context.Context, e *Event, w witness, do func(context.Context, transaction) error) (applied bool, err error) {
	err = c.inTransaction(ctx, func(ctx context.Context, tx transaction) error {
		var own, err error // own is the handler's, as it is
		// "postrider consume" sends the events of all its topics to one place.
		topic := cmp.Or(e.Headers["postrider-topic"], e.Topic)
		m := inbox.Message{ID: e.ID, Topic: topic, Key: e.Key, SubjectVersion: e.SubjectVersion}
		err = w.process(ctx, tx, m, func(ctx context.Context) error {
			// Older releases kept the versions under a webhook's path, and those still count. Any
			// other place could have the name of an original topic.
			if topic != e.Topic && strings.HasPrefix(e.Topic, "/") && e.SubjectVersion > 0 && c.cfg.Inbox.Versions != inbox.VersionsIgnored {
				if last, err := tx.Version(ctx, e.Topic, e.Key); err != nil || e.SubjectVersion <= last {
					return err
				}
			}
			applied, own = true, do(ctx, tx)
			return own
		})
		if own != nil {
			return c.judge(own)
		}
		if errors.Is(err, inbox.ErrTransactionEnded) || errors.Is(err, sql.ErrTxDone) {
			return &refusal{classRejected, err}
		}
		return err
	})
	return applied && err == nil, err
}

var errBegin = errors.New("begin a transaction")

// inTransaction commits what do did, or rolls it back after an error.
func (c *Consumer) inTransaction(ctx context.Context, do func(context.Context, transaction) error) error {
	if err := c.cfg.Limit.acquire(ctx); err != nil {
		return fmt.Errorf("%w: %w", errBegin, err)
	}
	defer c.cfg.Limit.release()
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout)
	defer cancel()
	tx, err := c.db.Begin(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errBegin, err)
	}
	returned := false
	defer func() {
		if !returned { // the handler has ended its goroutine, as t.Fatal does
			_ = c.rollBack(ctx, tx, nil)
		}
	}()
	err = do(ctx, tx)
	returned = true
	if err != nil {
		return c.rollBack(ctx, tx, err)
	}
	if err := tx.Commit(ctx); err != nil {
		err = fmt.Errorf("commit: %w", err)
		if c.db.Classify(err) == inboxdb.Refused {
			if ctx.Err() != nil {
				return late(err)
			}
			// A constraint that is checked at the end, or a failed statement that the
			// handler passed over.
			err = &refusal{classRejected, err}
		}
		return err
	}
	return nil
}

// rollBack returns err, or says that it was none of the event's: a handler may hide that
// its connection broke, or panic over it, and the rollback shows it.
func (c *Consumer) rollBack(ctx context.Context, tx transaction, err error) error {
	if r, ok := errors.AsType[*refusal](err); ok && r.class != classPermanent && ctx.Err() != nil {
		err = late(r.err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	broken := tx.Rollback(ctx)
	if r, ok := errors.AsType[*refusal](err); ok && r.class != classPermanent && broken != nil && c.db.Classify(broken) == inboxdb.Unavailable {
		return fmt.Errorf("connection lost: %w", r.err)
	}
	return err
}

// late marks what failed after the end of its time, which took the transaction with it:
// that says nothing about the event.
func late(err error) error {
	return errclass.Unavailable(guessedOutage{fmt.Errorf("out of time: %w", err)})
}

// judge says whose fault a handler's error is.
func (c *Consumer) judge(err error) error {
	switch _, panicked := errors.AsType[*panicError](err); {
	case panicked:
		return &refusal{classPanic, err}
	case errclass.IsPermanent(err):
		return &refusal{classPermanent, err}
	case errclass.IsRejected(err):
		return &refusal{classRejected, err}
	case errclass.IsUnavailable(err):
		return err
	}
	switch c.db.ClassifyHandler(err) {
	case inboxdb.Refused:
		return &refusal{classRejected, err}
	case inboxdb.Unavailable: // the database, or another server that the handler talks to
		return errclass.Unavailable(guessedOutage{err})
	default:
		return err
	}
}

// panicError is what a handler panicked with.
type panicError struct {
	value any
	stack []byte
}

func (p *panicError) Error() string { return fmt.Sprintf("panic: %v", p.value) }

// protect runs the application's code. The methods of its error are its code too, and panic if the error
// is a nil pointer. So it calls those that the consumer will call later.
func (c *Consumer) protect(do func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = &panicError{value, debug.Stack()}
		}
	}()
	if err = do(); err != nil {
		readAll(err)
		_, _, _ = c.judge(err), c.db.Classify(err), timedOut(err)
	}
	return err
}

// readAll asks an error and all that it wraps for their texts.
func readAll(err error) {
	for ; err != nil; err = errors.Unwrap(err) {
		_ = err.Error()
		if joined, ok := err.(interface{ Unwrap() []error }); ok {
			for _, each := range joined.Unwrap() {
				readAll(each)
			}
		}
	}
}
