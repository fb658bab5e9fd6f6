package capture

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/sql/schema"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// ownTokens stand for all of Postrider's tables, which no pattern selects.
const ownTokens = schema.OutboxTables + " " + schema.InboxTables

// Coverage knows which tables of a database should be captured, and when they were not.
type Coverage struct{ *Database }

// Coverage returns the coverage of the outbox.
func (d *Database) Coverage() Coverage { return Coverage{d} }

// Selection is the setting capture, applied to the tables that exist now.
type Selection struct {
	// Tables has an entry without a pattern for each table to capture.
	Tables []config.Capture
	// Unlisted tables match only a pattern that names no columns, or inherit from a captured table.
	Unlisted []TableName

	schema string
	exists map[TableName]bool
	// patterns has the tables that each pattern matches, by the pattern's digest.
	patterns map[string][]TableName
	// parents has a captured ancestor of each unlisted table that inherits.
	parents map[TableName]TableName
	// unmatched has the patterns that match no table.
	unmatched []string
	// listed is the number of Tables that the setting names one by one. They come first.
	listed int
}

// Select resolves the patterns of the setting capture. An entry that names a table wins over a
// pattern, and otherwise the first pattern with columns wins. A partition stands for its whole table.
func (d Coverage) Select(ctx context.Context, entries []config.Capture) (*Selection, error) {
	s := &Selection{exists: map[TableName]bool{}, patterns: map[string][]TableName{}, parents: map[TableName]TableName{}}
	var err error
	if s.schema, err = d.Schema(ctx); err != nil {
		return nil, err
	}
	all, err := d.Tables(ctx)
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		s.exists[t.TableName] = true
	}
	all = slices.DeleteFunc(all, d.isOwn(s.schema))
	taken := map[TableName]bool{}
	for _, c := range entries {
		if c.Pattern == "" {
			s.Tables, taken[s.Name(c)] = append(s.Tables, c), true
		}
	}
	s.listed = len(s.Tables)
	for _, c := range entries {
		if c.Pattern == "" {
			continue
		}
		matched, err := s.match(c, all)
		if err != nil {
			return nil, err
		}
		for _, table := range matched {
			if c.OnlyReports() {
				s.Unlisted = append(s.Unlisted, table)
			} else if !taken[table] {
				c.Table, c.Pattern, c.Schemas, c.Except = table.In(s.schema), "", "", ""
				s.Tables, taken[table] = append(s.Tables, c), true
			}
		}
	}
	if err := d.addChildren(ctx, s, entries, taken); err != nil {
		return nil, err
	}
	s.Unlisted = slices.DeleteFunc(s.Unlisted, func(t TableName) bool {
		seen := taken[t]
		taken[t] = true
		return seen
	})
	return s, nil
}

func (d Coverage) isOwn(schema string) func(Table) bool {
	own := map[TableName]bool{}
	for token := range strings.FieldsSeq(ownTokens) {
		own[TableName{schema, sqldialect.BareName(d.names, token)}] = true
	}
	history := TableName{schema, sqldialect.BareName(d.names, "delivered")}.String() + "_"
	return func(t Table) bool { return own[t.Root] || strings.HasPrefix(t.String(), history) }
}

func (s *Selection) match(c config.Capture, all []Table) (matched []TableName, _ error) {
	matches, err := c.Matcher()
	if err != nil {
		return nil, err
	}
	for _, t := range all {
		if matches(t.Schema, t.Name) {
			matched = append(matched, t.Root)
		}
	}
	if matched == nil {
		s.unmatched = append(s.unmatched, c.Pattern)
	}
	digest := fmt.Sprintf("pattern %x", sha256.Sum256([]byte(c.Pattern)))
	s.patterns[digest] = append(s.patterns[digest], matched...)
	return matched, nil
}

// Name returns the table of an entry of Tables.
func (s *Selection) Name(c config.Capture) TableName { return tableOf(c, s.schema) }

// active returns the tables that have an enabled trigger.
func (d Coverage) active(ctx context.Context, s *Selection) (map[TableName]bool, error) {
	installed, err := d.installed(ctx, s.schema)
	active := map[TableName]bool{}
	for _, t := range installed {
		active[t.table] = active[t.table] || t.enabled
	}
	return active, err
}

// sourceTable returns the table that a [SourceHeader] or an operator names.
func (s *Selection) sourceTable(name string) TableName { return s.Name(config.Capture{Table: name}) }
