package adopt

import (
	"context"
	"database/sql"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/outbox"
)

// Table is what the catalog says of a table.
type Table struct {
	Dialect      outbox.Dialect `json:"-"`
	Database     string         // its name there
	Schema, Name string
	Columns      []Column
	Indexes      []usertable.Index
	Partitioned  bool
	Unlogged     bool
	Secured      bool // row-level security hides rows from this role
	Role         string
	Rights       []string // SELECT, UPDATE, DELETE
	Inserts      int64    // rows ever inserted, where the database counts them
	Deletes      int64
	// Checks are SQL texts that contain the table's CHECK constraints.
	Checks []string
	// Neighbours and Sample are filled by Survey.
	Neighbours neighbours `json:"-"`
	Sample     *Sample    `json:"-"`
	// clock is the time of the survey, in the database's zone.
	clock time.Time
	// seasons are set if that zone changes its offset and has no known name.
	seasons *seasons
}

// Column is a column of a table.
type Column struct {
	usertable.Column
	kind kind
}

// kind is what a column can hold, as far as its type says.
type kind string

const (
	kindInt   kind = "integer"
	kindUUID  kind = "uuid"
	kindText  kind = "text"
	kindJSON  kind = "json"
	kindBytes kind = "bytes"
	kindBool  kind = "bool"
	kindTime  kind = "time"
	kindOther kind = "other"
)

// ErrNotFound is returned by Look when there is no such table. Correct its name, or
// that of the schema.
var ErrNotFound = errors.New("no such table")

// catalog reads the catalog of one database.
type catalog struct {
	// look reads what concerns the table as a whole. It returns [sql.ErrNoRows] if there is no such table.
	look func(ctx context.Context, db *sql.DB, schema, name string) (*Table, error)
	// neighbours lists the columns of the other tables, and references the foreign keys to and
	// from the table. Both take its schema and name.
	neighbours, references string
	// zone selects the name of the zone of new sessions, and its [seasons] in seconds.
	zone   string
	kindOf func(usertable.Column) kind
}

var catalogs = map[outbox.Dialect]catalog{
	outbox.Postgres: {lookPostgres, postgresNeighbours, postgresReferences, postgresZone, postgresKind},
	outbox.MySQL:    {lookMySQL, mysqlNeighbours, mysqlReferences, mysqlZone, mysqlKind},
	outbox.SQLite:   {lookSQLite, sqliteNeighbours, sqliteReferences, sqliteZone, sqliteKind},
}

// Look reads the catalog.
func Look(ctx context.Context, db *sql.DB, dialect outbox.Dialect, schema, name string) (*Table, error) {
	c, err := sqldialect.Pick(catalogs, dialect)
	if err != nil {
		return nil, err
	}
	t, err := c.look(ctx, db, schema, name)
	if errors.Is(err, sql.ErrNoRows) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	read, err := usertable.Read(ctx, db, dialect, usertable.Name{Schema: t.Schema, Name: t.Name})
	if err != nil {
		return nil, err
	}
	t.Dialect, t.Indexes = dialect, read.Indexes
	for _, column := range read.Columns {
		column.Nullable = column.Nullable && !column.Primary // SQLite allows it, but no application means it
		t.Columns = append(t.Columns, Column{column, c.kindOf(column)})
	}
	return t, nil
}

// unique reports whether some unique index has these columns and no others.
func (t *Table) unique(columns ...string) bool {
	return slices.ContainsFunc(t.Indexes, func(i usertable.Index) bool {
		if !i.IsKey() || len(i.Columns) != len(columns) {
			return false
		}
		return !slices.ContainsFunc(columns, func(c string) bool { return !slices.Contains(i.Columns, c) })
	})
}

func (t *Table) column(name string) *Column {
	for i := range t.Columns {
		if t.Columns[i].Name == name {
			return &t.Columns[i]
		}
	}
	return nil
}

// columnLike returns the column that has the name in any spelling, or nil.
func (t *Table) columnLike(name string) *Column {
	for i := range t.Columns {
		if plain(t.Columns[i].Name) == plain(name) {
			return &t.Columns[i]
		}
	}
	return nil
}

// primary returns the columns of the primary key.
func (t *Table) primary() []string {
	for _, i := range t.Indexes {
		if i.Primary {
			return i.Columns
		}
	}
	return nil
}

// length is the declared length of a character column, or 0 if it has none.
func (c *Column) length() int {
	_, rest, _ := strings.Cut(c.Type, "(")
	digits, _, _ := strings.Cut(rest, ")")
	n, _ := strconv.Atoi(digits)
	return n
}

// nameOf is the table's spelling of a column's name, or "" if it has no such column.
func (t *Table) nameOf(name string) string {
	if c := t.columnLike(name); c != nil {
		return c.Name
	}
	return ""
}

func is(kinds ...kind) func(*Column) bool {
	return func(c *Column) bool { return slices.Contains(kinds, c.kind) }
}

func first(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[0]
}

func always(*Column) bool { return true }
