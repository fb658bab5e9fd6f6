package usertable

import (
	"context"
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// MariaDB quotes a constant default that is no number, and spells a missing one NULL. MySQL quotes
// none and marks the expressions, so selectMySQLColumns quotes for it.
const selectMySQLColumns = `
SELECT table_schema, table_name, column_name, ordinal_position, column_type, lower(data_type),
	coalesce(character_set_name, ''), coalesce(collation_name, ''), least(coalesce(character_maximum_length, 0), 1000000),
	coalesce(datetime_precision, numeric_precision, -1), coalesce(numeric_scale, 0), is_nullable = 'YES', column_key = 'PRI',
	coalesce(IF(version() LIKE '%MariaDB%' OR extra LIKE '%DEFAULT_GENERATED%' OR data_type LIKE '%int' OR data_type = 'bit',
		column_default, concat('''', replace(column_default, '''', ''''''), '''')), ''),
	coalesce(generation_expression, '') <> '', extra LIKE '%auto_increment%'
FROM information_schema.columns WHERE table_schema IN ({schemas}) AND table_name IN ({names}) ORDER BY ordinal_position`

// mysqlLabel matches a label in the type of an enum.
var mysqlLabel = regexp.MustCompile(`'((?:[^']|'')*)'`)

func mysqlColumns(ctx context.Context, q sqldialect.Querier, names []Name) ([]Table, error) {
	query := selectMySQLColumns
	if len(names) == 1 {
		query = strings.Replace(query, "IN ({schemas})", "= coalesce(nullif({schemas}, ''), database())", 1)
	}
	return collect(ctx, q, sqldialect.MySQL, query, names, func(scan sqldialect.Scan, t *Table, c *Column) error {
		err := scan(&t.Schema, &t.Name.Name, &c.Name, &c.Number, &c.Type, &c.Base, &c.Charset, &c.Collation, &c.Width,
			&c.Precision, &c.Scale, &c.Nullable, &c.Primary, &c.Default, &c.Generated, &c.Serial)
		if c.Default == "NULL" {
			c.Default = ""
		}
		c.Character = c.Charset != ""
		c.Rising = c.Serial || strings.HasPrefix(c.Default, "nextval(") // MariaDB's sessions share a sequence's cache
		if c.Base == "enum" {
			for _, label := range mysqlLabel.FindAllStringSubmatch(c.Type, -1) {
				c.Labels = append(c.Labels, strings.ReplaceAll(label[1], "''", "'"))
			}
		}
		return err
	})
}

// An index of a column's beginning does not find one row by its value, so it is not taken for unique.
const selectMySQLIndexes = `
SELECT index_name, non_unique = 0 AND sub_part IS NULL, index_name = 'PRIMARY', '', coalesce(column_name, '')
FROM information_schema.statistics WHERE table_schema = ? AND table_name = ? ORDER BY index_name, seq_in_index`

func mysqlIndexes(ctx context.Context, q sqldialect.Querier, t Table) ([]Index, error) {
	return collectIndexes(ctx, q, selectMySQLIndexes, t.Schema, t.Name.Name)
}
