// Package lockstore gives the memory store the row locks and the full disk of a database server, for the engine's tests.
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
	// Hidden keeps FindLocks from finding them, as with the locks on gaps.
	Hidden bool
	Disk   Disk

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
	if l.Hidden {
		return ability.Locks{}, nil
	}
	return l.among(rows), nil
}

func (l *Locks) among(rows []relay.Ref) ability.Locks {
	l.mu.Lock()
	defer l.mu.Unlock()
	locks := ability.Locks{}
	for _, row := range rows {
		if time.Now().Before(l.until[row.ID]) {
			locks[row.ID] = Holder
		}
	}
	return locks
}

func (l *Locks) await(ctx context.Context, rows []relay.Ref) error {
	if len(l.among(rows)) == 0 {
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
func (l *Locks) On(s *memory.Store) relay.Store {
	on := &store{Store: s, RowLocks: ability.RowLocksBy(l), locks: l}
	on.Spare = ability.SpareIn(on)
	return on
}

type store struct {
	*memory.Store
	ability.RowLocks
	ability.Spare

	locks *Locks
}

func (s *store) Settle(ctx context.Context, b relay.Settlement) (relay.Settled, error) {
	if err := s.locks.await(ctx, ability.RowsOf(b)); err != nil {
		return relay.Settled{}, err
	}
	if s.locks.Disk.refusesSettlement(b) {
		return relay.Settled{}, ErrNoSpace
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
	if s.locks.Disk.refuses(NoMarks) {
		return nil, ErrNoSpace
	}
	return s.Store.Split(ctx, split)
}
