// Package cursor tracks the progress through a table that is never written.
//
// "The last id that was sent" would lose events: a lower id may commit later. So each sent
// row gets an entry in the table of tracked rows, and two positions keep
// that table and the fetches small:
//
//	          closed                      watermark
//	──────────────┼───────────────────────────┼────────────────────► position
//	 no entry:    │ no entry: unsent, and     │ no entry: unsent, and
//	 sent         │ found by a sweep          │ found by the next fetch
//
// An entry says whether its row was sent, wherever the row is. An unsent row gets one when
// the watermark passes it and when it is replayed. A fetch reads the rows above the
// watermark that have no entry, and then the rows whose entries say unsent.
//
// The watermark passes only positions that no open transaction can still write
// (watermark.go). The positions up to closed were left behind a day ago.
//
// Whoever changes entries first locks the table's row of progress.
package cursor

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/internal/xslices"
)

// Config is what a cursor needs of its store.
type Config struct {
	Table       *query.Table
	Reader      *query.Reader
	Pool        *pool.Pool
	State       *State
	Joined      *atomic.Bool  // the store serves a relay, not a command
	Retention   time.Duration // how long a late row is still found, if longer than lateWindow
	Fingerprint string        // of the mapping
}

// Cursor records which rows of a read-only table were sent.
type Cursor struct {
	Config
	rewinder                    *rewinder
	Position                    Position
	ProgressTable, TrackedTable string // Postrider's tables
	source                      string // as a literal
	// start stands for closed and the watermark until a relay has recorded them.
	start int64
}

// New returns the cursor of a table. It reads nothing.
func New(cfg Config) (*Cursor, error) {
	c := &Cursor{
		Config: cfg, Position: newPosition(cfg.Table), source: cfg.Table.Dialect.Literal(cfg.Table.Source), start: beforeAll,
		ProgressTable: cfg.Table.Expand("{{outbox_progress}}"), TrackedTable: cfg.Table.Expand("{{outbox_tracked}}"),
	}
	if c.Position.None() && cfg.Table.Mapping.Start.After != "" {
		return nil, mapping.Refuse("map created_at or order_by, or start at the beginning or now", "start.after: the table has no integer or time that orders its rows")
	}
	if c.Position.counted() {
		c.rewinder = &rewinder{c}
	}
	return c, nil
}

// ordering returns a digest of the columns that entries and positions are made of.
func (c *Cursor) ordering() string {
	columns := append(xslices.Map(c.Table.ID.Key, func(c dialect.Column) string { return c.Name }), c.Position.Column.Name, c.Table.GuardColumn())
	sum := sha256.Sum256([]byte(strings.Join(columns, "\x00")))
	return fmt.Sprintf("%x", sum[:8])
}

// Open refuses progress that was recorded by other columns. It writes nothing.
func (c *Cursor) Open(ctx context.Context) (err error) {
	recorded, err := pool.First[string](ctx, c.Pool.DB, "SELECT ordering FROM "+c.ProgressTable+" WHERE source = "+c.source)
	switch {
	case c.Table.Dialect.IsDenied(err):
		return errclass.Misconfigured(errclass.Hint(err, `run what "postrider grants" prints for the relay's role`))
	case err != nil:
		return err
	case recorded == nil:
		c.start, err = c.FindStart(ctx, c.Pool.DB)
		return err
	case *recorded != c.ordering():
		return mapping.Refuse(fmt.Sprintf("map id, event_id, created_at, order and order_by as before; to begin anew at start, delete the rows of %s and %s whose source is %s",
			c.ProgressTable, c.TrackedTable, c.Table.Source), "its progress was recorded by other columns")
	}
	return nil
}

