package sqlops

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/operate"
)

// keyColumn is a column by which rows are named, with a literal for each row.
type keyColumn struct {
	name, postgresType string
	values             []string
}

// keyOf returns the primary key of some rows of one table, with event id and generation, because an
// id can come back.
func (o ownTables) keyOf(refs []operate.Ref) (key []keyColumn) {
	add := func(name, postgresType string, value func(operate.Ref) string) {
		values := make([]string, len(refs))
		for i, r := range refs {
			values[i] = value(r)
		}
		key = append(key, keyColumn{name, postgresType, values})
	}
	if o.ring(refs[0].State) {
		add("slot", "smallint", func(r operate.Ref) string { return strconv.Itoa(r.Slot) })
	}
	if refs[0].State == operate.Delivered {
		add("delivered_at", "timestamptz", func(r operate.Ref) string { return o.sql().Time(time.UnixMicro(r.At)) })
	}
	add("id", "bigint", func(r operate.Ref) string { return strconv.FormatInt(r.ID.Int(), 10) })
	if o.byID && refs[0].State == operate.Delivered && o.sql().JoinIDs != "" { // MySQL's key ends here
		return key
	}
	add("event_id", "uuid", func(r operate.Ref) string { return "'" + r.EventID.String() + "'" })
	add("generation", "integer", func(r operate.Ref) string { return strconv.Itoa(r.Generation) })
	return key
}

// among is a condition for rows of one table. It is a list where the database can search by one,
// because planning hundreds of alternatives takes longer than running them.
func (o ownTables) among(refs ...operate.Ref) string {
	key := o.keyOf(refs)
	names := make([]string, len(key))
	for i, c := range key {
		names[i] = c.name
	}
	columns := "(" + strings.Join(names, ", ") + ")"
	if len(refs) > 1 && o.sql().Arrays && !areScattered(refs) {
		return inArrays(columns, key, refs)
	}
	listed := len(refs) > 1 && o.sql().RowLists
	rows, row := make([]string, len(refs)), make([]string, len(key))
	for i := range rows {
		for j, c := range key {
			if row[j] = c.values[i]; !listed {
				row[j] = c.name + " = " + row[j]
			}
		}
		if rows[i] = strings.Join(row, " AND "); listed {
			rows[i] = "(" + strings.Join(row, ", ") + ")"
		}
	}
	if listed {
		return "(" + columns + " IN (" + strings.Join(rows, ", ") + "))"
	}
	return anyOf(rows)
}

// areScattered reports whether rows of the history lie so far apart that [inArrays] would read a
// hundred others for each, as it would for the events of one key.
func areScattered(refs []operate.Ref) bool {
	span := slices.MaxFunc(refs, byID).ID.Int() - slices.MinFunc(refs, byID).ID.Int()
	return refs[0].State == operate.Delivered && span > 100*int64(len(refs))
}

// anyOf joins conditions by OR. It groups a long list, because SQLite refuses an expression that
// is 1,000 operators deep.
func anyOf(conditions []string) string {
	const group = 100
	if len(conditions) <= group {
		return "(" + strings.Join(conditions, " OR ") + ")"
	}
	var groups []string
	for some := range slices.Chunk(conditions, group) {
		groups = append(groups, anyOf(some))
	}
	return anyOf(groups)
}

// inArrays finds the rows by the primary key alone, and then tests their other columns. IS TRUE keeps
// that test from becoming a join, whose plan would depend on the statistics.
func inArrays(columns string, key []keyColumn, refs []operate.Ref) string {
	arrays := make([]string, len(key))
	for i, c := range key {
		arrays[i] = c.array(c.values)
	}
	found := key[0].name + " = ANY(" + key[0].distinct() + ")"
	if refs[0].State == operate.Delivered {
		// With an array of ids, PostgreSQL 16 and older would search for each id at each time.
		found += fmt.Sprintf(" AND delivered_at = ANY(%s) AND id BETWEEN %d AND %d",
			key[1].distinct(), slices.MinFunc(refs, byID).ID.Int(), slices.MaxFunc(refs, byID).ID.Int())
	}
	return "(" + found + " AND (" + columns + " IN (SELECT * FROM unnest(" + strings.Join(arrays, ", ") + "))) IS TRUE)"
}

// array is one constant. PostgreSQL would take longer to parse and plan ARRAY[...] than to read the rows.
func (c keyColumn) array(values []string) string {
	return "'{" + strings.ReplaceAll(strings.Join(values, ","), "'", `"`) + "}'::" + c.postgresType + "[]"
}

// distinct is the array without repetitions, each of which the planner would estimate.
func (c keyColumn) distinct() string {
	return c.array(slices.Compact(slices.Sorted(slices.Values(c.values))))
}
