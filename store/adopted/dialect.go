package adopted

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"

	"github.com/postrider/postrider/outbox"
)

// dialect is what differs between databases. Each has a file of its own; what is
// not here is the same SQL for all of them.
//
// Values cross the border as texts and integers: that is what every driver passes
// on alike.
type dialect interface {
	// describe reads the catalog. A missing table has no columns.
	describe(ctx context.Context, q querier, schema, name string) (*table, error)
	// quote makes an identifier of a name.
	quote(name string) string
	// literal quotes a text.
	literal(s string) string
	// param is the n-th parameter of a statement, from 1.
	param(n int) string

	// text makes a text of an expression, with the value of a column of kind k.
	text(expr string, k kind) string
	// bytes makes the payload of an expression.
	bytes(expr string, k kind) string
	// size is a cheap guess of an expression's bytes.
	size(expr string, k kind) string
	// object makes a JSON object of columns, as a text.
	object(columns []column) string
	// join makes one text of several.
	join(texts []string) string
	// micros makes a text of a time, which parseTime reads.
	micros(expr string, k kind) string
	// uuid is whether the text that an expression is has the form of a uuid.
	uuid(expr string) string
	// length is the number of bytes of a text.
	length(expr string) string
	// lane is the lane of a key, or of a row without one; "" if there are no lanes.
	lane(key, id string, k kind) string

	// in is whether a column is among the ids of a list, found by the index; notIn
	// is a filter that the index does not see. list is their parameter.
	in(expr string, c column, param string) string
	notIn(expr string, c column, param string) string
	list(c column, ids []string) any
	// pairs is whether an id and a time are side by side in two lists, whose
	// arguments it adds to st.
	pairs(st *stmt, t *table, id, at column, ids, times []string) string
	// same is whether a column has the value whose text is in an expression.
	same(expr string, c column, text string) string
	// time is the value that is written into a column of times, of a number of
	// microseconds.
	time(k kind, param string) string
	// now is a text of the database's clock, ownTime a value for our own tables of a
	// number of microseconds.
	now() string
	ownTime(param string) string
	// remove begins a statement that deletes rows t of a table.
	remove(name string) string
	// removeListed is a statement that deletes the rows of a list of ids, where remove
	// with in would wait for other rows; else it is nil. There are times where an id
	// alone names no row.
	removeListed(t *table, name string, id, at column, ids, times []string) *stmt
	// truth is the value that a flag gets.
	truth(k kind) string
	// upsert ends an INSERT into our table of held rows.
	upsert(key, columns []string) string

	// isolation is that of a transaction that writes, snapshot that of one that
	// reads several tables as of one moment.
	isolation() sql.IsolationLevel
	snapshot() sql.IsolationLevel
	// share ends a SELECT whose row must not be deleted before the commit.
	share() string
	// lazy is whether a query's rows are made while they are read, so that the
	// reader may stop at any row, and the limit need not stand in the statement.
	lazy() bool
	// claim ends the SELECT of a competing claim; "" where an open claim would lock
	// out the application's writers, and a lease on the rows is taken instead.
	claim() string
	// let is a statement after which the server lets the rows of a claim go whose relay
	// says nothing for so long, and one that ends this; either may be "".
	let(after time.Duration) (begin, end string)
	// begin are statements for the start of a transaction that writes.
	begin() []string
	// beginReading are those for one that only reads.
	beginReading() []string
	// rowFault is whether an error is about the rows of a statement, so that the
	// statement may succeed without one of them.
	rowFault(err error) bool
	// reason says why a row was refused, without any value that the row holds.
	reason(err error) error
	// missingRight is whether an error says so.
	missingRight(err error) bool
	// refused is whether an error is about a statement that can no longer work, as
	// after a change of the table.
	refused(err error) bool
	// stale is whether an error says that the server is no longer the primary.
	stale(err error) bool
}

// kind is what a column holds, as far as it matters here.
type kind int

const (
	kindText      kind = iota // anything that is a text or can be made one
	kindInt                   // also a time, as a number
	kindUUID                  // the database's own type
	kindBytes                 // for an id: the 16 bytes of a uuid
	kindJSON                  // rendered by the database
	kindBool                  //
	kindTime                  // with a time zone, or always in UTC
	kindLocalTime             // without a time zone: taken as UTC
	kindDate                  //
)

// isTime is whether the database knows that a column holds times.
func isTime(k kind) bool { return k == kindTime || k == kindLocalTime || k == kindDate }

// column is a column of their table.
type column struct {
	name     string
	typ      string // as the database spells it
	kind     kind
	nullable bool
	max      int64 // the largest value of an integer
}

// table is what the catalog says.
type table struct {
	columns map[string]column
	unique  [][]string // columns of unique indexes and constraints
	indexes []string   // their names, where a statement needs one
	partial bool       // row-level security hides rows
	reuses  bool       // the ids of deleted rows come back
	lanes   bool       // keys can be spread over lanes
	inserts int64      // rows that were ever inserted, where the database counts them
	deletes int64      // rows that were ever deleted
	// predicates are those of the indexes that begin with a column; "" where one has
	// all rows. PostgreSQL only.
	predicates map[string][]string
}

func dialectOf(d outbox.Dialect) (dialect, error) {
	switch d {
	case outbox.Postgres:
		return postgres{}, nil
	case outbox.MySQL:
		return mysql{}, nil
	case outbox.SQLite:
		return sqlite{}, nil
	}
	return nil, fmt.Errorf("no existing outbox table can be relayed from %q", string(d))
}

// stmt is a statement that is being written, with its arguments.
type stmt struct {
	strings.Builder
	d    dialect
	args []any
}

// arg adds an argument and returns its place in the text. Some databases count
// places, so texts and arguments must be added in the same order.
func (s *stmt) arg(v any) string {
	if text, ok := v.(raw); ok {
		return string(text)
	}
	s.args = append(s.args, v)
	return s.d.param(len(s.args))
}

// raw is an argument that stands in the statement itself.
type raw string

func (s *stmt) add(parts ...string) *stmt {
	for _, p := range parts {
		s.WriteString(p)
	}
	return s
}

// quoted puts a text between quotation marks and doubles those in it.
func quoted(mark, s string) string { return mark + strings.ReplaceAll(s, mark, mark+mark) + mark }
