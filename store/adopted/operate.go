package adopted

import (
	"context"
	"database/sql"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/internal/operate"
	"github.com/postrider/postrider/internal/operate/sqlops"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/ledger"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/adopted/internal/query"
)

// Operate returns the table as operators' commands act on it, until the store is closed.
// The store must be open. competing says that its relays make competing claims.
//
// It serves Postrider's own command line and page; what it returns is not stable.
func (s *Store) Operate(competing bool) (operate.Outbox, error) {
	return s.OperateOver(s.pool.DB, competing)
}

// OperateOver is [Store.Operate] over other connections to the same database, so that
// nobody who searches takes those that a relay fetches and settles with.
func (s *Store) OperateOver(db *sql.DB, competing bool) (operate.Outbox, error) {
	sess, err := s.open()
	if err != nil {
		return operate.Outbox{}, err
	}
	return operate.New(s.backend(sess, db), competing), nil
}

func (s *Store) backend(sess *session, db *sql.DB) sqlops.Backend {
	b := sqlops.New(db, s.cfg.Dialect, s.cfg.Names)
	table := operated{session: sess, ours: b.Database}
	b.Table, b.Leased = &table, sess.cursor != nil
	if s.replays != nil {
		b.Table = &deleting{table}
	}
	return b
}

// Table returns the name of the table, without its schema.
func (s *Store) Table() string { return s.cfg.Table }

// operated is their table as a sqlops.Table. Its history is the rows that are marked as
// sent, without those that have a dead letter.
type operated struct {
	*session
	ours sqlops.Database
}

// Page reads along the unique index of the ids.
func (o *operated) Page(ctx context.Context, s operate.Search) ([]operate.Event, error) {
	if err := o.checkSearch(s); err != nil {
		return nil, err
	}
	if s.State == operate.Dead {
		return o.copies(ctx, s)
	}
	events, err := o.search(ctx, o.ours.DB, s)
	return events, o.pool.Wrap("read", err)
}

// TextIDs reports whether operators may name events by any text.
func (o *operated) TextIDs() bool {
	return o.table.ID.Hashable() || o.table.Mapping.IDAs == mapping.IDText
}

// HasDeliveryTime reports whether a sent row says when it was sent.
func (o *operated) HasDeliveryTime() bool {
	return o.table.Mapping.Sent.As.Timed() || o.table.Mapping.SentAt != ""
}

// copies reads a page of Postrider's own tables.
func (o *operated) copies(ctx context.Context, s operate.Search) ([]operate.Event, error) {
	events, err := o.ours.Copies().Page(ctx, s)
	for i := range events {
		o.translate(&events[i])
	}
	return events, err
}

