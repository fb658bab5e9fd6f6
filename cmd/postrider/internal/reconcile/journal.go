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

// prunedUntil returns the upper bound of a prune. A finished one has it only as the last part of its selection.
func prunedUntil(op operate.Operation) time.Time {
	until, err := time.Parse(time.RFC3339Nano, op.Selection[strings.LastIndexByte(op.Selection, '=')+1:])
	if err != nil {
		return op.Planned
	}
	return until
}

// prunesAll reports whether a prune has no condition but its upper bound.
func prunesAll(op operate.Operation) bool { return strings.HasPrefix(op.Selection, "until=") }

// visitDiscarded visits the dead letters that an operator has removed, as far as the
// operations still list them.
func visitDiscarded(ctx context.Context, o operate.Outbox, since time.Time, visit func(operate.Item)) error {
	discards, err := operationsSince(ctx, o, operate.Discard, since)
	for _, op := range discards {
		for after, passed := int64(0), op.Done+op.Missed; after < passed; after += pageRows {
			items, err := o.Backend.Journal().Items(ctx, op.ID, after, min(after+pageRows, passed))
			if err != nil {
				return fmt.Errorf("events of operation %d: %w", op.ID, err)
			}
			for _, item := range items {
				if !item.Missed {
					visit(item.Decoded())
				}
			}
		}
	}
	return err
}
