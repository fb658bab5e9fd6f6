package usertable

import (
	"context"
	"regexp"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// A column's type is what CREATE TABLE says, although SQLite puts any value anywhere. A primary key
// without an index of its own is the rowid.
const selectSQLiteColumns = `
SELECT name, cid + 1, type, NOT "notnull" AND (pk = 0 OR type <> 'INTEGER'), pk > 0, coalesce(dflt_value, ''), hidden > 1, is_rowid,
	is_rowid AND EXISTS (SELECT 1 FROM sqlite_schema s WHERE s.name = ?1 COLLATE NOCASE AND s.sql LIKE '%AUTOINCREMENT%')
FROM (SELECT *, pk > 0 AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?1) WHERE origin = 'pk') AS is_rowid FROM pragma_table_xinfo(?1))
WHERE hidden <> 1 ORDER BY cid`

// sqliteCharacter matches the types whose columns store numbers as texts.
var sqliteCharacter = regexp.MustCompile(`(?i)CHAR|CLOB|TEXT`)

func sqliteColumns(ctx context.Context, q sqldialect.Querier, names []Name) (tables []Table, _ error) {
	for _, name := range names {
		columns, err := sqldialect.Collect(ctx, q, selectSQLiteColumns, []any{name.Name}, func(scan sqldialect.Scan) (c Column, err error) {
			err = scan(&c.Name, &c.Number, &c.Type, &c.Nullable, &c.Primary, &c.Default, &c.Generated, &c.Rising, &c.Serial)
			c.Character, c.Precision = sqliteCharacter.MatchString(c.Type), -1
			return c, err
		})
		if err != nil {
			return nil, err
		}
		if len(columns) > 0 {
			tables = append(tables, Table{Name: name, Columns: columns})
		}
	}
	return tables, nil
}

const selectSQLiteIndexes = `
SELECT l.name, l."unique", l.origin = 'pk', iif(l.partial, s.sql, ''), coalesce(i.name, '')
FROM pragma_index_list(?1) l JOIN pragma_index_info(l.name) i LEFT JOIN sqlite_schema s ON s.name = l.name AND s.type = 'index'
ORDER BY l.origin <> 'pk', l.seq, i.seqno`

// beforeCondition matches what precedes the condition in a CREATE INDEX.
var beforeCondition = regexp.MustCompile(`(?is)^.*?\)\s*WHERE\b\s*`)

func sqliteIndexes(ctx context.Context, q sqldialect.Querier, t Table) (all []Index, _ error) {
	for _, c := range t.Columns {
		if isRowid := c.Rising; isRowid {
			all = append(all, Index{Columns: []string{c.Name}, Unique: true, Primary: true})
		}
	}
	listed, err := collectIndexes(ctx, q, selectSQLiteIndexes, t.Name.Name)
	for _, index := range listed {
		index.Where = beforeCondition.ReplaceAllString(index.Where, "")
		all = append(all, index)
	}
	return all, err
}
