package query

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/adopted/internal/pool"
)

// Update builds a statement that writes the relay's marks into rows of the adopted table.
type Update struct {
	table   *Table
	times   *Timestamps
	backlog Tracker
	m       mapping.Spec
	st      *dialect.Stmt
	now     time.Time
	written []string
}

// Update begins a statement that marks rows at the given time.
func (b *Backlog) Update(now time.Time) *Update {
	st := b.table.Dialect.NewStmt().Add("UPDATE ", b.table.Name, " AS t SET ")
	return &Update{table: b.table, times: b.times, backlog: b.Tracker, m: b.table.Mapping, st: st, now: now}
}

// set assigns to a column, if the mapping has one. The first assignment to a column stands.
func (u *Update) set(name string, value func(dialect.Column) string) {
	if name == "" || slices.Contains(u.written, name) {
		return
	}
	if u.written = append(u.written, name); len(u.written) > 1 {
		u.st.Add(", ")
	}
	u.st.Add(u.table.Dialect.Quote(name), " = ", value(u.table.Column(name)))
}

func (u *Update) setTime(name string, at time.Time) {
	u.set(name, func(c dialect.Column) string {
		return u.table.Dialect.TimeValue(c.Kind, u.st.Arg(u.times.encode(at, c)))
	})
}

func (u *Update) setConstant(name, value string) {
	u.set(name, func(c dialect.Column) string { return u.table.State.Constant(c, value) })
}

// clear empties a column: NULL where it may be, else the empty text or 0. A time that must
// have a value keeps it.
func (u *Update) clear(name string) {
	switch c := u.table.Column(name); {
	case c.Nullable:
		u.set(name, func(dialect.Column) string { return "NULL" })
	case c.Character:
		u.setConstant(name, "")
	case c.Kind == dialect.KindInt:
		u.setConstant(name, "0")
	}
}

func (u *Update) assign(values map[string]string) {
	for _, name := range mapping.SortedKeys(values) {
		switch a, _ := mapping.ParseAssignment(values[name]); { // Validate has seen it
		case a.Now:
			u.setTime(name, u.now.Add(a.After))
		case a.Constant != nil:
			u.setConstant(name, *a.Constant)
		default:
			u.clear(name)
		}
	}
}

// undo takes back the times and flags that assign wrote. A column with any other value keeps it.
func (u *Update) undo(values map[string]string) {
	for _, name := range mapping.SortedKeys(values) {
		switch value := values[name]; {
		case value == "=true":
			u.setConstant(name, "false")
		case value == "=1":
			u.setConstant(name, "0")
		case len(value) > 0 && value[0] != '=':
			u.clear(name)
		}
	}
}

// where ends the assignments with a condition; more conditions may follow.
func (u *Update) where(condition string) *dialect.Stmt {
	u.setTime(u.m.UpdatedAt, u.now)
	// MySQL sets a timestamp anew by itself, and what is held is known by that time.
	if c := u.table.Column(u.m.CreatedAt); u.table.Dialect.AutoTimestamps && dialect.IsTime(c.Kind) {
		u.set(c.Name, func(c dialect.Column) string { return u.table.Ref(c.Name) })
	}
	return u.st.Add(" WHERE ", condition)
}

func (u *Update) whereUnsent() *dialect.Stmt {
	return u.where(u.table.ID.Recheck(u.backlog.Unsent()))
}

func (u *Update) setSent() {
	switch sent := u.m.Sent; sent.As {
	case mapping.SentFlag:
		u.set(sent.Column, func(c dialect.Column) string { return u.table.Dialect.TrueValue(c.Kind) })
	case mapping.SentTime, mapping.SentEpoch:
		u.setTime(sent.Column, u.now)
	}
	if u.m.Status.Sent != "" {
		u.setConstant(u.m.Status.Column, u.m.Status.Sent)
	}
	u.setTime(u.m.SentAt, u.now)
	u.assign(u.m.OnSent)
}

// Sent marks unsent rows as sent.
func (u *Update) Sent() *dialect.Stmt {
	u.setSent()
	u.clear(u.m.LastError)
	return u.whereUnsent()
}

// Dead marks unsent rows as dead letters. Without a status for that they are marked as
// sent: the table has no other state that ends an event.
func (u *Update) Dead() *dialect.Stmt {
	u.assign(u.m.OnDead)
	if u.m.Status.Dead == "" {
		u.setSent()
	} else {
		u.setConstant(u.m.Status.Column, u.m.Status.Dead)
	}
	return u.whereUnsent()
}

// Failed writes how often and why an event failed, and when it is tried again unless that
// is the zero time. It is nil if the table has columns for none of these.
func (u *Update) Failed(again time.Time, attempts int, cause string) *dialect.Stmt {
	if !again.IsZero() {
		u.setTime(u.m.RetryAt, again)
	}
	u.set(u.m.Attempts, func(c dialect.Column) string { return u.st.Arg(Saturate(attempts, c.Max)) })
	if cause == "" {
		u.clear(u.m.LastError)
	}
	u.set(u.m.LastError, func(c dialect.Column) string {
		if c.Width > 0 {
			cause = u.table.CleanText(cause, c.Width)
		}
		return u.st.Arg(cause)
	})
	if u.written == nil {
		return nil
	}
	return u.whereUnsent()
}