// FindStart returns the position of the last row that Mapping.Start leaves unsent.
func (c *Cursor) FindStart(ctx context.Context, q sqldialect.Querier) (int64, error) {
	start, id := c.Table.Mapping.Start, c.Table.ID
	switch start.From {
	case mapping.StartBeginning:
		return beforeAll, nil
	case mapping.StartNow:
		return behindAll, nil
	}
	row, ok := id.Parse(start.After)
	if ok && id.Integers() && c.Table.OrderColumn() == "" {
		return max(row.Int(), beforeAll), nil
	}
	if ok {
		st := c.Table.Dialect.NewStmt()
		st.Add("SELECT ", c.Position.value(), " FROM ", c.Table.Name, " t WHERE ", id.In(st, []storeapi.RowID{row}))
		if at, err := pool.First[int64](ctx, q, st.String(), st.Args...); err != nil {
			return 0, err
		} else if at != nil {
			return *at, nil
		}
	}
	return 0, mapping.Refuse("give the id of the last row that is not to be sent", "start.after: no row has the id %q", start.After)
}

// entry returns the look-up of a row's entry.
func (c *Cursor) entry(what string) string {
	return "(SELECT " + what + " FROM " + c.TrackedTable + " k WHERE k.source = " + c.source + " AND k.id = " + c.Table.ID.Raw() + " AND k.guard = " + c.Table.Guard() + ")"
}

func (c *Cursor) untracked() string { return query.Likely(c.entry("1") + " IS NULL") }

// recorded returns a position of the row of progress.
func (c *Cursor) recorded(name string) string {
	return "coalesce((SELECT p." + name + " FROM " + c.ProgressTable + " p WHERE p.source = " + c.source + "), " + strconv.FormatInt(c.start, 10) + ")"
}

// Unsent implements [query.Tracker]. No index serves this condition.
func (c *Cursor) Unsent() string {
	return query.Likely("coalesce(" + c.entry("k.sent_at IS NULL") + ", " + c.Position.value() + " > " + c.recorded("closed") + ", true)")
}

// Scans implements [query.Tracker]. The first scan reads above the watermark. A row that the
// watermark passes meanwhile has an entry by then, and the second scan finds it.
func (c *Cursor) Scans(ctx context.Context, q sqldialect.Querier) ([]query.Scan, error) {
	watermark, err := pool.First[int64](ctx, q, "SELECT "+c.recorded("watermark"))
	if err != nil {
		return nil, err
	}
	row := c.Table.ID.Is("k.id") + " AND k.guard = " + c.Table.Guard()
	join := " JOIN (SELECT * FROM " + c.Table.Name + " t WHERE 1 = 1" + c.Table.AndWhere() + ") t ON " + row
	if c.Table.Dialect.Lateral { // OFFSET keeps it a look-up for each entry
		join = " CROSS JOIN LATERAL (SELECT * FROM " + c.Table.Name + " t WHERE " + row + c.Table.AndWhere() + " OFFSET 0) t"
	}
	order := "k.place"
	switch {
	case !c.Table.ID.Integers() && !c.Table.ID.Composite(): // the index of unsent entries has this order
		order += ", k.id"
	case c.Table.OrderColumn() != "" || c.Table.ID.Composite():
		order += ", " + c.Table.ID.Order()
	}
	return []query.Scan{
		c.Table.InOrder(c.Position.Above(*watermark) +
			" AND " + query.Likely(c.Position.value()+" > "+strconv.FormatInt(beforeAll, 10)) + " AND " + c.untracked() + c.Table.AndWhere()),
		{From: " FROM " + c.TrackedTable + " k" + join + " WHERE k.source = " + c.source + " AND k.sent_at IS NULL", Order: order},
	}, nil
}

// NotBefore returns a condition that all unsent rows meet and that an index serves.
func (c *Cursor) NotBefore(ctx context.Context, q sqldialect.Querier) (string, error) {
	closed, err := pool.First[int64](ctx, q, "SELECT "+c.recorded("closed"))
	if err != nil {
		return "", err
	}
	lowest, err := pool.First[int64](ctx, q, "SELECT min(place) FROM "+c.TrackedTable+" WHERE source = "+c.source+" AND sent_at IS NULL")
	if lowest != nil {
		*closed = min(*closed, *lowest-1)
	}
	return c.Position.Above(*closed), err
}

