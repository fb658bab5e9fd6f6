package adopted

import (
	"slices"
	"strings"

	"github.com/postrider/postrider/outbox"
)

// shape is the mapping as SQL, made once their table is known. In every statement
// their table is t, and our table of held rows h.
//
// The team's own condition names columns without t., and h has some of the same
// names. So the two are never side by side where it stands: rows() is their table
// with the condition inside.
type shape struct {
	s         *Store
	t         *table
	name      string // the table's, quoted
	hold      string // our table's
	id        column
	uuids     bool // ids are uuids
	composite bool // ids repeat; with the time of creation they are unique
	byTime    bool // the order
}

func (sh *shape) column(name string) column { return sh.t.columns[name] }

func (sh *shape) ref(name string) string { return "t." + sh.s.d.quote(name) }

// text is the value of a column as a text, "" where it is NULL or there is none.
func (sh *shape) text(name string) string {
	if name == "" {
		return "''"
	}
	return "coalesce(" + sh.s.d.text(sh.ref(name), sh.column(name).kind) + ", '')"
}

// micros is the time in a column, "" where it is NULL or there is none.
func (sh *shape) micros(name string) string {
	if name == "" {
		return "''"
	}
	return "coalesce(" + sh.s.d.micros(sh.ref(name), sh.column(name).kind) + ", '')"
}

// value is a topic, a key or a type.
func (sh *shape) value(text string) string {
	v, _ := parseValue(text) // Validate has seen it
	if len(v) == 0 {
		return "''"
	}
	parts := make([]string, len(v))
	for i, p := range v {
		parts[i] = sh.s.d.literal(p.text)
		if p.column != "" {
			parts[i] = sh.text(p.column)
		}
	}
	if len(parts) == 1 {
		return parts[0]
	}
	return sh.s.d.join(parts)
}

func (sh *shape) topic() string { return sh.value(sh.s.cfg.Mapping.Topic) }
func (sh *shape) key() string   { return sh.value(sh.s.cfg.Mapping.Key) }

// payload is the expression that is sent, and a cheap guess of its size, which is
// NULL where the payload is.
func (sh *shape) payload() (expr, size string) {
	m, d := sh.s.cfg.Mapping, sh.s.d
	if m.PayloadOf != nil {
		sizes := make([]string, len(m.PayloadOf))
		for i, name := range m.PayloadOf {
			sizes[i] = "coalesce(" + d.size(sh.ref(name), sh.column(name).kind) + ", 0)"
		}
		return d.object(sh.columns(m.PayloadOf)), strings.Join(sizes, " + ")
	}
	if v, _ := parseValue(m.Payload); len(v) == 1 && v[0].column != "" {
		name, kind := sh.ref(v[0].column), sh.column(v[0].column).kind
		return d.bytes(name, kind), d.size(name, kind)
	}
	return sh.value(m.Payload), "0"
}

func (sh *shape) columns(names []string) []column {
	out := make([]column, len(names))
	for i, name := range names {
		out[i] = sh.column(name)
	}
	return out
}

func (sh *shape) headers() string {
	if m := sh.s.cfg.Mapping; m.HeadersOf != nil {
		return sh.s.d.object(sh.columns(m.HeadersOf))
	}
	return sh.text(sh.s.cfg.Mapping.Headers)
}

// unsent is a condition that a partial index of the table is likely to have.
func (sh *shape) unsent() string {
	sent := sh.s.cfg.Mapping.Sent
	if sent.As == SentDelete {
		return "1 = 1"
	}
	c, name := sh.column(sent.Column), sh.ref(sent.Column)
	switch {
	case sent.As == SentTime:
		return name + " IS NULL"
	case c.kind == kindBool && c.nullable:
		return name + " IS NOT TRUE"
	case c.kind == kindBool:
		return "NOT " + name
	case c.nullable:
		return "(" + name + " IS NULL OR " + name + " = 0)"
	}
	return name + " = 0"
}

// eligible are the rows that are events: unsent, of the filter, and such that an
// event can be made of them.
func (sh *shape) eligible() string {
	valid := sh.valid()
	if len(valid) == 0 {
		return sh.filtered()
	}
	return sh.filtered() + " AND " + mostly(strings.Join(valid, " AND "))
}

func (sh *shape) filtered() string { return sh.unsent() + sh.andWhere() }

func (sh *shape) andWhere() string {
	if sh.s.cfg.Where == "" {
		return ""
	}
	return " AND (" + sh.s.cfg.Where + "\n)" // the line ends a comment
}

func (sh *shape) and(conditions []string) string {
	if len(conditions) == 0 {
		return ""
	}
	return " AND " + strings.Join(conditions, " AND ")
}

