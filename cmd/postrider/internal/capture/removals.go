package capture

import (
	"context"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
)

// removals are the events that operators have taken out of the outbox. Their rows look like missed
// ones, and only the lists of the operations tell them apart.
type removals struct {
	// events has the action by the event's id.
	events map[string]operate.Action
	// keys has the hashes of the keys that were selected as a whole, and whether all their events are listed.
	keys map[string]bool
}

const operationsPage = 1000

func readRemovals(ctx context.Context, d *Database) (removals, error) {
	r := removals{events: map[string]operate.Action{}, keys: map[string]bool{}}
	journal := operate.New(sqlops.New(d.db, d.dialect, d.names), false).Journal
	for before := int64(0); ; {
		page, err := journal.Operations(ctx, before, operationsPage)
		if err != nil {
			return r, fmt.Errorf("events that operators have removed: %w", err)
		}
		for _, op := range page {
			if err := r.add(ctx, journal, op); err != nil {
				return r, err
			}
			before = op.ID
		}
		if len(page) < operationsPage {
			return r, nil
		}
	}
}

func (r removals) add(ctx context.Context, journal operate.Journal, op operate.Operation) error {
	if op.Done == 0 || op.Action != operate.Discard && op.Action != operate.Erase && !op.ErasesKey() {
		return nil
	}
	listed := false
	err := journal.EachDone(ctx, op, func(it operate.Item) {
		listed = true
		if r.events[it.Identity] != operate.Prune {
			r.events[it.Identity] = op.Action
		}
	})
	if key := op.Selected("key"); key != "" {
		others, known := r.keys[key]
		r.keys[key] = listed && (others || !known)
	}
	return err
}

// of returns the action that has removed the event of a row, or "".
func (r removals) of(id string) operate.Action { return r.events[strings.ToLower(id)] }

// mayHave reports whether a row's key was removed, and no list can tell whether that included the row.
func (r removals) mayHave(id, key string) bool {
	if len(r.keys) == 0 {
		return false
	}
	listed, removed := r.keys[naming.HashKey(key)]
	return removed && (!listed || !isEventID(id))
}

// isEventID reports whether a row's event has the row's id.
func isEventID(id string) bool {
	_, err := outbox.ParseID(id)
	return err == nil && len(id) == len(outbox.ID{}.String())
}
