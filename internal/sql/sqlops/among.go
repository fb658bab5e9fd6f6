package sqlops

import (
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
// id can come back. The first column is the first of an index.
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
	add("event_id", "uuid", func(r operate.Ref) string { return "'" + r.EventID.String() + "'" })
	add("generation", "integer", func(r operate.Ref) string { return strconv.Itoa(r.Generation) })
	return key
}

// among is a condition for rows of one table. It is a list where the database can search by one,
// because planning hundreds of alternatives takes longer than running them.
func (o ownTables) among(refs ...operate.Ref) string {
	key := o.keyOf(refs)
	var names, arrays []string
	for _, c := range key {
		names = append(names, c.name)
		if o.sql().Arrays {
			elements := strings.ReplaceAll(strings.Join(c.values, ","), "'", `"`)
			arrays = append(arrays, "'{"+elements+"}'::"+c.postgresType+"[]")
		}
	}
	columns := "(" + strings.Join(names, ", ") + ")"
	if len(refs) > 1 && arrays != nil {
		return "(" + names[0] + " = ANY(" + arrays[0] + ") AND " + columns + " IN (SELECT * FROM unnest(" + strings.Join(arrays, ", ") + ")))"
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
	return "(" + strings.Join(rows, " OR ") + ")"
}
