package operate

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/relay"
)

// A frozen set has the places 1 to Total and is worked off in that order. So the counts
// of its operation say which events have had their turn, and only a miss is written.

// between is a range of the primary key: $1 operation, the places above $2 up to $3.
const between = " WHERE operation = $1 AND place > $2 AND place <= $3"

// setRetention is how long a set is kept after its operation has ended.
const setRetention = 7 * 24 * time.Hour

func (o Outbox) freeze(ctx context.Context, id int64, set []member) error {
	place := 0
	for some := range slices.Chunk(set, batchRows) {
		began := time.Now()
		values, args := make([]string, len(some)), make([]any, 0, 2*len(some))
		for i, m := range some {
			place++
			args = append(args, m.identity, m.ref.encode())
			values[i] = fmt.Sprintf("(%d, %d, $%d, $%d)", id, place, len(args)-1, len(args))
		}
		_, err := o.exec(ctx, o.DB, "INSERT INTO {{outbox_operation_item}} (operation, place, identity, ref) VALUES "+strings.Join(values, ", "), args...)
		if err != nil {
			return fmt.Errorf("set of operation %d: %w", id, err)
		}
		o.yield(ctx, began)
	}
	return nil
}

// miss notes events as missed. One whose turn is still to come will be passed over.
func (o Outbox) miss(ctx context.Context, tx *sql.Tx, id int64, places []int64) error {
	for some := range slices.Chunk(places, batchRows) {
		list := make([]string, len(some))
		for i, place := range some {
			list[i] = fmt.Sprint(place)
		}
		_, err := o.exec(ctx, tx, "UPDATE {{outbox_operation_item}} SET missed = TRUE WHERE operation = $1 AND place IN ("+strings.Join(list, ", ")+")", id)
		if err != nil {
			return err
		}
	}
	return nil
}

// Item is what became of one event of an operation.
type Item struct {
	Identity string `json:"event_id"`
	// Outcome is done, missed or left.
	Outcome string `json:"outcome"`

	ref    []byte
	missed bool
}

// Items returns up to limit events of an operation in their order, without the first
// after ones, and with their outcomes as of op. It fails for a prune, and for an
// operation whose set has been removed.
func (o Outbox) Items(ctx context.Context, op Operation, after, limit int64) ([]Item, error) {
	upTo := max(min(after+limit, op.Total), after)
	items, err := collect(ctx, o, o.DB, func(it *Item) []any { return []any{&it.Identity, &it.ref, &it.missed} },
		"SELECT identity, ref, missed FROM {{outbox_operation_item}}"+between+" ORDER BY place", op.ID, after, upTo)
	if err != nil {
		return nil, fmt.Errorf("set of operation %d: %w", op.ID, err)
	}
	if int64(len(items)) != upTo-after {
		return nil, relay.Hint(fmt.Errorf("operation %d has no list of its events", op.ID), "a prune has none; the others' are kept for 7 days after their end")
	}
	for i := range items {
		switch it := &items[i]; {
		case after+int64(i) >= op.passed():
			it.Outcome = "left"
		case it.missed:
			it.Outcome = "missed"
		default:
			it.Outcome = "done"
		}
	}
	return items, nil
}

// dropOldSets is the housekeeping of sets: they grow only when an operation starts. Two
// for each new one keep up, and keep an operator in a hurry from waiting for all.
func (o Outbox) dropOldSets(ctx context.Context, now time.Time) error {
	old, err := o.operations(ctx, o.DB, "o WHERE state <> 'running' AND updated_at < "+o.sql().Time(now.Add(-setRetention))+
		" AND EXISTS (SELECT 1 FROM {{outbox_operation_item}} i WHERE i.operation = o.id) ORDER BY id LIMIT 2")
	for _, op := range old {
		for after := int64(0); after < op.Total; after += pageRows {
			began := time.Now()
			if _, err := o.exec(ctx, o.DB, "DELETE FROM {{outbox_operation_item}}"+between, op.ID, after, after+pageRows); err != nil {
				return err
			}
			o.yield(ctx, began)
		}
	}
	return err
}
