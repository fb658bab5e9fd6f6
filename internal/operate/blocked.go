package operate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
)

// BlockerFinder is an optional interface of a [Backend] whose statements wait for locks.
type BlockerFinder interface {
	// Blocker names a session for whose lock on the outbox a statement has waited for several
	// seconds, or returns "". Locks on single rows count only if rows is set.
	Blocker(ctx context.Context, rows bool) string
	// TimedOutBy names the likely holder if err says that the server has ended such a wait, or returns "".
	TimedOutBy(ctx context.Context, err error, rows bool) string
}

// lockPatience is longer than a competing claim keeps its rows with the default publish timeout.
const lockPatience = 8 * time.Second

// ErrBlocked says that a command has given up waiting for a lock.
var ErrBlocked = errors.New("gave up waiting for a lock")

// UnlessBlocked runs work, and cancels it with [ErrBlocked] if it keeps waiting for another session.
// Work that is only slow goes on. writes says that it can wait for single rows.
func UnlessBlocked(ctx context.Context, backend any, writes bool, work func(context.Context) error) error {
	finder, ok := backend.(BlockerFinder)
	if !ok {
		return work(ctx)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := time.AfterFunc(lockPatience, func() {
		for ; ctx.Err() == nil; xtime.Sleep(ctx, time.Second) {
			if session := finder.Blocker(ctx, writes); session != "" {
				cancel(blockedBy(session))
			}
		}
	})
	defer watch.Stop()
	err := work(ctx)
	if errors.Is(err, ErrBlocked) { // a part of the work has named the session
		return err
	}
	if err != nil && errors.Is(context.Cause(ctx), ErrBlocked) {
		return context.Cause(ctx)
	}
	if session := finder.TimedOutBy(ctx, err, writes); session != "" {
		return fmt.Errorf("%w: %w", blockedBy(session), err)
	}
	return err
}

func blockedBy(session string) error {
	return errclass.Hint(fmt.Errorf("%w that is held by %s", ErrBlocked, session), "commit or roll back that transaction, or end its session")
}
