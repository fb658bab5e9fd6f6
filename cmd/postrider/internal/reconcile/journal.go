package reconcile

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

// firstOperations is the size of the first page of operations. Few are recent.
const firstOperations = 16

// operationsSince returns the operations of an action that may have changed events which were
// delivered or dead-lettered at or after a time. An operation selects its events before it gets
// its id, so none below one that has been idle since then can be among them.
func operationsSince(ctx context.Context, o operate.Outbox, action operate.Action, since time.Time) (found []operate.Operation, _ error) {
	for before, limit := int64(0), firstOperations; ; limit = min(2*limit, pageRows) {
		page, err := o.Operations(ctx, before, limit)
		if err != nil {
			return nil, fmt.Errorf("operations: %w", err)
		}
		for _, op := range page {
			if op.Updated.Before(since) {
				return found, nil
			}
			if before = op.ID; op.Action == action && op.Done > 0 {
				found = append(found, op)
			}
		}
		if len(page) < limit {
			return found, nil
		}
	}
}

// prunedUntil returns the upper bound of a prune.
func prunedUntil(op operate.Operation) time.Time {
	until, err := time.Parse(time.RFC3339Nano, op.Selected("until"))
	if err != nil {
		return op.Planned
	}
	return until
}

// prunesAll reports whether a prune has no condition but its upper bound.
func prunesAll(op operate.Operation) bool { return strings.HasPrefix(op.Selection, "until=") }

// visitRemoved visits the dead letters that an operator has discarded, or the delivered events of
// the keys that were erased, as far as the operations still list them.
func visitRemoved(ctx context.Context, o operate.Outbox, action operate.Action, since time.Time, visit func(operate.Item)) error {
	ops, err := operationsSince(ctx, o, action, since)
	for _, op := range ops {
		if action == operate.Prune && !op.ErasesKey() {
			continue
		}
		if err := o.EachDone(ctx, op, visit); err != nil {
			return err
		}
	}
	return err
}
