package adopt

import (
	"context"
	"database/sql"
	"errors"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// The queries for a table's neighbours. ?1 schema, ?2 name.
const (
	sqliteNeighbours = `SELECT s.name, c.name, c.type FROM sqlite_schema s JOIN pragma_table_info(s.name, ?1) c
		WHERE s.type = 'table' AND s.name <> ?2 AND s.name NOT LIKE 'sqlite%' AND s.sql NOT LIKE 'CREATE VIRTUAL%' ORDER BY s.name, c.cid`
	sqliteZone       = `SELECT 'UTC', 0, 0, 0, 0`
	sqliteReferences = `SELECT s.name, k."table" FROM sqlite_schema s JOIN pragma_foreign_key_list(s.name, ?1) k
		WHERE s.type = 'table' AND ?2 IN (s.name, k."table")`
)

// lookSQLite describes a table of a file. Its types are what the CREATE TABLE says:
// SQLite itself puts anything anywhere.
func lookSQLite(ctx context.Context, db *sql.DB, schema, name string) (*Table, error) {
	t := &Table{Schema: schema, Name: name, Rights: []string{"SELECT", "UPDATE", "DELETE"}}
	var create, file string
	err := db.QueryRowContext(ctx, `SELECT name, sql, (SELECT file FROM pragma_database_list WHERE name = 'main')
		FROM sqlite_schema WHERE type = 'table' AND name = ? COLLATE NOCASE`, name).Scan(&t.Name, &create, &file)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	t.Database = strings.TrimSuffix(filepath.Base(file), filepath.Ext(file))
	t.Checks = []string{create}
	var primary []string
	err = sqldialect.Each(ctx, db, `SELECT name, type, "notnull", coalesce(dflt_value, ''), pk, hidden > 1 FROM pragma_table_xinfo(?) WHERE hidden <> 1 ORDER BY cid`, []any{t.Name}, func(scan func(...any) error) error {
		var c Column
		var required bool
		var key int
		if err := scan(&c.Name, &c.Type, &required, &c.Default, &key, &c.Generated); err != nil {
			return err
		}
		c.Nullable, c.kind = !required && key == 0, sqliteKind(c.Type)
		if key > 0 {
			primary = append(primary, c.Name)
		}
		t.Columns = append(t.Columns, c)
		return nil
	})
	if err != nil {
		return nil, err
	}
	if len(primary) > 0 {
		t.Indexes = append(t.Indexes, Index{Columns: primary, Unique: true, Primary: true})
	}
	if c := t.column(first(primary)); len(primary) == 1 && strings.EqualFold(c.Type, "INTEGER") {
		c.Sequence = autoincrement.MatchString(create)
	}
	return t, readSQLiteIndexes(ctx, db, t)
}

var autoincrement = regexp.MustCompile(`(?i)\bAUTOINCREMENT\b`)

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

// partial takes the condition out of a CREATE INDEX.
var partial = regexp.MustCompile(`(?is)\)\s*WHERE\s+(.+)$`)

func readSQLiteIndexes(ctx context.Context, db *sql.DB, t *Table) error {
	last := ""
	return sqldialect.Each(ctx, db, `SELECT l.name, l."unique", coalesce(s.sql, ''), coalesce(i.name, '')
		FROM pragma_index_list(?) l JOIN pragma_index_info(l.name) i LEFT JOIN sqlite_schema s ON s.name = l.name
		ORDER BY l.seq, i.seqno`, []any{t.Name}, func(scan func(...any) error) error {
		var name, create, column string
		var unique bool
		if err := scan(&name, &unique, &create, &column); err != nil {
			return err
		}
		if name != last {
			index := Index{Unique: unique}
			if where := partial.FindStringSubmatch(create); where != nil {
				index.Where = where[1]
			}
			t.Indexes, last = append(t.Indexes, index), name
		}
		index := &t.Indexes[len(t.Indexes)-1]
		index.Columns = append(index.Columns, column)
		return nil
	})
}

func sqliteKind(typ string) kind {
	typ = strings.ToUpper(typ)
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