// Pending takes all marks off rows, so that they are sent again.
func (u *Update) Pending() *dialect.Stmt {
	if sent := u.m.Sent; sent.As == mapping.SentFlag || sent.As == mapping.SentEpoch {
		u.setConstant(sent.Column, "0")
	} else {
		u.clear(sent.Column)
	}
	if status := u.m.Status; status.Column != "" && status.Pending[0] == "" {
		u.clear(status.Column)
	} else if status.Column != "" {
		u.setConstant(status.Column, status.Pending[0])
	}
	if u.table.Column(u.m.SentAt).Nullable {
		u.clear(u.m.SentAt)
	}
	u.clear(u.m.LastError)
	u.setConstant(u.m.Attempts, "0")
	u.undo(u.m.OnSent)
	u.undo(u.m.OnDead)
	return u.where("1 = 1")
}

// Saturate keeps a counter inside its column: one row at the limit must not fail the
// batch.
func Saturate(n int, largest int64) int { return int(min(int64(max(n, 0)), largest)) }

// Timestamps writes and compares times in the formats that the application uses.
type Timestamps struct {
	table    *Table
	examples map[string]string       // by column
	example  *atomic.Pointer[string] // a time of creation, for the columns that have no example
}

// NewTimestamps keeps a time of creation in example, which may outlive the table's definition.
func NewTimestamps(t *Table, example *atomic.Pointer[string]) *Timestamps {
	return &Timestamps{table: t, example: example}
}

// exampleRows bounds the search for a time that the application's programs have written.
const exampleRows = 10_000

// FindExamples reads a value of each column of integers or texts into which the relay writes
// times. A column that has none gets times in the form of created_at.
func (ts *Timestamps) FindExamples(ctx context.Context, q sqldialect.Querier) error {
	m := ts.table.Mapping
	names := []string{m.SentAt, m.UpdatedAt, m.RetryAt}
	if m.Sent.As.Timed() {
		names = append(names, m.Sent.Column)
	}
	ts.examples = map[string]string{}
	for _, name := range names {
		if c := ts.table.Column(name); name == "" || dialect.IsTime(c.Kind) {
			continue
		}
		// A shorter value is a placeholder.
		example, err := pool.First[string](ctx, q, fmt.Sprintf("SELECT v FROM (SELECT %s AS v FROM %s t LIMIT %d) o WHERE %s >= 10 LIMIT 1",
			ts.table.Text(name), ts.table.Name, exampleRows, ts.table.Dialect.Length.Of("v")))
		if err != nil {
			return err
		}
		if example != nil {
			ts.examples[name] = *example
		}
	}
	return nil
}

// encode returns a time as a parameter for a column of times.
func (ts *Timestamps) encode(t time.Time, c dialect.Column) any {
	example, own := ts.examples[c.Name]
	if e := ts.example.Load(); e != nil && !own {
		example = *e
	}
	if c.Kind == dialect.KindInt && c.Max == math.MaxInt32 {
		return t.Unix() // nothing finer fits
	}
	if ts.table.Dialect.DynamicTypes && c.Kind == dialect.KindText && !c.Character && dialect.IsInteger(example) {
		return dialect.FormatLike(t, example, dialect.KindInt) // some libraries keep numbers in a DATETIME
	}
	if ts.table.Zone.Location == nil || c.Kind == dialect.KindInt || c.Kind == dialect.KindTime {
		return dialect.FormatLike(t, example, c.Kind)
	}
	if !dialect.LacksZone(c, example) { // a text without an offset would be read back as a local time
		return t.UTC().Format("2006-01-02T15:04:05.000Z")
	}
	value := dialect.FormatLike(ts.table.Zone.Wall(t), example, c.Kind)
	if text, ok := value.(string); ok {
		return strings.TrimSuffix(text, "Z")
	}
	return value
}

// observe keeps the first time of creation that is read, as an example of the application's format.
func (ts *Timestamps) observe(created string) {
	k := ts.table.Column(ts.table.Mapping.CreatedAt).Kind
	if (k == dialect.KindInt || k == dialect.KindText) && ts.example.Load() == nil && created != "" {
		ts.example.Store(new(created))
	}
}

// AddDue adds a condition that excludes rows whose time has not come. Where a database has no type
// for times, [Backlog.Collect] excludes them.
func (ts *Timestamps) AddDue(st *dialect.Stmt, now time.Time) {
	for _, name := range []string{ts.table.Mapping.AvailableAt, ts.table.Mapping.RetryAt} {
		st.Add(" AND ")
		ts.AddPast(st, name, now)
	}
}

// AddPast adds the condition that the time in a column has come, if there is one.
func (ts *Timestamps) AddPast(st *dialect.Stmt, name string, now time.Time) {
	column, c := ts.table.Ref(name), ts.table.Column(name)
	switch {
	case name == "" || ts.table.Dialect.Lazy():
		st.Add("1 = 1")
	case c.Kind == dialect.KindInt:
		st.Add("(", column, " IS NULL OR ", dialect.IsPastInt(column, now), ")")
	default:
		st.Add("(", column, " IS NULL OR ", column, " <= ", ts.table.Dialect.TimeValue(c.Kind, st.Arg(ts.encode(now, c))), ")")
	}
}
