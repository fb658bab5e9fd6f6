package branches

import (
	"context"
	"errors"
	"slices"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// lockedRows is the result of all events that were not split because some of them are locked. Their
// topics do not rest: the keys of the locked rows wait, and the others are read again.
type lockedRows struct{ locks storeapi.Locks }

func (lockedRows) Error() string { return "another session has locked a row" }

func (lockedRows) Unwrap() error { return errclass.ErrNotSent }

// splitUnlessLocked looks for locked rows after a failed split. If some are expected, it also looks
// before the split, which saves the wait for the lock.
func (s *Splitter) splitUnlessLocked(ctx context.Context, items []*buffer.Item, expected bool, split func() []error) []error {
	if expected {
		if _, locked := s.findLocked(ctx, items); locked != nil {
			return errclass.SameResult(locked, len(items))
		}
	}
	errs := split()
	if !slices.ContainsFunc(errs, mayBeLocked) || errors.Is(ctx.Err(), context.Canceled) {
		return errs
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.timeout/2) // the split may have used up the time
	defer cancel()
	rowsFree, locked := s.findLocked(ctx, items)
	for i, err := range errs {
		if locked != nil && mayBeLocked(err) {
			errs[i] = locked
		} else if failure, failed := errors.AsType[*splitFailure](err); failed {
			failure.rowsFree = rowsFree
		}
	}
	return errs
}

func mayBeLocked(result error) bool {
	failure, failed := errors.AsType[*splitFailure](result)
	return failed && !errors.Is(failure.cause, storeapi.ErrOtherBranches)
}

// findLocked returns [lockedRows] or nil.
func (s *Splitter) findLocked(ctx context.Context, items []*buffer.Item) (rowsFree bool, locked error) {
	rows := make([]storeapi.Ref, len(items))
	for i, it := range items {
		rows[i] = it.Row.Ref
	}
	locks, answered := s.registry.store.SearchLocks(ctx, rows)
	if len(locks) > 0 {
		return false, &lockedRows{locks}
	}
	return answered, nil
}

// awaitLocked makes the keys wait whose rows a batch has found locked.
func (s *Splitter) awaitLocked(items []*buffer.Item, errs []error) {
	if locked := s.narrowing.returned(items, errs); len(locked) > 0 {
		s.settler.Locks().BeginHidden(locked)
	}
	for _, err := range errs {
		if locked, ok := errors.AsType[*lockedRows](err); ok {
			s.settler.Locks().Begin(items, locked.locks)
			return
		}
	}
}
