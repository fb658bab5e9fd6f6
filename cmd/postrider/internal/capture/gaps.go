package capture

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/text/instant"
)

// A gap is a time in which a table should have had a trigger and had none. The trigger's return does
// not end the loss, so the gap stays on record until a backfill or an operator closes it.
//
// A relay records a gap when it sees one. An installation records one for a table that was captured
// before, or that matches a pattern that was. It needs a record of where capture has begun to tell
// that from a first installation, which owes nothing for the existing rows. Neither records a gap
// for a table that has never had a row.
//
// Both records are rows in the table of tracked rows, under sources that no adopted table can have.
// id is the table or the pattern, place is the time of the first record, and sent_at that of the last.
// A table in the outbox's schema has no qualifier there, so that the record holds in a restore under another name.
const (
	begunSource = "capture: begun"
	gapSource   = "capture: gap"

	intoRecords   = "INTO {{outbox_tracked}} (source, id, guard, place, sent_at) "
	selectRecords = "SELECT id, place, sent_at FROM {{outbox_tracked}} WHERE source = "
)

// record is a row of either source. Its times are microseconds since 1970.
type record struct {
	id          string
	first, last int64
}

// records returns the records by pattern or by qualified table. It returns nothing if their table
// does not exist yet, or is hidden from this user.
func (d Coverage) records(ctx context.Context, s *Selection, source string) (map[string]record, error) {
	all := map[string]record{}
	if !s.exists[TableName{s.schema, sqldialect.BareName(d.names, "outbox_tracked")}] {
		return all, nil
	}
	var r record
	err := sqldialect.ForEachRow(ctx, d.db, d.expand(selectRecords)+"'"+source+"'", nil, []any{&r.id, &r.first, &r.last}, func() {
		all[s.recordKey(r.id)] = r
	})
	return all, err
}

func (s *Selection) recordKey(id string) string {
	if _, isPattern := s.patterns[id]; isPattern {
		return id
	}
	return s.sourceTable(id).String()
}

func (d Coverage) recordValues(source, id string) string {
	now := d.sql.Micros.Of(d.sql.Now)
	return fmt.Sprintf("'%s', %s, '', %s, %[3]s", source, d.sql.Literal(id), now)
}

// recordGap returns the statement that records a table's gap, if the condition holds.
func (d Coverage) recordGap(schema string, table TableName, condition string) string {
	return d.expand("INSERT "+intoRecords) + "SELECT " + d.recordValues(gapSource, table.In(schema)) + "\nFROM (SELECT 1) AS one WHERE " + condition +
		"\n" + d.sql.Upsert([]string{"source", "id", "guard"}, []string{"sent_at"})
}

// recordOwed returns the statements that record the gap of a table, if it may have had a row.
func (d Coverage) recordOwed(schema string, table TableName) (statements []string) {
	if fresh := d.surveyor().freshStatistics; fresh != "" {
		statements = append(statements, fresh)
	}
	return append(statements, d.recordGap(schema, table, d.surveyor().written(table)))
}

// recordBegun returns the statement, if one is needed, that records that capture has begun for tables and patterns.
func (d Coverage) recordBegun(s *Selection, known map[string]record, ids []string) []string {
	var rows []string
	for _, id := range ids {
		if _, ok := known[s.recordKey(id)]; !ok {
			rows = append(rows, "("+d.recordValues(begunSource, id)+")")
		}
	}
	if rows == nil {
		return nil
	}
	return []string{d.sql.InsertIgnore.Of(d.expand(intoRecords) + "VALUES\n    " + strings.Join(rows, ",\n    "))}
}

// owed returns the tables without an active trigger whose existing rows should have been captured.
func (d Coverage) owed(ctx context.Context, s *Selection, active map[TableName]bool, begun map[string]record) (tables []TableName, _ error) {
	before := maps.Clone(active) // a disabled trigger counts too
	for table := range before {
		before[table] = true
	}
	for _, c := range s.Tables {
		if _, ok := begun[s.Name(c).String()]; ok {
			before[s.Name(c)] = true
		}
	}
	if len(begun) == 0 && len(before) < len(s.Tables) { // an earlier release kept no record, but its events name their table
		if err := d.addSources(ctx, s, before); err != nil {
			return nil, err
		}
	}
	expected := maps.Clone(before)
	for digest, matched := range s.patterns {
		if _, ok := begun[digest]; ok || slices.ContainsFunc(matched, func(t TableName) bool { return before[t] }) {
			for _, table := range matched {
				expected[table] = true
			}
		}
	}
	for _, c := range s.Tables {
		if table := s.Name(c); expected[table] && !active[table] {
			tables = append(tables, table)
		}
	}
	return tables, nil
}

// addSources adds the tables that a waiting, delivered or dead event was captured from.
func (d Coverage) addSources(ctx context.Context, s *Selection, tables map[TableName]bool) error {
	for _, token := range eventTables {
		if !s.exists[TableName{s.schema, sqldialect.BareName(d.names, token)}] {
			continue
		}
		sources, err := sqldialect.Collect(ctx, d.db, d.expand("SELECT DISTINCT "+d.sql.Header.Of(SourceHeader)+" FROM {{"+token+"}}"), nil, sqldialect.Value[string])
		if err != nil && !d.sql.IsDenied(err) {
			return err
		}
		for _, source := range sources {
			tables[s.sourceTable(source)] = true
		}
	}
	return nil
}

// eventTables are the tables that an event can be in, in the order in which it moves through them.
var eventTables = []string{"outbox", "delivered", "dead"}

// closeGap removes the record of a gap, unless the gap was recorded again since r was read.
func (d Coverage) closeGap(ctx context.Context, q sqldialect.Querier, r record) error {
	_, err := q.ExecContext(ctx, d.expand("DELETE FROM {{outbox_tracked}}")+
		fmt.Sprintf(" WHERE source = '%s' AND id = %s AND sent_at = %d", gapSource, d.sql.Literal(r.id), r.last))
	return err
}

// Begun returns when capture was last extended to a table or a pattern, or the zero time if that is not on record.
func (d Coverage) Begun(ctx context.Context, s *Selection) (last time.Time, _ error) {
	begun, err := d.records(ctx, s, begunSource)
	for _, r := range begun {
		last = instant.Later(last, time.UnixMicro(r.first))
	}
	return last, err
}
