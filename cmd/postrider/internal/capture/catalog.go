package capture

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/outbox"
)

// TableName names a table. In MySQL, the schema is a database.
type TableName struct{ Schema, Name string }

func (t TableName) String() string { return t.Schema + "." + t.Name }

// In returns the table's name in a configuration whose outbox is in this schema.
func (t TableName) In(schema string) string {
	if t.Schema == schema && !strings.Contains(t.Name, ".") {
		return t.Name
	}
	return t.String()
}

func (t TableName) quoted(d *sqldialect.Dialect) string {
	return d.Quote(t.Schema) + "." + d.Quote(t.Name)
}

// Table is a table that the user can see.
type Table struct {
	TableName
	// Root is the partitioned table of a PostgreSQL partition, and otherwise the table itself.
	Root TableName
}

// Column is a column as the catalog describes it.
type Column struct {
	Name string
	// Number is the column's place in the table. It stays the same if the column is renamed.
	Number int
	// Type is the database's name of the type, such as int8 or "int unsigned". A domain has its base type.
	Type string
	// Precision is the number of digits of a decimal, of fractional digits of a time, or of bits. It is -1 if unknown.
	Precision, Scale int
	// Labels are the values of an enum, separated by commas.
	Labels  string
	NotNull bool
	// Default is the text of a constant default, or nil. Computed says that the default is an expression.
	Default  *string
	Computed bool
	// Primary says that it is in the primary key, and Serial that the database numbers it.
	Primary, Serial bool
}

// Binary reports whether the column holds bytes. MySQL's spatial types do, and have the Type "spatial blob".
func (c *Column) Binary() bool {
	return c.Type == "bytea" || strings.HasSuffix(c.Type, "blob") || strings.HasSuffix(c.Type, "binary")
}

// Dialect returns the kind of database.
func (d *Database) Dialect() outbox.Dialect { return d.dialect }

// Schema returns the schema of the outbox.
func (d *Database) Schema(ctx context.Context) (schema string, err error) {
	if schema = d.names.Schema; schema == "" {
		err = d.db.QueryRowContext(ctx, d.kind.defaultSchema).Scan(&schema)
	}
	return schema, err
}

// OwnTables names the tables that the migrations and a relay write to, the outbox first. They need not exist.
func (d *Database) OwnTables(ctx context.Context) ([]TableName, error) {
	schema, err := d.Schema(ctx)
	var tables []TableName
	for token := range strings.FieldsSeq("outbox delivered delivered_0 dead relay lane control version outbox_schema outbox_audit outbox_operation outbox_tracked") {
		tables = append(tables, TableName{schema, sqldialect.BareName(d.names, token)})
	}
	return tables, err
}

// InboxIsTaken reports whether a table of the application has the name of Postrider's inbox.
func (d *Database) InboxIsTaken(ctx context.Context) (bool, error) {
	schema, err := d.Schema(ctx)
	if err != nil {
		return false, err
	}
	inbox := TableName{schema, d.names.Inbox}
	if tables, err := d.Tables(ctx); err != nil || !slices.Contains(tables, Table{inbox, inbox}) {
		return false, err
	}
	columns, err := d.Columns(ctx, inbox)
	return !slices.Equal(slices.Sorted(maps.Keys(columns)), []string{"applied_at", "consumer", "identity"}), err
}

// Tables lists the tables outside the system's schemas, by name.
func (d *Database) Tables(ctx context.Context) ([]Table, error) {
	return sqldialect.Collect(ctx, d.db, d.kind.tables, nil, func(scan sqldialect.Scan) (t Table, err error) {
		err = scan(&t.Schema, &t.Name, &t.Root.Schema, &t.Root.Name)
		return t, err
	})
}

// Columns returns the columns of a table by name. It refuses a table that cannot be captured safely.
func (d *Database) Columns(ctx context.Context, table TableName) (map[string]*Column, error) {
	if columns, ok := d.columns[table]; ok {
		return columns, nil
	}
	columns := map[string]*Column{}
	err := d.eachColumn(ctx, []usertable.Name{usertable.Name(table)}, func(_ TableName, c *Column) { columns[c.Name] = c })
	if err == nil && len(columns) == 0 {
		if err = fmt.Errorf("table %s was not found%s", table, d.kind.visibility); d.kind.visibility == "" {
			err = mismatch{err}
		} else {
			err = unseen{err}
		}
	}
	return columns, err
}

// chunkTables keeps a list below the length at which MariaDB turns it into a subquery, and opens every table.
const chunkTables = 200

// withColumns returns a database that has read the columns of many tables at once.
// It leaves the tables that it could not read to [Database.Columns], which says why.
func (d *Database) withColumns(ctx context.Context, schema string, tables []config.Capture) *Database {
	if d.columns != nil {
		return d
	}
	read := *d
	read.columns = map[TableName]map[string]*Column{}
	for chunk := range slices.Chunk(tables, chunkTables) {
		var names []usertable.Name
		for _, c := range chunk {
			names = append(names, usertable.Name(tableOf(c, schema)))
		}
		err := d.eachColumn(ctx, names, func(table TableName, c *Column) {
			if read.columns[table] == nil {
				read.columns[table] = map[string]*Column{}
			}
			read.columns[table][c.Name] = c
		})
		if err != nil {
			return d
		}
	}
	return &read
}

// eachColumn reads every table that has the schema of one of these tables and the name of one.
func (d *Database) eachColumn(ctx context.Context, names []usertable.Name, see func(TableName, *Column)) error {
	tables, err := usertable.ReadColumns(ctx, d.db, d.dialect, names...)
	if err != nil || len(tables) == 0 {
		return err
	}
	if d.kind.lacksUnicode != "" {
		var lacks bool
		if err := d.db.QueryRowContext(ctx, d.kind.lacksUnicode).Scan(&lacks); err != nil {
			return err
		}
		if lacks {
			return mismatch{fmt.Errorf("table %s cannot be captured: the encoding of the database is not UTF8", TableName(tables[0].Name))}
		}
	}
	for _, t := range slices.DeleteFunc(tables, func(t usertable.Table) bool { return t.Virtual }) {
		for _, read := range t.Columns {
			c := &Column{
				Name: read.Name, Number: read.Number, Type: read.Base, Precision: read.Precision, Scale: read.Scale,
				Labels: strings.Join(read.Labels, ","), NotNull: !read.Nullable, Primary: read.Primary, Serial: read.Serial,
			}
			d.kind.finishColumn(c, read)
			see(TableName(t.Name), c)
		}
	}
	return nil
}
