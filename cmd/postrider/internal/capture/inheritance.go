package capture

// In PostgreSQL, a row of a table that inherits from another appears in both, but fires only the
// triggers of its own table. Unlike a partition, such a child therefore needs its own trigger.
//
// A child that has copies of its ancestor's triggers is captured with that ancestor, as a partition is.
// TimescaleDB makes such copies for the chunks of a hypertable, also when the first trigger is created.

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay"
)

const postgresChildren = `
WITH RECURSIVE line (ancestor, child) AS (
    SELECT inhparent, inhrelid FROM pg_inherits JOIN pg_class ON oid = inhparent WHERE relkind = 'r'
    UNION SELECT ancestor, inhrelid FROM line JOIN pg_inherits ON inhparent = child)
SELECT an.nspname, a.relname, cn.nspname, c.relname, coalesce((
    SELECT bool_and(EXISTS (SELECT FROM pg_trigger WHERE tgrelid = child AND tgfoid = t.tgfoid))
    FROM pg_trigger t WHERE t.tgrelid = ancestor AND t.tgname ~ '^postrider_capture_'), cn.nspname = '_timescaledb_internal')
FROM line JOIN pg_class a ON a.oid = ancestor JOIN pg_namespace an ON an.oid = a.relnamespace
JOIN pg_class c ON c.oid = child JOIN pg_namespace cn ON cn.oid = c.relnamespace
WHERE c.relkind = 'r' AND c.relpersistence <> 't' ORDER BY 3, 4, 1, 2`

// eachChild calls see for each inheriting table with each of its ancestors.
func eachChild(ctx context.Context, d *Database, see func(ancestor, child TableName, hasCopies bool)) error {
	if d.kind.children == "" {
		return nil
	}
	var ancestor, child TableName
	var hasCopies bool
	return sqldialect.ForEachRow(ctx, d.db, d.kind.children, nil, []any{&ancestor.Schema, &ancestor.Name, &child.Schema, &child.Name, &hasCopies}, func() {
		see(ancestor, child, hasCopies)
	})
}

// addChildren adds the children of captured tables to Unlisted, unless a pattern leaves them out with except.
// It removes those that are captured with their ancestor, because a second trigger would send each row twice.
func (d Coverage) addChildren(ctx context.Context, s *Selection, entries []config.Capture, captured map[TableName]bool) error {
	covered := map[TableName]bool{}
	err := eachChild(ctx, d.Database, func(ancestor, child TableName, hasCopies bool) {
		if captured[ancestor] && hasCopies {
			covered[child] = true
		}
		leavesOut := func(c config.Capture) bool {
			matches, err := config.Capture{Pattern: c.Except}.Matcher()
			return err == nil && matches(child.Schema, child.Name)
		}
		if captured[ancestor] && !captured[child] && !slices.ContainsFunc(entries, leavesOut) {
			s.Unlisted, s.parents[child] = append(s.Unlisted, child), ancestor
		}
	})
	s.leaveOut(covered)
	return err
}

func (s *Selection) leaveOut(tables map[TableName]bool) {
	isLeftOut := func(t TableName) bool { return tables[t] }
	without := func(entries []config.Capture) []config.Capture {
		return slices.DeleteFunc(slices.Clone(entries), func(c config.Capture) bool { return isLeftOut(s.Name(c)) })
	}
	s.listed = len(without(s.Tables[:s.listed]))
	s.Tables = without(s.Tables)
	s.Unlisted = slices.DeleteFunc(s.Unlisted, isLeftOut)
	for digest, matched := range s.patterns {
		s.patterns[digest] = slices.DeleteFunc(matched, isLeftOut)
	}
}

func uncapturedChild(parent, child TableName) error {
	return relay.Hint(fmt.Errorf("table %s inherits from %s but has no trigger of its own, so its rows are not sent", child, parent),
		fmt.Sprintf("list it under capture (for an import, in table.include.list) and %s, or leave it out with the entry {pattern: '%s', except: '%[2]s'}",
			install, regexp.QuoteMeta(child.String())))
}

// ownRows returns the FROM clause for the rows that a table's trigger sees.
func ownRows(ctx context.Context, d *Database, table TableName) (string, error) {
	var others []string // the children whose rows it does not see
	seesSome := false
	err := eachChild(ctx, d, func(ancestor, child TableName, hasCopies bool) {
		switch {
		case ancestor != table:
		case hasCopies:
			seesSome = true
		default:
			others = append(others, postgresLiteral(child.quoted(d.sql))+"::regclass")
		}
	})
	name := table.quoted(d.sql)
	switch {
	case len(others) == 0:
		return name, err
	case !seesSome:
		return "ONLY " + name, err
	}
	return "(SELECT tableoid, ctid, * FROM " + name + " WHERE tableoid NOT IN (" + strings.Join(others, ", ") + "))", err
}
