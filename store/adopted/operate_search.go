package adopted

import (
	"encoding/hex"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/ledger"
	"github.com/postrider/postrider/store/internal/xslices"
)

// narrow adds what the database can check of a search.
func (o *operated) narrow(st *dialect.Stmt, s operate.Search) {
	d, m := o.table.Dialect, o.table.Mapping
	for _, c := range [][2]string{{o.table.Topic(), s.ExactTopic()}, {o.table.Key(), s.Key}, {o.table.Value(m.Type), s.Type}} {
		if c[1] != "" {
			st.Add(" AND ", c[0], " = ", d.Literal(c[1]))
		}
	}
	o.addState(st, s)
	for _, bound := range []struct {
		is   string
		row  int64
		time time.Time
	}{{" >= ", s.FromRow, s.Since}, {" <= ", s.ToRow, s.Until}} {
		if bound.row != 0 {
			st.Add(" AND ", o.table.ID.Order(), bound.is, strconv.FormatInt(bound.row, 10))
		}
		if c := o.table.Column(o.timeColumn(s.State)); dialect.IsTime(c.Kind) && !bound.time.IsZero() {
			st.Add(" AND ", o.table.Ref(c.Name), bound.is, d.TimeValue(c.Kind, st.Arg(o.table.Zone.Micros(c, bound.time))))
		}
	}
	switch c := o.table.ID.Created; {
	case s.After == nil:
	case c != nil:
		st.Add(" AND (", o.sortable(), ", ", o.table.Ref(c.Name), ") ", sqlops.Beyond(s), " (", o.sortKey(s.After),
			", ", d.TimeValue(c.Kind, st.Arg(o.table.Zone.Micros(*c, time.UnixMicro(s.After.Created)))), ")")
	default:
		st.Add(" AND (", o.sortable(), ") ", sqlops.Beyond(s), " (", o.sortKey(s.After), ")")
	}
}

// addState leaves out most of the unsent rows that are in another state.
func (o *operated) addState(st *dialect.Stmt, s operate.Search) {
	available, held := o.table.Mapping.AvailableAt, o.holds.Lookup("h.held")+" IS NOT NULL"
	switch {
	case s.State == operate.Held:
		st.Add(" AND ", held)
	case s.State == operate.Scheduled && available == "":
		st.Add(" AND 1 = 0")
	case s.State == operate.Scheduled:
		st.Add(" AND ", o.table.Ref(available), " IS NOT NULL")
	case s.State == operate.Pending && available != "":
		// The caller may count two more kinds of time as past: a local time in the hour that
		// repeats, and a time too distant to parse.
		o.times.AddPast(st.Add(" AND ("), available, s.Now.Add(time.Hour))
		o.times.AddPast(st.Add(" OR NOT "), available, s.Now.AddDate(100, 0, 0))
		st.Add(" OR ", held, ")")
	}
}

// addNamed is for rows by their ids and events by their uuids, in any spelling in the
// columns texts.
func (o *operated) addNamed(st *dialect.Stmt, f operate.Filter, texts []string) {
	ids := xslices.Map(f.Rows, storeapi.IntID)
	add := func(raw string) {
		if id, ok := o.table.ID.Parse(raw); ok {
			ids = append(ids, id)
		}
	}
	var spelled []string
	for _, event := range f.EventIDs {
		text := event.String()
		add(text)
		for _, form := range []string{text, strings.ReplaceAll(text, "-", "")} {
			spelled = append(spelled, o.table.Dialect.Literal(form), o.table.Dialect.Literal(strings.ToUpper(form)))
		}
	}
	for _, text := range f.Texts {
		_, raw := ledger.SplitIdentity(o.table.IdentityPrefix, text)
		add(raw)
		if digits := hex.EncodeToString([]byte(text)); o.table.ID.Key[0].Kind == dialect.KindBytes { // a text that is kept as bytes
			add(digits)
			add(strings.ToUpper(digits))
		}
		spelled = append(spelled, o.table.Dialect.Literal(text))
	}
	st.Add(" AND (", o.table.ID.In(st, ids))
	if column := o.table.Mapping.EventID; column != "" && len(spelled) > 0 {
		st.Add(" OR ", o.table.Text(column), " IN (", strings.Join(spelled, ", "), ")")
	}
	for _, column := range texts {
		st.Add(" OR lower(replace(", o.table.Ref(column), ", '-', '')) IN (", strings.Join(spelled, ", "), ")")
	}
	st.Add(")")
}

// sortable is what pages are ordered by, which is the table's id, and sortKey its value in a row. A column of
// SQLite's may hold an id as bytes or as a number in one row, and as a text in the next.
func (o *operated) sortable() string { return strings.Join(o.sortColumns(), ", ") }

func (o *operated) sortColumns() []string {
	return xslices.Map(o.table.ID.Key, func(c dialect.Column) string {
		if o.table.ID.DynamicTypes && (c.Kind == dialect.KindBytes || c.Kind == dialect.KindText && !c.Character) {
			return o.table.Text(c.Name)
		}
		return o.table.Ref(c.Name)
	})
}

func (o *operated) sortKey(r *operate.Ref) string {
	if o.table.ID.Integers() {
		return strconv.FormatInt(r.ID.Int(), 10)
	}
	parts, d := o.table.ID.Split(r.Spelled), o.table.Dialect
	for i, c := range o.table.ID.Key {
		switch {
		case c.Kind == dialect.KindInt:
		case dialect.IsTime(c.Kind):
			parts[i] = d.TimeValue(c.Kind, parts[i])
		case c.Kind == dialect.KindBytes && d.HexBytes != "":
			parts[i] = d.HexBytes.Of(parts[i])
		default:
			parts[i] = d.CollatedLiteral(parts[i])
		}
	}
	return strings.Join(parts, ", ")
}
