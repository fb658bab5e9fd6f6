package mongodb

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/db/sql/silence"
)

// # Wake-ups
//
// These are for a relay that does not tail. A change stream reports the inserts once a majority
// has them, so the next snapshot has the event. It costs the writers nothing, but the server reads
// the oplog for it. A busy relay polls and does not arm the bell, so the stream is closed until
// the relay is idle again.

const (
	// armFor is how long Arm arms the bell.
	armFor = time.Second
	// keepStream is how long a stream stays open after the bell was last armed.
	keepStream = time.Second
	// streamWait is how long the server holds back an empty reply.
	streamWait = time.Second
)

// bell says whether the relay wants to hear of inserts.
type bell struct {
	until atomic.Pointer[time.Time] // when the arming ends or has ended
	armed chan struct{}             // signals each arming
}

func (b *bell) arm(d time.Duration) {
	b.until.Store(new(time.Now().Add(d)))
	select {
	case b.armed <- struct{}{}:
	default:
	}
}

func (b *bell) disarm() { b.until.Store(new(time.Now())) }

// armedWithin reports whether the bell is armed, or was at most d ago.
func (b *bell) armedWithin(d time.Duration) bool {
	until := b.until.Load()
	return until != nil && time.Since(*until) < d
}

// Arm implements storeapi.Waker.
func (s *Store) Arm(context.Context) error {
	s.bell.arm(armFor)
	return nil
}

// Listen implements storeapi.Waker.
func (s *Store) Listen(ctx context.Context, ring func()) error {
	release, err := s.db.turns.Reserve(ctx)
	if err != nil {
		return err
	}
	defer release()
	for {
		if err := s.db.useForStream(ctx, func(ctx context.Context, db *mongobase.DB) error { return s.watch(ctx, db, ring) }); err != nil {
			return mongobase.Wrap("watch the outbox", err)
		}
		for !s.bell.armedWithin(keepStream) {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-s.bell.armed:
			}
		}
	}
}

// watch rings for inserts until the bell has not been armed for a while, or the client is replaced.
func (s *Store) watch(ctx context.Context, db *mongobase.DB, ring func()) error {
	// A silent connection must end the stream, or the relay would take it for a quiet outbox.
	patience := streamWait + cmp.Or(silence.Of(ctx).Server, s.db.cfg.StatementTimeout)
	opening, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	changes, err := mongobase.OpenChanges(opening, db, mongobase.ChangeQuery{WakeUps: true})
	if err != nil {
		return err
	}
	defer changes.Close(ctx)
	for inserted := true; ; { // the stream has missed the inserts since the relay's last fetch
		if inserted && s.bell.armedWithin(0) {
			ring()
		}
		if !s.bell.armedWithin(keepStream) || s.db.replaced(db) {
			return nil
		}
		waiting, cancel := context.WithTimeout(ctx, patience)
		batch, err := changes.Next(waiting, streamWait)
		cancel()
		if err != nil {
			return err
		}
		inserted = len(batch.Changes) > 0
	}
}
