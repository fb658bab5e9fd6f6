// Package lockstore gives the memory store the row locks of a database server, for the engine's tests.
package lockstore

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

const (
	// Holder is the session that holds every lock.
	Holder = "pid 4711"
	// Wait is how long a write waits for a locked row before it fails.
	Wait = 2 * time.Second
)

// Locks are those of one database. The zero value has none.
type Locks struct {
	mu    sync.Mutex
	until map[relay.RowID]time.Time
}

// Lock locks some rows for a time.
func (l *Locks) Lock(lasts time.Duration, rows ...relay.Row) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.until == nil {
		l.until = map[relay.RowID]time.Time{}
	}
	for _, row := range rows {
		l.until[row.ID] = time.Now().Add(lasts)
	}
}

// FindLocks implements [ability.LockFinder].
func (l *Locks) FindLocks(_ context.Context, rows []relay.Ref) (ability.Locks, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	locks := ability.Locks{}
	for _, row := range rows {
		if time.Now().Before(l.until[row.ID]) {
			locks[row.ID] = Holder
		}
	}
	return locks, nil
}

func (l *Locks) await(ctx context.Context, rows []relay.Ref) error {
	if locks, _ := l.FindLocks(ctx, rows); len(locks) == 0 {
		return nil
	}
	select {
	case <-time.After(Wait):
		return relay.Trouble(errors.New("lock timeout"), "database: locked")
	case <-ctx.Done():
		return ctx.Err()
	}
}

// On returns a store whose settlements and splits obey the locks.
func (l *Locks) On(s *memory.Store) relay.Store { return &store{s, ability.RowLocksBy(l), l} }

type store struct {
	*memory.Store
	ability.RowLocks

	locks *Locks
}

func (s *store) Settle(ctx context.Context, b relay.Settlement) (relay.Settled, error) {
	if err := s.locks.await(ctx, ability.RowsOf(b)); err != nil {
		return relay.Settled{}, err
	}
	return s.Store.Settle(ctx, b)
}

func (s *store) Split(ctx context.Context, split relay.Split) ([]error, error) {
	var rows []relay.Ref
	for _, row := range split.Rows {
		rows = append(rows, row.Ref)
	}
	if err := s.locks.await(ctx, rows); err != nil {
		return nil, err
	}
	return s.Store.Split(ctx, split)
}
