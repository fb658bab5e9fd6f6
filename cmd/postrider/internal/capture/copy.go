package capture

import (
	"context"
	"fmt"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
)

// CopyRows returns one INSERT statement that writes the events of a table's existing rows, as the
// table's trigger does for a new row. where and order are the SQL of those clauses, and name the
// table's columns without a qualifier. generation is the SQL for that of the events. None may be empty.
func (d *Database) CopyRows(ctx context.Context, c config.Capture, generation, where, order string) (string, error) {
	schema, err := d.Schema(ctx)
	if err != nil {
		return "", err
	}
	r, err := d.rowOf(ctx, schema, c)
	if err != nil {
		return "", err
	}
	from, err := ownRows(ctx, d, r.table)
	return d.kind.copyRows(TableName{schema, d.names.Table}.quoted(d.sql), from, r, generation, where, order), err
}

// insertRows calls the table NEW, so that a trigger's expressions apply to it. It names each value,
// because ORDER BY prefers a value's name to a column's.
func insertRows(into, columns string, values []string, from, generation, where, order string) string {
	values = append(values, generation)
	named := make([]string, len(values))
	for i, value := range values {
		named[i] = fmt.Sprintf("%s AS postrider_%d", value, i)
	}
	return "INSERT INTO " + into + " " + strings.TrimSuffix(columns, ")") + ", generation)\nSELECT " +
		strings.Join(named, ",\n    ") + "\nFROM " + from + " AS NEW WHERE " + where + "\nORDER BY " + order
}
