package adopt

import (
	"context"
	"database/sql"
	"path/filepath"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/usertable"
)

// The queries for a table's neighbours. ?1 schema, ?2 name.
const (
	sqliteNeighbours = `SELECT s.name, c.name, c.type FROM sqlite_schema s JOIN pragma_table_info(s.name, ?1) c
		WHERE s.type = 'table' AND s.name <> ?2 AND s.name NOT LIKE 'sqlite%' AND s.sql NOT LIKE 'CREATE VIRTUAL%' ORDER BY s.name, c.cid`
	sqliteZone       = `SELECT 'UTC', 0, 0, 0, 0`
	sqliteReferences = `SELECT s.name, k."table" FROM sqlite_schema s JOIN pragma_foreign_key_list(s.name, ?1) k
		WHERE s.type = 'table' AND ?2 IN (s.name, k."table")`
)

// lookSQLite describes a table of a file.
func lookSQLite(ctx context.Context, db *sql.DB, schema, name string) (*Table, error) {
	t := &Table{Schema: schema, Name: name, Rights: []string{"SELECT", "UPDATE", "DELETE"}}
	var create, file string
	err := db.QueryRowContext(ctx, `SELECT name, sql, (SELECT file FROM pragma_database_list WHERE name = 'main')
		FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE`, name).Scan(&t.Name, &create, &file)
	if err != nil {
		return nil, err
	}
	t.Database = strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
	t.Checks = []string{create}
	return t, nil
}

func sqliteKind(c usertable.Column) kind {
	typ := strings.ToUpper(c.Type)
	for _, k := range []struct {
		word string
		kind kind
	}{
		{"BOOL", kindBool},
		{"DATE", kindTime},
		{"TIME", kindTime},
		{"INT", kindInt},
		{"UUID", kindUUID},
		{"JSON", kindJSON},
		{"CHAR", kindText},
		{"CLOB", kindText},
		{"TEXT", kindText},
		{"BLOB", kindBytes},
	} {
		if strings.Contains(typ, k.word) {
			return k.kind
		}
	}
	return kindOther
}
