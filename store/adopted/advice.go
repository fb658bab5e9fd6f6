package adopted

import (
	"context"
	"fmt"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
)

const captureHint = "in PostgreSQL, MySQL or MariaDB, capture the table instead (docs/guides/capture.md)"

// IsAdvice reports whether a finding of [Store.Open] names a risk that the table need not have.
// For example, an application may keep the rows of a table that has Debezium's columns.
func (*Store) IsAdvice(f driver.Finding) bool { return strings.HasSuffix(f.Hint, captureHint) }

// captureFindings reports the signs of a table that was made for a reader of the database's log.
// Such a reader sees rows that were deleted before the commit.
func (sess *session) captureFindings(ctx context.Context) (out []driver.Finding, _ error) {
	t := sess.table
	unnumbered := !t.ID.Integers() && !t.ID.Composite() && t.Mapping.OrderBy == ""
	if !t.Deletes() && !t.ReadOnly() { // a column that marks sent rows shows that rows are meant to stay
		return out, nil
	}
	sign := ""
	if unnumbered && strings.EqualFold(strings.ReplaceAll(t.Mapping.Topic, "_", ""), "aggregatetype") {
		sign = "has the columns of Debezium's outbox"
	}
	if 2*t.Catalog.Deletes > t.Catalog.Inserts {
		leased, err := sqldialect.Collect(ctx, sess.pool.DB, t.Expand(`SELECT lane FROM {{lane}} WHERE epoch > 0 LIMIT 1`), nil, sqldialect.Value[int])
		if err != nil {
			return nil, err
		}
		if len(leased) == 0 {
			sign = fmt.Sprintf("has lost %d of its %d rows before any relay ran", t.Catalog.Deletes, t.Catalog.Inserts)
		}
	}
	if sign != "" {
		out = append(out, driver.Finding{
			Problem: "table " + t.Source + " " + sign + ": if the application deletes a row in the transaction that inserts it, that event is never sent",
			Hint:    "make sure that the application keeps its rows; or, " + captureHint,
		})
	}
	return out, nil
}
