package adopt

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/db/sql/usertable"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted"
)

// Weakness is something about the table that a relay cannot make up for.
type Weakness struct {
	Problem string
	Cure    string // what the table's owner can do; a statement where one does it
	// Fault says that it can lose or reorder events, or slows each fetch, and that a
	// relay does not report it.
	Fault bool
	// Advised says that doctor recommends the cure, although nothing is wrong yet.
	Advised bool
}

// weak collects what is weak about a table under a mapping.
type weak struct {
	*Table
	m    adopted.Mapping
	id   *Column
	time bool // rows are ordered by created_at
	list []Weakness
}

// Weaknesses lists what is weak about the table, the worst first.
func (t *Table) Weaknesses(m adopted.Mapping) []Weakness {
	if m.Sent.As == "" { // of a configuration, which may leave it out
		switch {
		case m.Sent.Column != "":
			m.Sent.As = adopted.SentTime
		case m.Status.Column != "":
			m.Sent.As = adopted.SentStatus
		default:
			m.Sent.As = adopted.SentDelete
		}
	}
	if slices.ContainsFunc(m.Columns(), func(name string) bool { return t.column(name) == nil }) {
		return nil // the relay refuses the mapping and names the column
	}
	w := newWeak(t, m)
	w.rows()
	w.identity()
	w.index()
	w.rights()
	w.precision()
	return w.list
}

func newWeak(t *Table, m adopted.Mapping) *weak {
	w := &weak{Table: t, m: m, id: t.column(cmp.Or(m.ID, first(m.IDOf)))}
	orderUnset := m.Order == "" && m.OrderBy == ""
	timeByDefault := orderUnset && !w.integerID() && m.CreatedAt != ""
	w.time = m.Order == adopted.OrderCreated || timeByDefault
	return w
}

func (w *weak) integerID() bool { return w.m.IDOf == nil && w.id.kind == kindInt }

func (w *weak) add(cure, format string, args ...any) {
	w.list = append(w.list, Weakness{Problem: fmt.Sprintf(format, args...), Cure: cure})
}

func (w *weak) fault(cure, format string, args ...any) {
	w.add(cure, format, args...)
	w.list[len(w.list)-1].Fault = true
}

// table is the table's name for a statement.
func (w *weak) table() string {
	if w.Dialect == outbox.SQLite {
		return w.sql().quoted(w.Name)
	}
	return w.sql().quoted(w.Schema) + "." + w.sql().quoted(w.Name)
}

// role is the relay's, for a statement.
func (w *weak) role() string {
	if user, host, found := strings.CutLast(w.Role, "@"); w.Dialect == outbox.MySQL && found {
		return w.sql().quoted(user) + "@" + w.sql().quoted(host)
	}
	return w.sql().quoted(w.Role)
}

// orCapture adds the cure that needs no change to the table or the application.
func (w *weak) orCapture(cure string) string {
	if w.Dialect == outbox.SQLite {
		return cure
	}
	return cure + "; or capture the table instead (docs/guides/capture.md)"
}

func (w *weak) rows() {
	deletes := w.m.Sent.As == adopted.SentDelete
	switch {
	case deletes && w.Inserts > 0 && w.Deletes >= w.Inserts:
		w.add(w.orCapture("let the application keep its rows: the relay deletes them once they are sent"),
			"all of the %d rows that were ever inserted are gone: an application of Debezium often deletes each in the transaction that inserts it. Then its events are in the transaction log alone, and a relay refuses the table", w.Inserts)
	case deletes:
		w.add("add a column, so that rows can stay: ALTER TABLE "+w.table()+" "+w.sql().addSentAt(),
			"no column shows that an event was sent: the relay sends all rows that are there, and DELETES each once it is sent")
	}
	if (deletes || w.m.Sent.As == adopted.SentCursor) && w.Dialect != outbox.SQLite {
		w.add(w.orCapture("make sure that nothing else deletes unsent rows"),
			"if the application deletes a row in the transaction that inserts it, as is usual with Debezium, the relay never sees that event")
	}
	if w.Unlogged {
		w.fault("ALTER TABLE "+w.table()+" SET LOGGED", "the table is unlogged: a crash of the server empties it")
	}
	if w.Secured {
		w.add("ALTER ROLE … BYPASSRLS for the relay's role", "row-level security hides rows from role %s", w.role())
	}
}

func (w *weak) identity() {
	if w.m.OrderBy != "" || !w.integerID() {
		return
	}
	if w.m.EventID == "" {
		w.list = append(w.list, Weakness{
			Problem: "events have no uuid: their identity is made of the row's id, so after a restore some rows wait for an operator",
			Cure:    "add a NOT NULL column with a new uuid for each row and map it as event_id, which needs no record of used ids; deliver the backlog first, because all rows get new identities",
			Advised: true,
		})
	}
	if w.m.Key == "" {
		w.add("name the column as key: whose events have to stay in order", "no column was found to order events by: each is sent for itself")
	}
}

