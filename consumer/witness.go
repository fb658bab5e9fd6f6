package consumer

import (
	"context"
	"fmt"

	"github.com/postrider/postrider/internal/receive/attempt"
	"github.com/postrider/postrider/outbox/inbox"
)

// witness is what a transaction must find before it may apply an event. It lets a consumer keep running
// while its database is restored, and costs up to two round trips for each event.
type witness struct {
	partition string
	events    []string
	position  int64 // none if it is not positive
	overtaken chan struct{}
}

// process is the method Process of tx, after the witness is found. It must come first in its transaction.
func (w witness) process(ctx context.Context, tx transaction, m inbox.Message, fn func(context.Context) error) error {
	if t, ok := tx.(*sqlTx); ok {
		if query, args := t.db.witnessedClaim(w, m); query != "" {
			return t.processWitnessed(ctx, query, args, fn)
		}
	}
	if err := w.find(ctx, tx); err != nil {
		return err
	}
	return attempt.PlainClaim(ctx, tx, m, fn)
}

func (w witness) find(ctx context.Context, tx transaction) error {
	if w.position > 0 {
		if stored, err := tx.Peek(ctx, w.partition); err != nil {
			return fmt.Errorf("read the position: %w", err)
		} else if stored < w.position {
			return errEventsLost
		}
	}
	return findEvents(ctx, tx, w.events...)
}

// findEvents claims the ids, which unlike a query needs no further privilege. After an error, the
// transaction must be rolled back.
func findEvents(ctx context.Context, tx transaction, ids ...string) error {
	if len(ids) == 0 {
		return nil
	}
	fresh, err := tx.Claim(ctx, ids)
	if err == nil && fresh > 0 {
		return errEventsLost
	}
	return err
}
