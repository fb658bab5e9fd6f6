package adopted

import (
	"context"
	"database/sql"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Operate returns the table as operators' commands act on it, until the store is closed.
// The store must be open. competing says that its relays make competing claims.
//
// It serves Postrider's own command line and page; what it returns is not stable.
func (s *Store) Operate(competing bool) (operate.Outbox, error) {
	sh, err := s.open()
	if err != nil {
		return operate.Outbox{}, err
	}
	o := operate.Outbox{DB: s.cfg.DB, Dialect: s.cfg.Dialect, Names: s.cfg.Names, Competing: competing}
	o.Table = &operated{shape: sh, ours: o}
	return o, nil
}

// Table returns the name of the table, without its schema.
func (s *Store) Table() string { return s.cfg.Table }

// operated is their table as an operate.Table. Its history is the rows that are marked as
// sent, without those that have a dead letter.
type operated struct {
	*shape
	ours operate.Outbox
}

// Page reads along the unique index of the ids.
func (o *operated) Page(ctx context.Context, s operate.Search) ([]operate.Event, error) {
	if err := o.checkSearch(s); err != nil {
		return nil, err
	}
	if s.State == operate.Dead {
		events, err := o.ours.Own().Page(ctx, s)
		for i := range events {
			o.translate(&events[i])
		}
		return events, err
	}
	events, err := o.search(ctx, o.s.cfg.DB, s)
	return events, o.s.wrap("read", err)
}

// search reads rows of their table; all that are selected if there is no limit. An index
// finds a uuid that is kept as text by its usual spellings only (id.go). Where that leaves
// a named event unfound, the rows are read through.
func (o *operated) search(ctx context.Context, q querier, s operate.Search) ([]operate.Event, error) {
	read := func(texts []string) ([]operate.Event, error) {
		st := o.selectEvents(s.State)
		o.narrow(st, s)
		if s.Named() {
			o.addNamed(st, s.Rows, s.EventIDs, texts)
		}
		st.add(" ORDER BY ", o.sortable())
		if o.composite {
			st.add(", ", o.ref(o.s.cfg.Mapping.CreatedAt))
		}
		if s.Limit > 0 {
			st.add(" LIMIT ", strconv.Itoa(s.Limit))
		}
		return o.events(ctx, q, st, s.State, s.Now)
	}
	events, err := read(nil)
	if texts := o.uuidTexts(); err == nil && texts != nil && len(s.EventIDs) > 0 && len(events) < len(s.EventIDs)+len(s.Rows) {
		return read(texts)
	}
	return events, err
}

// uuidTexts are the columns that may hold an event's uuid as a text.
func (o *operated) uuidTexts() (columns []string) {
	if o.uuids && o.idsAreTexts() {
		columns = append(columns, o.id.name)
	}
	if name := o.s.cfg.Mapping.EventID; name != "" && (o.column(name).kind == kindText || o.s.cfg.Dialect == outbox.SQLite) {
		columns = append(columns, name)
	}
	return columns
}

func (o *operated) checkSearch(s operate.Search) error {
	if s.State == operate.Delivered {
		if err := o.keepsSent(); err != nil {
			return err
		}
	}
	if s.After != nil && o.uuids && s.State != operate.Dead {
		if _, ok := parseUUID(s.After.Spelled); !ok { // it will stand in a statement
			return operate.Refuse("pass what the page before printed", "not a cursor of table %s", o.s.source)
		}
	}
	switch {
	case o.uuids && (s.FromRow != 0 || s.ToRow != 0 || len(s.Rows) > 0):
		return operate.Refuse("select by uuid, or by --since and --until", "the rows of table %s have no numbers", o.s.source)
	case s.State != operate.Dead && o.timeColumn(s.State) == "" && (!s.Since.IsZero() || !s.Until.IsZero()):
		return operate.Refuse("map created_at, or select by --from-row and --to-row", "table %s has no time to select by", o.s.source)
	}
	return nil
}

// timeColumn is the one for operate.Event.At, or "".
func (o *operated) timeColumn(state operate.State) string {
	if sent := o.s.cfg.Mapping.Sent; state == operate.Delivered && sent.As == SentTime {
		return sent.Column
	}
	return o.s.cfg.Mapping.CreatedAt
}

// translate says of a dead letter what their table said of its row.
func (o *operated) translate(e *operate.Event) {
	f := found{raw: e.Row}
	f.ID = e.Ref.ID
	if o.uuids { // its id is 0
		e.Row = e.Identity
	} else if o.identify(&f, ""); f.EventID == e.Ref.EventID {
		e.Identity = f.Identity
	}
	if o.byTime {
		e.Place = e.Ref.Created
	}
}

// selectEvents begins a query for the sent rows, or for the unsent ones; conditions follow.
func (o *operated) selectEvents(state operate.State) *stmt {
	m, st := o.s.cfg.Mapping, &stmt{d: o.s.d}
	_, size := o.payload()
	st.add("SELECT ", strings.Join([]string{
		o.text(o.id.name), o.text(m.EventID), o.micros(m.CreatedAt), o.micros(m.AvailableAt), o.micros(o.timeColumn(state)),
		o.topic(), o.key(), o.value(m.Type), "coalesce(" + size + ", 0), ",
	}, ", "))
	if state != operate.Delivered {
		return st.add(o.held("h.held"), ", ", o.held("h.retry_at"), ", ", o.held(o.noteOf()), " FROM ", o.name, " t WHERE ", o.eligible())
	}
	return st.add("NULL, NULL, NULL FROM ", o.name, " t WHERE NOT (", o.unsent(), ")", o.and(o.valid()), o.andWhere())
}

func (o *operated) events(ctx context.Context, q querier, st *stmt, state operate.State, now time.Time) ([]operate.Event, error) {
	events, err := query(ctx, q, st.String(), st.args, func(scan func(...any) error) (e operate.Event, err error) {
		var f found
		var event, available, at string
		var held, note sql.NullString
		var retryAt sql.NullInt64
		err = scan(&f.raw, &event, &f.created, &available, &at, &e.Topic, &e.Key, &e.Type, &e.Bytes, &held, &retryAt, &note)
		f.ID, _ = o.parseID(f.raw)
		f.Created = o.parseCreated(f.created)
		f.readNote(note.String)
		if o.identify(&f, event); f.Identity == "" {
			f.Identity = f.EventID.String()
		}
		e.Row, e.Identity, e.Created, e.At, e.Place = f.raw, f.Identity, f.Created, parseTime(at), o.place(&f)
		e.Held, e.Attempts, e.Generation, e.Cause = relay.Held(held.String), f.Attempts, f.Generation, f.LastError
		switch due := parseTime(available); {
		case state == operate.Delivered:
			e.State = state
		case held.Valid:
			if e.State = operate.Held; retryAt.Valid {
				e.Due = time.UnixMicro(retryAt.Int64).UTC()
			}
		case due.After(now):
			e.State, e.Due = operate.Scheduled, due
		default:
			e.State = operate.Pending
		}
		e.Ref = operate.Ref{
			State: e.State, ID: f.ID, Spelled: f.raw, EventID: f.EventID, Generation: f.Generation,
			At: e.At.UnixMicro(), Created: f.Created.UnixMicro(), Bytes: e.Bytes,
		}
		return e, err
	})
	if err != nil || state != operate.Delivered || len(events) == 0 {
		return events, err
	}
	return events, o.findDead(ctx, q, events)
}

// findDead tells which sent rows were never delivered, by the dead letters' primary key.
func (o *operated) findDead(ctx context.Context, q querier, events []operate.Event) error {
	column, values := "id", make([]string, len(events))
	for i, e := range events {
		if values[i] = strconv.FormatInt(e.Ref.ID.Int(), 10); o.uuids {
			column, values[i] = "id = 0 AND event_id", "'"+e.Ref.EventID.String()+"'"
		}
	}
	text := o.s.cfg.Names.Expand(o.s.cfg.Dialect, "SELECT event_id FROM {{dead}} WHERE "+column+" IN ("+strings.Join(values, ", ")+")")
	dead, err := query(ctx, q, text, nil, func(scan func(...any) error) (id string, err error) {
		err = scan(&id)
		return id, err
	})
	slices.Sort(dead)
	for i := range events {
		if _, ok := slices.BinarySearch(dead, events[i].Ref.EventID.String()); ok {
			events[i].State = operate.Dead
		}
	}
	return err
}

func (o *operated) Content(ctx context.Context, ref operate.Ref) (operate.Content, error) {
	if ref.State == operate.Dead {
		return o.ours.Own().Content(ctx, ref)
	}
	payload, _ := o.payload()
	st := (&stmt{d: o.s.d}).add("SELECT ", o.headers(), ", ", payload, " FROM ", o.name, " t WHERE ")
	o.among(st, relayRefs([]operate.Ref{ref}))
	c := operate.Content{ContentType: "application/json"}
	var headers string
	err := o.s.cfg.DB.QueryRowContext(ctx, st.String(), st.args...).Scan(&headers, &c.Payload)
	if parsed := parseHeaders(headers); err == nil && parsed != nil {
		c.Headers, err = json.Marshal(parsed)
	}
	return c, o.s.wrap("read", err)
}

// narrow adds what the database can check of a search.
func (o *operated) narrow(st *stmt, s operate.Search) {
	d, m := o.s.d, o.s.cfg.Mapping
	for _, c := range [][2]string{{o.topic(), s.ExactTopic()}, {o.key(), s.Key}, {o.value(m.Type), s.Type}} {
		if c[1] != "" {
			st.add(" AND ", c[0], " = ", d.literal(c[1]))
		}
	}
	if s.State == operate.Held {
		st.add(" AND ", o.held("h.held"), " IS NOT NULL")
	}
	for _, bound := range []struct {
		is   string
		row  int64
		time time.Time
	}{{" >= ", s.FromRow, s.Since}, {" <= ", s.ToRow, s.Until}} {
		if bound.row != 0 {
			st.add(" AND ", o.ref(o.id.name), bound.is, strconv.FormatInt(bound.row, 10))
		}
		if c := o.column(o.timeColumn(s.State)); isTime(c.kind) && !bound.time.IsZero() {
			st.add(" AND ", o.ref(c.name), bound.is, d.time(c.kind, st.arg(bound.time.UnixMicro())))
		}
	}
	switch c := o.column(m.CreatedAt); {
	case s.After == nil:
	case o.composite:
		st.add(" AND (", o.sortable(), ", ", o.ref(c.name), ") > (", o.sortKey(s.After), ", ", d.time(c.kind, st.arg(s.After.Created)), ")")
	default:
		st.add(" AND ", o.sortable(), " > ", o.sortKey(s.After))
	}
}

// addNamed is for rows by their numbers and events by their uuids, in any spelling in the
// columns texts.
func (o *operated) addNamed(st *stmt, rows []int64, events []outbox.ID, texts []string) {
	var ids []relay.RowID
	for _, row := range rows {
		ids = append(ids, relay.IntID(row))
	}
	var spelled []string
	for _, event := range events {
		text := event.String()
		if id, ok := o.parseID(text); ok {
			ids = append(ids, id)
		}
		for _, form := range []string{text, strings.ReplaceAll(text, "-", "")} {
			spelled = append(spelled, o.s.d.literal(form), o.s.d.literal(strings.ToUpper(form)))
		}
	}
	st.add(" AND (1 = 0")
	if len(ids) > 0 {
		st.add(" OR ", o.s.d.in(o.ref(o.id.name), o.id, st.arg(o.list(len(ids), func(i int) relay.RowID { return ids[i] }))))
	}
	if column := o.s.cfg.Mapping.EventID; column != "" && len(spelled) > 0 {
		st.add(" OR ", o.text(column), " IN (", strings.Join(spelled, ", "), ")")
	}
	for _, column := range texts {
		st.add(" OR lower(replace(", o.ref(column), ", '-', '')) IN (", strings.Join(spelled, ", "), ")")
	}
	st.add(")")
}

// sortable is what pages are ordered by, and sortKey its value in a row. A column of
// SQLite's may hold a uuid as bytes in one row and as a text in the next.
func (o *operated) sortable() string {
	if o.id.kind == kindBytes && o.s.cfg.Dialect == outbox.SQLite {
		return o.text(o.id.name)
	}
	return o.ref(o.id.name)
}

func (o *operated) sortKey(r *operate.Ref) string {
	switch dialect := o.s.cfg.Dialect; {
	case !o.uuids:
		return strconv.FormatInt(r.ID.Int(), 10)
	case o.id.kind == kindBytes && dialect == outbox.Postgres:
		return "decode('" + r.Spelled + "', 'hex')"
	case o.id.kind == kindBytes && dialect == outbox.MySQL:
		return "x'" + r.Spelled + "'"
	}
	return "'" + r.Spelled + "'"
}