// search reads rows of their table; all that are selected if there is no limit. An index
// finds a uuid that is kept as text by its usual spellings only. Where that leaves
// a named event unfound, the rows are read through.
func (o *operated) search(ctx context.Context, q sqldialect.Querier, s operate.Search) ([]operate.Event, error) {
	recent := "1 = 1"
	if o.cursor != nil && s.State != operate.Delivered && s.State != operate.Dead {
		var err error
		if recent, err = o.cursor.NotBefore(ctx, q); err != nil {
			return nil, err
		}
	}
	read := func(texts []string) ([]operate.Event, error) {
		order := o.sortColumns()
		if o.table.ID.Created != nil {
			order = append(order, o.table.Ref(o.table.Mapping.CreatedAt))
		}
		scan := o.table.Sorted
		if s.Named() {
			scan = o.table.SortedFew
		}
		way := scan(o.inState(s.State)+" AND "+recent, order...)
		st := o.selectEvents(s.State, way.From)
		o.narrow(st, s)
		if s.Named() {
			o.addNamed(st, s.Filter, texts)
		}
		st.Add(sqlops.OrderBy(s, way.Terms...))
		if s.Limit > 0 {
			st.Add(" LIMIT ", strconv.Itoa(s.Limit))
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
	if o.table.ID.Texts() && (o.table.ID.DynamicTypes || o.table.ID.Key[0].Character) {
		columns = append(columns, o.table.ID.Key[0].Name)
	}
	if name := o.table.Mapping.EventID; name != "" && (o.table.Column(name).Kind == dialect.KindText || o.table.Dialect.DynamicTypes) {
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
	if s.After != nil && !o.table.ID.Integers() && s.State != operate.Dead {
		if _, ok := o.table.ID.Parse(s.After.Spelled); !ok || s.After.Spelled == "" { // it will stand in a statement
			return operate.Refuse("pass what the page before printed", "not a cursor of table %s", o.table.Source)
		}
	}
	switch {
	case !o.table.ID.Integers() && (s.FromRow != 0 || s.ToRow != 0 || len(s.Rows) > 0):
		return operate.Refuse("select by id, or by --since and --until", "the rows of table %s have no numbers", o.table.Source)
	case s.State != operate.Dead && o.timeColumn(s.State) == "" && (!s.Since.IsZero() || !s.Until.IsZero()):
		return operate.Refuse("map created_at, or select by --from-row and --to-row", "table %s has no time to select by", o.table.Source)
	}
	return nil
}

// timeColumn is the one for operate.Event.At, or "".
func (o *operated) timeColumn(state operate.State) string {
	if state == operate.Delivered {
		return o.table.AgeColumn().Name
	}
	return o.table.Mapping.CreatedAt
}

// translate says of a copy what their table said of its row. A copy that does not carry
// the id of its row has it as its number or as its uuid.
func (o *operated) translate(e *operate.Event) {
	if id := query.RowIDOf(e.Ref.EventID); e.Ref.Spelled == "" && !o.table.ID.Integers() {
		e.Row = e.Identity
	} else if e.Ref.Spelled == "" && (id.Hi == 0 || id.Hi < ledger.MaxEpoch && id.Int() == e.Ref.ID.Int()) {
		e.Row = strconv.FormatInt(id.Int(), 10)
		e.Identity = ledger.IdentityIn(o.table.IdentityPrefix, int64(id.Hi), e.Row)
	}
	switch {
	case o.table.ByTime:
		e.Place = e.Ref.Created
	case o.table.ID.Integers() && o.table.OrderColumn() == "":
		e.Place, _ = strconv.ParseInt(e.Row, 10, 64)
	case e.State == operate.Dead:
		e.Place = e.Ref.At
	}
}

// selectEvents begins a query for the events among some rows of a state; conditions follow.
func (o *operated) selectEvents(state operate.State, from string) *dialect.Stmt {
	m, st := o.table.Mapping, o.table.Dialect.NewStmt()
	size := o.reader.Payload.Estimate
	st.Add("SELECT ", strings.Join([]string{
		o.table.ID.Raw(), o.table.Text(m.OrderBy), o.table.Text(m.EventID), o.table.TimeText(m.CreatedAt), o.table.TimeText(m.AvailableAt), o.table.TimeText(o.timeColumn(state)),
		o.table.Topic(), o.table.Key(), o.table.Value(m.Type), "coalesce(" + size + ", 0), ",
	}, ", "))
	if !ended(state) {
		return st.Add(o.holds.Lookup("h.held"), ", ", o.holds.Lookup("h.retry_at"), ", ", o.holds.Lookup(o.holds.Note()), from, o.table.AndValid())
	}
	return st.Add("NULL, NULL, NULL", from, o.table.AndValid())
}

// inState returns the condition that a row is sent, or that it is unsent. For operate.Dead, it holds
// for the sent rows and those that are marked as dead letters.
func (o *operated) inState(state operate.State) string {
	switch {
	case !ended(state):
		return o.backlog.Filtered()
	case o.cursor != nil:
		return "NOT " + o.backlog.Unsent() + o.table.AndWhere()
	case state == operate.Dead:
		return o.table.State.Ended() + o.table.AndWhere()
	}
	return o.table.State.Delivered() + o.table.AndWhere()
}

func ended(state operate.State) bool { return state == operate.Delivered || state == operate.Dead }

func (o *operated) events(ctx context.Context, q sqldialect.Querier, st *dialect.Stmt, state operate.State, now time.Time) ([]operate.Event, error) {
	var rows []*query.Row
	events, err := sqldialect.Collect(ctx, q, st.String(), st.Args, func(scan func(...any) error) (e operate.Event, err error) {
		var f query.Row
		rows = append(rows, &f)
		var event, available, at string
		var held, note sql.NullString
		var retryAt sql.NullInt64
		err = scan(&f.RawID, &f.Ordinal, &event, &f.CreatedText, &available, &at, &e.Topic, &e.Key, &e.Type, &e.Bytes, &held, &retryAt, &note)
		f.ID, _ = o.table.ID.Parse(f.RawID)
		f.Created = o.table.ParseCreated(f.CreatedText)
		o.table.Locate(&f)
		f.ReadNote(note.String)
		if o.table.Identify(&f, event); f.Identity == "" {
			f.Identity = f.EventID.String()
		}
		e.Row, e.Identity, e.Created, e.At, e.Place = f.RawID, f.Identity, f.Created, o.table.Zone.Read(o.table.Column(o.timeColumn(state)), at), f.Place
		e.Held, e.Attempts, e.Generation, e.Cause, e.Failures = storeapi.Held(held.String), f.Attempts, f.Generation, f.LastError, f.Failures
		switch due := o.table.Zone.Read(o.table.Column(o.table.Mapping.AvailableAt), available); {
		case ended(state):
			e.State = operate.Delivered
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
			State: e.State, ID: f.ID, Spelled: f.RawID, EventID: f.EventID, Generation: f.Generation,
			At: e.At.UnixMicro(), Created: f.Created.UnixMicro(), Bytes: e.Bytes,
		}
		return e, err
	})
	switch {
	case err != nil:
		return nil, err
	case ended(state):
		err = o.namer.Name(ctx, q, rows, (*ledger.Ledger).Recall)
	default:
		err = o.namer.Name(ctx, q, rows, (*ledger.Ledger).Predict)
	}
	for i := range events {
		events[i].Identity = rows[i].Identity
	}
	if err != nil || !ended(state) || len(events) == 0 {
		return events, err
	}
	return events, o.findDead(ctx, q, events)
}

// letterID returns the event id that a row's dead letter has.
func (o *operated) letterID(e operate.Event) outbox.ID {
	return ledger.CopyID(o.table.IdentityPrefix, e.Identity, e.Ref.EventID)
}

// findDead tells which sent rows were never delivered, by the dead letters' primary key.
func (o *operated) findDead(ctx context.Context, q sqldialect.Querier, events []operate.Event) error {
	column, values := "id", make([]string, len(events))
	for i, e := range events {
		if values[i] = strconv.FormatInt(e.Ref.ID.Int(), 10); !o.table.ID.Integers() {
			column, values[i] = "id = 0 AND event_id", "'"+o.letterID(e).String()+"'"
		}
	}
	text := o.table.Expand("SELECT event_id FROM {{dead}} WHERE " + column + " IN (" + strings.Join(values, ", ") + ")")
	dead, err := sqldialect.Collect(ctx, q, text, nil, sqldialect.Value[string])
	slices.Sort(dead)
	for i := range events {
		if _, ok := slices.BinarySearch(dead, o.letterID(events[i]).String()); ok {
			events[i].State = operate.Dead
		}
	}
	return err
}
