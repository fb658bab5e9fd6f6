package mysql

import (
	"context"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/rules"
)

// minRange is the number of rows from which a range repays its three statements.
const minRange = 64

// rangeSettlement settles delivered rows whose ids are mostly consecutive, as they are in a drain.
// Scanning a range costs the server less than looking up each row.
//
// It is one optimistic transaction in one round trip. It first locks the rows without waiting, and
// changes nothing unless it has locked every row with its expected event id and generation.
type rangeSettlement struct {
	// ranges each have consecutive ids, one generation and one digest.
	ranges [][]*storeapi.Ref
	// singles are the other rows. They include the row after each range: InnoDB also locks the
	// record that ends a scan, which could otherwise be a writer's uncommitted row.
	singles []*storeapi.Ref
	rows    int
}

// planRanges reports false unless the batch has only delivered rows, at least half of them in ranges.
func planRanges(batch storeapi.Settlement) (rangeSettlement, bool) {
	if len(batch.Delivered) <= minRange || len(batch.Dropped)+len(batch.Ignored)+len(batch.Marks)+len(batch.Dead) > 0 {
		return rangeSettlement{}, false
	}
	rows := inLockOrder(batch.Delivered)
	plan, first := rangeSettlement{rows: len(rows)}, 0
	for i, r := range rows {
		if i+1 < len(rows) {
			next := rows[i+1]
			if next.ID == r.ID { // a row must not be counted twice
				return rangeSettlement{}, false
			}
			if next.ID.Int() == r.ID.Int()+1 && next.Generation == r.Generation && next.Digest == r.Digest {
				continue
			}
		}
		if i-first >= minRange {
			plan.ranges, first = append(plan.ranges, rows[first:i]), i
		}
		plan.singles, first = append(plan.singles, rows[first:i+1]...), i+1
	}
	return plan, 2*len(plan.singles) <= plan.rows
}

// run reports whether it has settled the rows. If not, it has changed nothing and holds no lock.
func (p rangeSettlement) run(ctx context.Context, c *conn, sql *queries, history bool) (settled bool, err error) {
	return p.runAt(ctx, c, sql, history, "UTC_TIMESTAMP(6)", commit)
}

// runAt is run with the time of delivery, and the text that ends the round trip.
func (p rangeSettlement) runAt(ctx context.Context, c *conn, sql *queries, history bool, at rawSQL, end string) (settled bool, err error) {
	var statements []statement
	add := func(query string, values ...any) {
		statements = append(statements, statement{text: bind(query, values...)})
	}
	singles := refList(p.singles)
	add(queryBeginRanges, p.rows, at)
	add(sql.lockSingles, singles)
	for _, rows := range p.ranges {
		add(sql.lockRange, inRange(rows), eventIDs(rows), rows[0].ID.Int(), hasDigest(rows[0]))
	}
	for _, rows := range p.ranges {
		if history {
			add(sql.keepRange, inRange(rows))
		}
		add(sql.dropRange, inRange(rows))
	}
	if history {
		add(sql.keepSingles, singles)
	}
	add(sql.dropSingles, singles)
	err = c.queryAll(ctx, beginWrite, append(statements, statement{
		text: queryEndRanges + end,
		read: func(v row) error { settled = integer(v[0]) == 1; return nil },
	}))
	return settled, err
}

// inRange is the condition for the rows of a range. The generation also keeps the primary key
// from counting as a covering index, which the server may scan whole despite FORCE INDEX.
func inRange(rows []*storeapi.Ref) rawSQL {
	first, last := rows[0], rows[len(rows)-1]
	return rawSQL(bind("o.id BETWEEN ? AND ? AND o.generation = ?", first.ID.Int(), last.ID.Int(), int64(rules.Saturate(first.Generation))))
}

// hasDigest is the condition for the copies of one branch, or "" for other rows.
func hasDigest(r *storeapi.Ref) rawSQL {
	if r.Digest == 0 {
		return ""
	}
	return rawSQL(fmt.Sprintf("AND %s = x'%016x'", topicDigest, r.Digest))
}

// eventIDs concatenates the event ids. The string is binary, so SUBSTRING takes constant time.
func eventIDs(rows []*storeapi.Ref) rawSQL {
	var b strings.Builder
	b.Grow(36*len(rows) + len("_binary''"))
	b.WriteString("_binary'")
	for _, r := range rows {
		b.WriteString(r.EventID.String())
	}
	b.WriteByte('\'')
	return rawSQL(b.String())
}
