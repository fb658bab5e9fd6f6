package consumer

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/postrider/postrider/wire"
)

// ErrNotDead is returned by Revive for an event that is no dead letter of the consumer:
// it never was, or has been revived.
var ErrNotDead = errors.New("no dead letter of this consumer")

// Revive applies a dead letter after all, when its cause is mended: the handler's changes
// and the end of the dead letter commit together. After an error it is as dead as before.
// It is applied now, whatever else of its key has been applied since.
//
// The database's role needs SELECT and DELETE on inbox_dead for it.
func (c *Consumer) Revive(ctx context.Context, id string) error {
	end := func(bool, error) {}
	err := c.inTransaction(ctx, func(ctx context.Context, tx *transaction) error {
		e, err := c.exhume(ctx, tx, id)
		if err != nil {
			return err
		}
		// Two who revive one event wait here for each other.
		removed, err := tx.ExecContext(ctx, c.graves.remove, c.cfg.Name, id)
		if err != nil {
			return err
		}
		if n, err := removed.RowsAffected(); err != nil || n != 1 {
			return errors.Join(ErrNotDead, err)
		}
		ctx, end = c.cfg.Trace(ctx, e)
		return c.inbox.Guard(ctx, tx, func(ctx context.Context) error {
			return protect(func() error { return tx.apply(ctx, e) })
		})
	})
	end(err == nil, err)
	if err != nil {
		return fmt.Errorf("revive event %q: %w", id, err)
	}
	c.counts.applied.Add(1)
	c.cfg.Logger.Info("dead letter revived", "event", id)
	return nil
}

// exhume reads a dead letter as the message that it was.
func (c *Consumer) exhume(ctx context.Context, tx *transaction, id string) (Event, error) {
	var d Delivery
	var headers string
	var tombstone bool
	if err := tx.row(ctx, c.graves.find, c.cfg.Name, id).Scan(&d.Topic, &d.ContentType, &headers, &d.Payload, &tombstone); err != nil {
		if errors.Is(err, sql.ErrNoRows) {
			err = ErrNotDead
		}
		return Event{}, err
	}
	if !tombstone && d.Payload == nil {
		d.Payload = []byte{}
	}
	if err := json.Unmarshal([]byte(headers), &d.Headers); err != nil {
		return Event{}, fmt.Errorf("headers: %w", err)
	}
	e, err := c.decode(&d)
	if errors.Is(err, wire.ErrForeign) {
		return e, fmt.Errorf("it cannot be applied: %w", err)
	}
	e.Attempt = 1
	return e, err
}
