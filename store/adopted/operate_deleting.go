package adopted

import (
	"context"
	"database/sql"
	"math"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/store/internal/xslices"
)

// deleting is a table whose sent rows are deleted, as a sqlops.Table. Its history and
// its dead letters are copies in Postrider's tables. Its unsent events are the replayed
// copies in Postrider's outbox (replays.go), followed by the rows of the table.
type deleting struct{ operated }

func (d *deleting) Allows(operate.Action) error { return nil }

func isCopy(ref operate.Ref) bool { return ended(ref.State) || isReplay(ref.ID) }

// unmarked is the reference that Postrider's own tables know a copy by.
func unmarked(ref operate.Ref) operate.Ref {
	ref.ID.Hi = 0
	return ref
}

func (d *deleting) Page(ctx context.Context, s operate.Search) (events []operate.Event, err error) {
	if ended(s.State) {
		return d.copies(ctx, s)
	}
	first, second := d.replayed, d.operated.Page
	if s.Newest {
		first, second = second, first
	}
	if s.After == nil || isReplay(s.After.ID) != s.Newest {
		if events, err = first(ctx, s); err != nil {
			return nil, err
		}
		if s.After, s.Limit = nil, s.Limit-len(events); s.Limit <= 0 {
			return events, nil
		}
	}
	rest, err := second(ctx, s)
	return append(events, rest...), err
}

// replayed reads a page of the copies that wait to be sent again.
func (d *deleting) replayed(ctx context.Context, s operate.Search) ([]operate.Event, error) {
	events, err := d.copies(ctx, s)
	for i := range events {
		e := &events[i]
		e.Ref.ID.Hi, e.Place = replayMark, math.MinInt64+e.Ref.ID.Int()
	}
	return events, err
}

// HistoryRetention returns how long the copies of delivered events are kept.
func (d *deleting) HistoryRetention() time.Duration {
	retention, _ := d.history.policy()
	return retention
}

func (d *deleting) Apply(ctx context.Context, tx *sql.Tx, op operate.Operation, refs []operate.Ref) (done []operate.Ref, err error) {
	copies := slices.DeleteFunc(slices.Clone(refs), func(r operate.Ref) bool { return !isCopy(r) })
	changed, err := d.ours.Copies().Apply(ctx, tx, op, xslices.Map(copies, unmarked))
	if err != nil {
		return nil, err
	}
	for _, ref := range copies {
		if slices.Contains(changed, unmarked(ref)) {
			done = append(done, ref)
		}
	}
	rows, err := d.operated.Apply(ctx, tx, op, slices.DeleteFunc(slices.Clone(refs), isCopy))
	return append(done, rows...), err
}