// index: the relay reads the unsent rows in their order at each look.
func (w *weak) index() {
	by := []string{w.id.Name}
	if w.m.IDOf != nil {
		by = slices.Clone(w.m.IDOf)
	}
	switch {
	case w.m.OrderBy != "":
		by = []string{w.m.OrderBy}
	case w.time:
		by = slices.Insert(slices.DeleteFunc(by, func(c string) bool { return c == w.m.CreatedAt }), 0, w.m.CreatedAt)
	}
	marks := slices.DeleteFunc([]string{w.m.Sent.Column, w.m.Status.Column}, func(c string) bool { return c == "" })
	if w.m.Sent.As == adopted.SentDelete {
		marks = nil
	}
	if slices.ContainsFunc(w.Indexes, func(i usertable.Index) bool { return serves(i, marks, by[0]) }) {
		return
	}
	partial := len(marks) > 0
	if partial && w.Dialect == outbox.MySQL { // which has no partial indexes
		partial, by = false, slices.Insert(by, 0, marks[0])
	}
	for i := range by {
		by[i] = w.sql().quoted(by[i])
	}
	create := "CREATE INDEX CONCURRENTLY ON "
	switch {
	case w.Dialect != outbox.Postgres:
		create = "CREATE INDEX " + w.sql().quoted(w.Name+"_unsent") + " ON "
	case w.Partitioned:
		create = "CREATE INDEX ON "
	}
	create += w.table() + " (" + strings.Join(by, ", ") + ")"
	if partial {
		create += " WHERE " + w.unsent()
	}
	w.fault(create, "no index has the unsent rows in their order: the more rows the table keeps, the longer each look takes")
}

// serves reports whether an index has the unsent rows, by one of the marks, in the order of a column.
func serves(i usertable.Index, marks []string, order string) bool {
	if first(i.Columns) == order {
		return len(marks) == 0 || slices.ContainsFunc(marks, func(mark string) bool { return mentions(i.Where, mark) })
	}
	return len(i.Columns) > 1 && slices.Contains(marks, i.Columns[0]) && i.Columns[1] == order
}

// unsent is the condition by which the relay's store looks for unsent rows: an index
// is used only for that one.
func (w *weak) unsent() string {
	if w.m.Sent.As == adopted.SentStatus {
		status := w.m.Status
		if status.TakeOver {
			return w.sql().among(w.column(status.Column), slices.Concat(status.Pending, status.Processing))
		}
		return w.sql().among(w.column(status.Column), status.Pending)
	}
	name, c := w.sql().quoted(w.m.Sent.Column), w.column(w.m.Sent.Column)
	switch {
	case w.m.Sent.As == adopted.SentTime:
		return name + " IS NULL"
	case c.kind == kindBool && c.Nullable:
		return name + " IS NOT TRUE"
	case c.kind == kindBool:
		return "NOT " + name
	case c.Nullable:
		return "(" + name + " IS NULL OR " + name + " = 0)"
	}
	return name + " = 0"
}

func (w *weak) rights() {
	needs := []string{"SELECT", "UPDATE"}
	switch w.m.Sent.As {
	case adopted.SentDelete:
		needs[1] = "DELETE"
	case adopted.SentCursor:
		needs = needs[:1]
	}
	if lacks := slices.DeleteFunc(slices.Clone(needs), func(r string) bool { return slices.Contains(w.Rights, r) }); len(lacks) > 0 {
		w.add(fmt.Sprintf("GRANT %s ON %s TO %s", strings.Join(needs, ", "), w.table(), w.role()),
			"role %s lacks %s: a relay needs it", w.role(), strings.Join(lacks, " and "))
	}
}

// precision: types that keep less than was written.
func (w *weak) precision() {
	if w.Dialect == outbox.MySQL {
		w.mysqlPrecision()
		return
	}
	for _, name := range []string{w.m.CreatedAt, w.m.AvailableAt, w.m.RetryAt, w.m.Sent.Column} {
		c := w.column(name)
		if c == nil || c.kind != kindTime || w.Dialect == outbox.SQLite {
			continue
		}
		switch {
		case c.Type == "date" || strings.Contains(c.Type, "(0)"):
			w.add(fmt.Sprintf("ALTER TABLE %s ALTER COLUMN %s TYPE timestamptz", w.table(), w.sql().quoted(name)), "%s is of type %s: it does not tell the events of a second apart", name, c.Type)
		case strings.HasSuffix(c.Type, "without time zone") && w.m.TimeZone == "":
			effect := "ages are wrong by the difference if it is not"
			if name == w.m.AvailableAt || name == w.m.RetryAt {
				effect = "events are late by the offset of a zone east of UTC, or early by that of a zone west of it"
			}
			w.add("set time_zone if it is not written in UTC, or make it a timestamptz", "%s has no time zone: the relay takes it as UTC, and %s", name, effect)
		}
	}
	if c := w.column(w.m.Payload); c != nil && c.Type == "jsonb" {
		w.add("text or bytea, if consumers check signatures or hashes", "%s is jsonb, which sorts keys, drops repeated ones and respells numbers: consumers get that, and not the bytes that were written", c.Name)
	}
	if w.integerID() && (w.id.Type == "integer" || w.id.Type == "smallint") {
		w.add(fmt.Sprintf("ALTER TABLE %s ALTER COLUMN %s TYPE bigint (it rewrites the table)", w.table(), w.sql().quoted(w.id.Name)), "%s is of type %s: it runs out", w.id.Name, w.id.Type)
	}
}