// Lock locks the row of progress, and makes it if this is the first time. It does nothing
// on a nil cursor.
func (c *Cursor) Lock(ctx context.Context, tx *sql.Tx) error {
	if c == nil {
		return nil
	}
	_, err := c.load(ctx, tx)
	return err
}

// trackedRow is the values of an entry.
type trackedRow struct {
	raw, guard string
	place      int64
}

// find returns the entries that rows of the table would get.
func (c *Cursor) find(ctx context.Context, q sqldialect.Querier, where string, args ...any) ([]trackedRow, error) {
	text := "SELECT " + c.Table.ID.Raw() + ", " + c.Table.Guard() + ", " + c.Position.value() + " FROM " + c.Table.Name + " t WHERE " +
		strings.Join(append(c.Table.ID.Valid(), c.Position.value()+" IS NOT NULL", where), " AND ")
	return sqldialect.Collect(ctx, q, text, args, func(scan func(...any) error) (t trackedRow, err error) {
		err = scan(&t.raw, &t.guard, &t.place)
		return t, err
	})
}

// Record notes rows as sent at a time, or as unsent if the time is zero.
func (c *Cursor) Record(ctx context.Context, tx *sql.Tx, id query.IDSQL, refs []storeapi.Ref, at time.Time) error {
	st := c.Table.Dialect.NewStmt()
	where := id.Among(st, refs)
	rows, err := c.find(ctx, tx, where, st.Args...)
	if err != nil {
		return err
	}
	return c.write(ctx, tx, rows, at)
}

// entryRows is how many entries one statement writes.
const entryRows = 1000

func (c *Cursor) write(ctx context.Context, tx *sql.Tx, rows []trackedRow, sentAt time.Time) error {
	d, at := c.Table.Dialect, "NULL"
	if !sentAt.IsZero() {
		at = strconv.FormatInt(sentAt.UnixMicro(), 10)
	}
	seen := make(map[[2]string]bool, len(rows)) // a statement may change an entry only once
	rows = slices.DeleteFunc(rows, func(t trackedRow) bool {
		key := [2]string{t.raw, t.guard}
		twice := seen[key]
		seen[key] = true
		return twice
	})
	for some := range slices.Chunk(rows, entryRows) {
		values := xslices.Map(some, func(t trackedRow) string {
			return fmt.Sprintf("(%s, %s, %s, %d, %s)", c.source, d.Literal(t.raw), d.Literal(t.guard), t.place, at)
		})
		text := "INSERT INTO " + c.TrackedTable + " (source, id, guard, place, sent_at) VALUES " + strings.Join(values, ", ") +
			d.Upsert([]string{"source", "id", "guard"}, []string{"place", "sent_at"})
		if _, err := tx.ExecContext(ctx, text); err != nil {
			return err
		}
	}
	return nil
}

// PositionIndexed implements [query.Tracker].
func (c *Cursor) PositionIndexed() bool {
	return slices.Contains(c.Table.Catalog.Predicates[c.Position.Column.Name], "")
}

// Verify reports whether reused positions may have outdated the last read, and corrects the
// cursor if so. It does nothing on a nil cursor.
func (c *Cursor) Verify(ctx context.Context) (outdated bool, err error) {
	if c == nil {
		return false, nil
	}
	return c.rewinder.verify(ctx)
}

// The positions before and behind all rows.
const (
	beforeAll = math.MinInt64 + 1
	behindAll = math.MaxInt64
)

// Position renders a row's place in the order as an integer: the value of an integer
// column, or a time in microseconds. All rows of a table without such a column have the
// position 0.
type Position struct {
	d        dialect.Dialect
	Column   dialect.Column
	zone     dialect.Zone
	timed    bool
	Computed bool // SQLite reads it from a text, so no index serves
}

