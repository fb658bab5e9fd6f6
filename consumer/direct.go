package consumer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/excerpt"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/receive/calls"
	"github.com/postrider/postrider/internal/receive/inboxdb"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay/driver"
)

// direct implements [inboxdb.Direct], for the handlers that a relay calls without a broker.
type direct struct {
	c     *Consumer
	slots chan struct{}
}

// attach hands the consumer and its limit to a client that makes the attempts itself.
func (c *Consumer) attach(caller inboxdb.Caller[Delivery, Event]) {
	d := direct{c: c}
	if c.cfg.Limit != nil {
		d.slots = c.cfg.Limit.slots
		c.cfg.Limit = nil
	}
	caller.Attach(d)
}

func (d direct) Slots() chan struct{} { return d.slots }

func (d direct) Decode(delivery Delivery) (Event, error) {
	d.c.counts.received.Add(1)
	e, _, err := d.c.decode(&delivery)
	return e, err
}

// Try repeats a transaction that another was in the way of, because the relay would take that
// for an outage of the whole topic. It stops well before the timeout, which could use an attempt.
func (d direct) Try(ctx context.Context, e Event) error {
	j, repeatUntil := &job{event: e}, time.Now().Add(brokerapi.RequestTimeout(ctx)/3)
	err := d.c.apply(ctx, j, e)
	for d.isConflict(err) && time.Now().Before(repeatUntil) && wait(ctx, nil, d.c.hindered(j, time.Now(), err)) {
		err = d.c.apply(ctx, j, e)
	}
	mayHaveCommitted := err != nil && j.torn
	// The next attempt, perhaps of another process, would take the row for a success.
	if mayHaveCommitted && d.probe(context.WithoutCancel(ctx), e.ID) == nil {
		err = errAppliedInPart
	}
	return d.outcome(ctx, &e, err)
}

func (d direct) isConflict(err error) bool {
	if _, refused := errors.AsType[*refusal](err); refused || err == nil {
		return false
	}
	return !errclass.IsUnavailable(err) && d.c.db.Classify(err) == inboxdb.Busy
}

func (d direct) TryWithoutTx(ctx context.Context, e Event, call func(context.Context) error) error {
	began := time.Now()
	ctx, end := d.c.cfg.Trace(ctx, e)
	err := d.c.protect(func() error { return call(ctx) })
	end(err == nil, err)
	if err != nil {
		return d.outcome(ctx, &e, d.c.judge(err))
	}
	d.c.countApplied(&e, began)
	return nil
}

// outcome logs a failure, and marks it for the relay. A panic uses one attempt, as an exception
// does in the other libraries.
func (d direct) outcome(ctx context.Context, e *Event, err error) error {
	if err == nil {
		return nil
	}
	r, refused := errors.AsType[*refusal](err)
	if !refused {
		d.c.counts.hindered.Add(1)
		if timedOut(err) {
			return calls.TimedOut(causeOf(err, e))
		}
		outage := errclass.RetryAfter(causeOf(err, e), errclass.RetryDelay(err))
		if markedAsOutage(err) || neverConnected(err) {
			return calls.Excused{Err: outage}
		}
		if d.isConflict(err) {
			return outage
		}
		return calls.Guessed(causeOf(err, e))
	}
	d.c.counts.rejected.Add(1)
	attrs := []any{"topic", e.Topic, "type", e.Type, "key", d.c.safeKey(e), "event", e.ID, "attempt", e.Attempt, "error", conceal(r, e)}
	if p, ok := errors.AsType[*panicError](r); ok {
		d.c.cfg.Logger.Error("handler panicked", append(attrs, "stack", string(p.stack))...)
	} else {
		d.c.cfg.Logger.Warn("handler failed", attrs...)
	}
	// In a rolling update, the next version may read a payload that this one cannot.
	awaitsUpdate := errors.Is(r, errUndecodable) && !brokerapi.AttemptOf(ctx).Drain
	if r.class == classPermanent && !awaitsUpdate {
		return errclass.Declined(causeOf(r.err, e))
	}
	return errclass.Rejected(causeOf(r.err, e))
}

// guessedOutage is a handler's error that only looks like an outage: the handler has not marked it.
type guessedOutage struct{ error }

func (g guessedOutage) Unwrap() error { return g.error }

func markedAsOutage(err error) bool {
	_, guessed := errors.AsType[guessedOutage](err)
	return errclass.IsUnavailable(err) && !guessed
}

// neverConnected reports whether a call has got no transaction, or no connection to another server.
// Nothing of its event has reached that server, so the event cannot be at fault.
func neverConnected(err error) bool {
	network, ok := errors.AsType[*net.OpError](err)
	_, unknownHost := errors.AsType[*net.DNSError](err)
	if ok && network.Op == "dial" || unknownHost || errors.Is(err, errBegin) {
		return true
	}
	return sqlcode.RefusesConnection(err)
}

// timedOut reports whether a database has ended a statement or a transaction that took too long.
func timedOut(err error) bool {
	if markedAsOutage(err) || neverConnected(err) {
		return false
	}
	var mongo interface{ HasErrorCode(code int) bool }
	if errors.As(err, &mongo) {
		const maxTimeExpired = 50
		return mongo.HasErrorCode(maxTimeExpired)
	}
	return sqlcode.Of(err) == sqlcode.Timeout || sqlcode.Postgres(err).In(sqlcode.IdleTimeout, sqlcode.TransactionTimeout)
}

// causeOf returns the error that the outbox stores.
func causeOf(err error, e *Event) error {
	event := &driver.Event{Key: e.Key, Payload: e.Payload, Headers: e.Headers}
	return errors.New(excerpt.Of([]byte(conceal(err, e)), event, nil))
}

func (d direct) Check(ctx context.Context) error {
	err := d.probe(ctx, checkID)
	if err == nil || errors.Is(err, errChecked) {
		return nil
	}
	if d.c.db.Classify(err) != inboxdb.Refused || ctx.Err() != nil {
		return nil // the events wait for the database
	}
	return fmt.Errorf("handlers of %q: database cannot be used: %w", d.c.cfg.Name, d.c.db.Explain(err))
}

// probe returns nil if the inbox has the id, and errChecked if it could insert it. It changes nothing.
func (d direct) probe(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	return d.c.inTransaction(ctx, func(ctx context.Context, tx transaction) error {
		_, err := tx.Process(ctx, inbox.Message{ID: id}, func(context.Context) error { return errChecked })
		return err
	})
}
