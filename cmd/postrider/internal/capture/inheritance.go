package capture

// In PostgreSQL, a row of a table that inherits from another appears in both, but fires only the
// triggers of its own table. Unlike a partition, such a child therefore needs its own trigger.

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/sql/sqldialect"
	"github.com/postrider/postrider/relay"
)

const postgresChildren = `
WITH RECURSIVE line (ancestor, child) AS (
    SELECT inhparent, inhrelid FROM pg_inherits JOIN pg_class ON oid = inhparent WHERE relkind = 'r'
    UNION SELECT ancestor, inhrelid FROM line JOIN pg_inherits ON inhparent = child)
SELECT an.nspname, a.relname, cn.nspname, c.relname
FROM line JOIN pg_class a ON a.oid = ancestor JOIN pg_namespace an ON an.oid = a.relnamespace
JOIN pg_class c ON c.oid = child JOIN pg_namespace cn ON cn.oid = c.relnamespace
WHERE c.relkind = 'r' AND c.relpersistence <> 't' ORDER BY 3, 4, 1, 2`

// eachChild calls see for each inheriting table with each of its ancestors.
func eachChild(ctx context.Context, d *Database, see func(ancestor, child TableName)) error {
	if d.kind.children == "" {
		return nil
	}
	return sqldialect.Each(ctx, d.db, d.kind.children, nil, func(scan sqldialect.Scan) error {
		var ancestor, child TableName
		err := scan(&ancestor.Schema, &ancestor.Name, &child.Schema, &child.Name)
		see(ancestor, child)
		return err
	})
}

// addChildren adds the children of captured tables to Unlisted, unless a pattern leaves them out with except.
func (d Coverage) addChildren(ctx context.Context, s *Selection, entries []config.Capture, captured map[TableName]bool) error {
	return eachChild(ctx, d.Database, func(ancestor, child TableName) {
		leavesOut := func(c config.Capture) bool {
			matches, err := config.Capture{Pattern: c.Except}.Matcher()
			return err == nil && matches(child.Schema, child.Name)
		}
		if captured[ancestor] && !captured[child] && !slices.ContainsFunc(entries, leavesOut) {
			s.Unlisted, s.parents[child] = append(s.Unlisted, child), ancestor
		}
	})
}

func uncapturedChild(parent, child TableName) error {
	return relay.Hint(fmt.Errorf("table %s inherits from %s but has no trigger of its own, so its rows are not sent", child, parent),
		fmt.Sprintf("list it under capture (for an import, in table.include.list) and %s, or leave it out with the entry {pattern: '%s', except: '%[2]s'}",
			install, regexp.QuoteMeta(child.String())))
}

// ownRows returns the FROM clause for the rows that a table's trigger sees.
func ownRows(ctx context.Context, d *Database, table TableName) (string, error) {
	only := ""
	err := eachChild(ctx, d, func(ancestor, _ TableName) {
		if ancestor == table {
			only = "ONLY "
		}
	})
	return only + table.quoted(d.sql), err
}
