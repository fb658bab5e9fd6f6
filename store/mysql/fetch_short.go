package mysql

import (
	"cmp"
	"context"
	"slices"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// A relay that keeps up finds few ready rows. One statement then reads them all, whatever their
// topics. If they do not all fit into the fetch, it discards them and reads by topic, which is fair.
// So does a fetch that leaves out topics, keys or lanes.
//
// A peek nearly always needs no more than that, so its first round trip also ends the snapshot. If it
// does need more, the fetch starts again. The usual read is even a single statement (fetch_single.go).

// shortRows bounds the rows of a short read.
const shortRows = 500

// shortRead is one attempt to read all ready rows.
type shortRead struct {
	commits  bool        // its round trip ends the snapshot
	single   *singleRead // nil for a transaction
	taken    topicRead
	overflow bool
}

func (f *fetch) isSingle() bool { return f.short != nil && f.short.single != nil }

// readShort returns the statements of the short read.
func (f *fetch) readShort(ctx context.Context, outside rawSQL) []statement {
	query := f.db.sql.allRows
	if f.floors != nil {
		outside += rawSQL(bind(" AND o.id > ?", f.floors.High.Int()))
		if f.floorer.drawn.Load()-f.floors.High.Int() < freshRows { // or it might pass many rows that are not ready
			query = f.db.sql.allFresh
		}
	}
	limit, take := f.takeShort()
	statements := []statement{{bind(within(ctx, query), outside, limit), take}}
	if f.short.commits {
		statements = append(statements, statement{text: "COMMIT"})
	}
	return statements
}

// takeShort returns the limit of the short read, and the reader of its rows.
func (f *fetch) takeShort() (limit int, take func(row) error) {
	short, share, left := f.short, f.bytes, min(shortRows-1, f.rows)+1
	return left, func(v row) error {
		left--
		err := f.take(v, &short.taken, share)
		short.overflow = left <= 0 || short.taken.full
		return err
	}
}

// acceptShort reports whether a short read has found all rows, and otherwise discards them.
func (f *fetch) acceptShort() bool {
	if f.short == nil {
		return false
	}
	unchecked := f.short.commits && f.held
	if !f.short.overflow && !unchecked {
		slices.SortFunc(f.out.Rows, func(a, b storeapi.Row) int { return cmp.Compare(a.ID.Int(), b.ID.Int()) })
		return true
	}
	f.rows += len(f.out.Rows)
	f.bytes += f.short.taken.bytes
	f.out.Rows, f.waste = nil, 0
	return false
}
