package adopt

import (
	"slices"
	"strings"

	"github.com/postrider/postrider/store/adopted"
)

// draft is the mapping and the row condition as far as they are decided.
type draft struct {
	adopted.Mapping
	given, inferred []string // the user's conditions, and those from the evidence
}

// restrict adds a condition that rows to send must meet.
func (d *draft) restrict(condition string) { d.inferred = append(d.inferred, condition) }

func (d *draft) condition() string {
	conditions := slices.Concat(d.given, d.inferred)
	for i, c := range conditions {
		if len(conditions) > 1 && mentions(c, "or") {
			conditions[i] = "(" + c + ")"
		}
	}
	return strings.Join(conditions, " AND ")
}

// unsentCondition is SQL for the rows that the mapping so far would send.
func (d *draft) unsentCondition(t *Table) string {
	conditions := slices.Clone(d.inferred)
	if c := t.column(d.Status.Column); c != nil {
		conditions = append(conditions, t.sql().among(c, d.Status.Pending))
	}
	if c := t.column(d.Sent.Column); c != nil {
		conditions = append(conditions, t.unset(c))
	}
	return strings.Join(conditions, " AND ")
}

// wasSent reports whether a sampled row counts as sent under the mapping so far.
func (d *draft) wasSent(r Row) bool {
	return isSetValue(r[d.Sent.Column]) || d.Status.Sent != "" && r[d.Status.Column] == d.Status.Sent
}

// isPending reports whether the relay would send a sampled row, apart from the condition.
func (d *draft) isPending(r Row) bool {
	return !d.wasSent(r) && (d.Status.Column == "" || slices.Contains(d.Status.Pending, r[d.Status.Column]))
}

// setDeadFlag maps a flag as the status that marks dead letters.
func (d *draft) setDeadFlag(sql sqlRenderer, c *Column) {
	d.Status = adopted.Status{Column: c.Name, Pending: sql.falseValues(c), Dead: sql.truth(c, true)}
}

func (d *draft) extraHeader(name, value string) { put(&d.ExtraHeaders, name, value) }

func put(values *map[string]string, name, value string) {
	if *values == nil {
		*values = map[string]string{}
	}
	(*values)[name] = value
}

// columnPool hands out the columns of a table, so that each gets at most one part in the mapping.
type columnPool struct {
	columns []Column
	used    []string
}

func (p *columnPool) isFree(c *Column) bool { return !slices.Contains(p.used, c.Name) }

func (p *columnPool) use(names ...string) { p.used = append(p.used, names...) }

// free returns the columns that have no part yet and pass the test.
func (p *columnPool) free(test func(*Column) bool) (columns []*Column) {
	for i := range p.columns {
		if c := &p.columns[i]; p.isFree(c) && test(c) {
			columns = append(columns, c)
		}
	}
	return columns
}

// takeIf gives the first free column that passes the test a part, and returns its name.
func (p *columnPool) takeIf(test func(*Column) bool) string {
	columns := p.free(test)
	if len(columns) == 0 {
		return ""
	}
	p.use(columns[0].Name)
	return columns[0].Name
}

// take is takeIf for the first of the names that the table has.
func (p *columnPool) take(names words, fits func(*Column) bool) string {
	for _, name := range names {
		if found := p.takeIf(func(c *Column) bool { return plain(c.Name) == name && fits(c) }); found != "" {
			return found
		}
	}
	return ""
}

// named gives a column a part and returns the table's spelling of it, or "" if the table has no
// such free column.
func (p *columnPool) named(name string) string { return p.take(names(name), always) }

// fill sets an empty field to the first result that is not empty.
func fill(field *string, finders ...func() string) {
	for _, find := range finders {
		if *field == "" {
			*field = find()
		}
	}
}

func (p *columnPool) byName(names words, fits func(*Column) bool) func() string {
	return func() string { return p.take(names, fits) }
}

func (p *columnPool) byTest(test func(*Column) bool) func() string {
	return func() string { return p.takeIf(test) }
}