// valid are the conditions without which a row is no event: it has an id, a topic,
// and a key that fits into our tables. Rows that do not meet them are left out and
// counted when the store is opened.
func (sh *shape) valid() (conditions []string) {
	if sh.id.nullable {
		conditions = append(conditions, sh.ref(sh.id.name)+" IS NOT NULL")
	}
	if sh.uuids && sh.id.kind != kindUUID {
		conditions = append(conditions, sh.s.d.uuid(sh.text(sh.id.name)))
	}
	if sh.composite { // a time of the years 1 to 9999: no other can name its row
		c := sh.column(sh.s.cfg.Mapping.CreatedAt)
		conditions = append(conditions, "coalesce(CAST("+sh.s.d.micros(sh.ref(c.name), c.kind)+
			" AS DECIMAL(20)) BETWEEN -62135596800000000 AND 253402300799999999, false)")
	}
	if topic := sh.topic(); !isConstant(sh.s.cfg.Mapping.Topic) {
		conditions = append(conditions, sh.s.d.length(topic)+" BETWEEN 1 AND 255")
	}
	if key := sh.key(); !isConstant(sh.s.cfg.Mapping.Key) && !sh.short(sh.s.cfg.Mapping.Key) {
		conditions = append(conditions, sh.s.d.length(key)+" <= 1024")
	}
	return conditions
}

// short says that a value is one column of a type whose texts are short.
func (sh *shape) short(text string) bool {
	v, _ := parseValue(text)
	return len(v) == 1 && v[0].column != "" && slices.Contains([]kind{kindInt, kindUUID, kindBool, kindTime}, sh.column(v[0].column).kind) &&
		sh.s.cfg.Dialect != outbox.SQLite
}

func isConstant(text string) bool {
	v, _ := parseValue(text)
	return !slices.ContainsFunc(v, func(p piece) bool { return p.column != "" })
}

// guard tells a row from another one that got its id later.
func (sh *shape) guard() string {
	switch m := sh.s.cfg.Mapping; {
	case m.EventID != "":
		return sh.text(m.EventID)
	case !sh.uuids && m.CreatedAt != "":
		return sh.micros(m.CreatedAt)
	}
	return "''"
}

// held is the look-up of a row among the held ones, by its primary key.
func (sh *shape) held(what string) string {
	return "(SELECT " + what + " FROM " + sh.hold + " h WHERE h.source = " + sh.s.d.literal(sh.s.source) +
		" AND h.id = " + sh.s.d.text(sh.ref(sh.id.name), sh.id.kind) + " AND h.guard = " + sh.guard() + ")"
}

// alive is whether the row that a held row h names exists unsent: else h counts for
// nothing.
func (sh *shape) alive() string {
	return "EXISTS (SELECT 1" + sh.fromNamed() + ")"
}

// joinAlive joins the held rows h with the unsent rows t that they name.
func (sh *shape) joinAlive() string {
	if sh.s.cfg.Dialect == outbox.Postgres {
		return " CROSS JOIN LATERAL (SELECT *" + sh.fromNamed() + ") t"
	}
	return " JOIN (SELECT * FROM " + sh.name + " t WHERE " + sh.filtered() + ") t ON " + sh.match()
}

// fromNamed ends a query for the unsent row that h names.
//
// By the statistics of a healthy table nothing is unsent, so PostgreSQL would read the whole
// partial index of unsent rows for each held one. Where a unique index begins with the id,
// coalesce hides the partial one, and OFFSET keeps the look-up from becoming a join.
func (sh *shape) fromNamed() string {
	from := " FROM " + sh.name + " t WHERE " + sh.match()
	byID := slices.ContainsFunc(sh.t.unique, func(index []string) bool { return slices.Index(index, sh.id.name) == 0 })
	if byID && sh.s.cfg.Dialect == outbox.Postgres {
		return from + " AND coalesce(" + sh.filtered() + ", false) OFFSET 0"
	}
	return from + " AND " + sh.filtered()
}

// match is whether t is the row that h names.
func (sh *shape) match() string {
	return sh.s.d.same(sh.ref(sh.id.name), sh.id, "h.id") + " AND h.guard = " + sh.guard()
}

// holding is whether h closes its key.
func (sh *shape) holding() string {
	return "h.source = " + sh.s.d.literal(sh.s.source) + " AND h.held IS NOT NULL AND h.held <> 'sent'"
}

func (sh *shape) order() string {
	order := sh.ref(sh.id.name)
	if sh.byTime {
		order = sh.ref(sh.s.cfg.Mapping.CreatedAt) + ", " + order
	}
	return order
}
