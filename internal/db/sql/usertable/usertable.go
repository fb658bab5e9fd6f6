// Package usertable reads the columns and indexes of an application's table from the catalog of
// PostgreSQL, MySQL, MariaDB or SQLite. "postrider adopt", the store of an adopted table and capture
// all use it, so what one of them proposes is what the others find.
package usertable

import (
	"context"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
)

// Name names a table. In MySQL, the schema is a database, and "" is that of the connection if the table is read alone.
type Name struct{ Schema, Name string }

// Table is a table or a view. A missing one has no columns.
type Table struct {
	Name
	Virtual bool // it is a view or a foreign table of PostgreSQL
	Columns []Column
	Indexes []Index
}

// Column is a column of a table. A domain has the type that it is based on, through any other domains.
type Column struct {
	Name   string
	Number int    // its place in the table, which a rename does not change
	Type   string // as the database spells it, such as "character varying(20)"
	Base   string // the server's short name, such as varchar or enum
	Domain bool

	Character          bool   // its type is one for texts
	Charset, Collation string // only in MySQL
	Width              int    // the most characters that it takes, or 0 if it has no limit
	// Precision is the number of digits of a decimal, of fractional digits of a time, or of bits. It is -1 if unknown.
	Precision, Scale int
	Labels           []string // the values of an enum

	Nullable  bool
	Primary   bool   // it is in the primary key
	Default   string // an SQL expression, or "" if there is none
	Generated bool   // the database computes it from other columns
	Serial    bool   // a sequence or a counter fills it
	Rising    bool   // a later INSERT gets a higher value, whichever session runs it
}

// Index is a valid index.
type Index struct {
	Name    string
	Columns []string // "" stands for an expression
	Unique  bool
	Primary bool
	Where   string // the condition of a partial index
}

// IsKey reports whether no two rows of the table have the same values in the index's columns.
func (i Index) IsKey() bool { return i.Unique && i.Where == "" && !slices.Contains(i.Columns, "") }

// reader reads the catalog of one kind of database.
type reader struct {
	columns func(ctx context.Context, q sqldialect.Querier, names []Name) ([]Table, error)
	indexes func(ctx context.Context, q sqldialect.Querier, t Table) ([]Index, error)
}

var readers = map[outbox.Dialect]reader{
	outbox.Postgres: {postgresColumns, postgresIndexes},
	outbox.MySQL:    {mysqlColumns, mysqlIndexes},
	outbox.SQLite:   {sqliteColumns, sqliteIndexes},
}

// Read returns a table with its columns and indexes. On PostgreSQL, it needs no privilege on the table.
func Read(ctx context.Context, q sqldialect.Querier, dialect outbox.Dialect, name Name) (Table, error) {
	found, err := ReadColumns(ctx, q, dialect, name)
	if err != nil || len(found) == 0 {
		return Table{}, err
	}
	t := found[0]
	t.Indexes, err = readers[dialect].indexes(ctx, q, t)
	return t, err
}

// ReadColumns returns those of the tables that exist, without their indexes. It asks a server once, so
// it also returns a table that has the schema of one of them and the name of another.
func ReadColumns(ctx context.Context, q sqldialect.Querier, dialect outbox.Dialect, names ...Name) ([]Table, error) {
	r, err := sqldialect.Pick(readers, dialect)
	if err != nil {
		return nil, err
	}
	return r.columns(ctx, q, names)
}

// collect runs a query for the columns of tables, in which {schemas} and {names} stand for lists.
func collect(ctx context.Context, q sqldialect.Querier, d *sqldialect.Dialect, query string, names []Name,
	read func(sqldialect.Scan, *Table, *Column) error,
) (tables []Table, _ error) {
	var schemas, bare []string
	args := make([]any, 2*len(names))
	for i, name := range names {
		args[i], args[len(names)+i] = name.Schema, name.Name
		schemas, bare = append(schemas, d.Param(i+1)), append(bare, d.Param(len(names)+i+1))
	}
	query = strings.NewReplacer("{schemas}", strings.Join(schemas, ", "), "{names}", strings.Join(bare, ", ")).Replace(query)
	places := map[Name]int{}
	err := sqldialect.Each(ctx, q, query, args, func(scan sqldialect.Scan) error {
		var t Table
		var c Column
		if err := read(scan, &t, &c); err != nil {
			return err
		}
		i, known := places[t.Name]
		if !known {
			i = len(tables)
			tables, places[t.Name] = append(tables, t), i
		}
		tables[i].Columns = append(tables[i].Columns, c)
		return nil
	})
	return tables, err
}

// collectIndexes runs a query that has a row for each column of each index, in their order.
func collectIndexes(ctx context.Context, q sqldialect.Querier, query string, args ...any) (all []Index, _ error) {
	var part Index
	var column string
	err := sqldialect.ForEachRow(ctx, q, query, args, []any{&part.Name, &part.Unique, &part.Primary, &part.Where, &column}, func() {
		if len(all) == 0 || all[len(all)-1].Name != part.Name {
			all = append(all, part)
		}
		index := &all[len(all)-1]
		index.Columns = append(index.Columns, column)
		index.Unique = index.Unique && part.Unique
	})
	return all, err
}