func newPosition(t *query.Table) Position {
	p := Position{d: t.Dialect, Column: t.Column(t.OrderColumn()), zone: t.Zone, timed: t.ByTime}
	switch c := p.Column; {
	case c.Name == "" && t.ID.Integers():
		p.Column = t.ID.Key[0]
	case c.Name == "", c.Kind == dialect.KindInt, dialect.IsTime(c.Kind), c.Type == dialect.TransactionID:
	case t.Dialect.DynamicTypes:
		p.Computed = true
	default:
		p.Column = dialect.Column{}
	}
	return p
}

// None reports whether no column orders the rows.
func (p Position) None() bool { return p.Column.Name == "" }

// counted reports whether positions come from a counter, which can start again.
func (p Position) counted() bool { return !p.None() && !p.timed && p.Column.Kind == dialect.KindInt }

// key returns what orders positions and what an index has.
func (p Position) key() string {
	name := "t." + p.d.Quote(p.Column.Name)
	switch {
	case p.None():
		return "(0 + 0)" // a bare number in an ORDER BY would name a column
	case p.Computed:
		return dialect.SQLiteMicros(name)
	}
	return name
}

// value returns the position itself.
func (p Position) value() string {
	switch {
	case dialect.IsTime(p.Column.Kind) || p.Column.Type == dialect.TransactionID:
		return p.d.Integer.Of(p.d.TimeText(p.key(), p.Column.Kind))
	case p.Column.Kind == dialect.KindInt: // SQLite keeps fractions there too
		return p.d.Integer.Of(p.key())
	}
	return p.key()
}

// constant returns a position as a value of key.
func (p Position) constant(n int64) string {
	digits := strconv.FormatInt(n, 10)
	switch {
	case dialect.IsTime(p.Column.Kind):
		return p.d.TimeValue(p.Column.Kind, digits)
	case p.Column.Type == dialect.TransactionID:
		return "'" + strconv.FormatInt(max(n, 0), 10) + "'"
	}
	return digits
}

// Above returns the condition that a row's position is greater than n.
func (p Position) Above(n int64) string {
	switch {
	case n == beforeAll:
		return p.key() + " IS NOT NULL"
	case n == behindAll:
		return "1 = 0"
	case p.Column.Kind == dialect.KindDate:
		return p.key() + " > " + p.constant(n)
	}
	return p.key() + " >= " + p.constant(n+1)
}

// within returns the condition that a row's position is greater than low and at most high.
func (p Position) within(low, high int64) string {
	if p.Column.Kind == dialect.KindInt && high < behindAll {
		return p.Above(low) + " AND " + p.key() + " < " + p.constant(high+1)
	}
	return p.Above(low) + " AND " + p.key() + " <= " + p.constant(high)
}

// begun returns the condition that all transactions that can still write a lower position than a
// row's have begun. A time in the future would otherwise let the watermark pass rows that are not
// written yet.
func (p Position) begun(now time.Time) string {
	switch {
	case p.Column.Type == dialect.TransactionID:
		return p.key() + " < pg_snapshot_xmin(pg_current_snapshot())"
	case p.timed && p.Column.Kind == dialect.KindInt:
		return "(" + dialect.IsPastInt(p.key(), now) + ")"
	case p.timed && !p.None():
		return p.key() + " <= " + p.constant(p.zone.Micros(p.Column, now))
	}
	return p.key() + " IS NOT NULL"
}

// MayLack reports whether a row may have no position.
func (p Position) MayLack() bool {
	return p.Column.Nullable || p.Computed || dialect.IsTime(p.Column.Kind)
}

// Lacking returns the condition that a row has no position. Infinity and MySQL's zero date are
// none; the bounds of the years 1000 and 9000 let an index find them.
func (p Position) Lacking() string {
	if !dialect.IsTime(p.Column.Kind) {
		return p.key() + " IS NULL"
	}
	early, late := p.constant(-30_610_224_000e6), p.constant(221_845_392_000e6)
	return "(" + p.key() + " IS NULL OR " + p.key() + " < " + early + " OR " + p.key() + " > " + late + ") AND " + p.value() + " IS NULL"
}
