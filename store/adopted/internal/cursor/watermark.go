package cursor

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/adopted/internal/recent"
	"github.com/postrider/postrider/store/internal/horizon"
)

// # Moving the watermark
//
// The watermark may pass a position when no open transaction can still commit a row there.
// To prove that, a relay notes the highest position in the table, waits a moment for
// positions that applications draw before their INSERT, and then sees to the transactions
// that are open:
//
//	PostgreSQL  it lists those that write the table, and waits until each has ended
//	MySQL       it reads uncommitted rows too, and gives each an entry
//	SQLite      it holds the only write lock, so there are none
//
// The proof fails for positions that were drawn long before their transaction, as those of
// a cached sequence or of a slow clock are. Sweeps between closed and the watermark find
// such rows, so they are sent late and not lost. Closed stays behind the rows that were
// sent within lateWindow, and behind the newest KeptEntries rows.

const (
	// DrawLag is the time that an application may take from drawing a position to its INSERT.
	DrawLag = 2 * time.Second
	// readerWait is how long a proof of times waits for a transaction that has not written
	// yet: PostgreSQL's now() is the time at which the transaction began.
	readerWait = time.Minute
	// longProof is the time after which a proof that waits is reported.
	longProof = 5 * time.Minute
	// StepRows bounds the rows that one step reads.
	StepRows = 5000
	// KeptEntries and lateWindow are how far closed stays behind the watermark at least.
	KeptEntries = 10_000
	lateWindow  = 24 * time.Hour
)

// progress is a table's row of progress, locked by tx.
type progress struct {
	*Cursor
	tx                              *sql.Tx
	now                             time.Time
	closed, watermark, proven, seen int64
	seenAt                          int64
	writers                         string
}

// load locks the row of progress, and makes it if this is the first time.
func (c *Cursor) load(ctx context.Context, tx *sql.Tx) (*progress, error) {
	p, d := &progress{Cursor: c, tx: tx}, c.Table.Dialect
	read := func() (found bool, _ error) {
		var now string
		text := "SELECT closed, watermark, proven, seen, seen_at, writers, " + d.NowText() + " FROM " + c.ProgressTable + " WHERE source = " + c.source + d.ForChange
		into := []any{&p.closed, &p.watermark, &p.proven, &p.seen, &p.seenAt, &p.writers, &now}
		err := sqldialect.ForEachRow(ctx, tx, text, nil, into, func() { found, p.now = true, dialect.ParseTime(now) })
		return found, err
	}
	if found, err := read(); found || err != nil {
		return p, err
	}
	// A second relay waits here for the first, and then reads what that one has recorded.
	insert := fmt.Sprintf("INSERT INTO %s (source, ordering, closed, watermark, proven, seen, seen_at, writers) VALUES (%s, %s, 0, 0, 0, 0, -1, '')%s",
		c.ProgressTable, c.source, d.Literal(c.ordering()), d.Upsert([]string{"source"}, []string{"ordering"}))
	if _, err := tx.ExecContext(ctx, insert); err != nil {
		return nil, err
	}
	if _, err := read(); err != nil || p.seenAt >= 0 {
		return p, err
	}
	return p, p.begin(ctx)
}

func (p *progress) save(ctx context.Context) error {
	_, err := p.tx.ExecContext(ctx, fmt.Sprintf("UPDATE %s SET closed = %d, watermark = %d, proven = %d, seen = %d, seen_at = %d, writers = %s WHERE source = %s",
		p.Cursor.ProgressTable, p.closed, p.watermark, p.proven, p.seen, p.seenAt, p.Table.Dialect.CollatedLiteral(p.writers), p.source))
	return err
}

// moveBack lowers the watermark, and drops the proof of the positions above it.
func (p *progress) moveBack(ctx context.Context, watermark int64) error {
	p.watermark, p.proven, p.seen, p.writers = watermark, watermark, watermark, ""
	return p.save(ctx)
}

// lastDrawn returns the last value of the sequence of the positions, or behindAll if it is
// unknown or cannot fall behind the rows.
//
// After an import of ids above the sequence, the application's next rows get lower positions than the
// imported ones. On PostgreSQL, the watermark then stays at this value, so that those rows are found at
// once. That needs the privilege to read the sequence, which "postrider grants" gives.
func (p *progress) lastDrawn(ctx context.Context) (int64, error) {
	d := p.Table.Dialect
	if d.LastDrawn == "" || !p.Position.counted() || !p.Position.Column.Serial {
		return behindAll, nil
	}
	return p.orElse(ctx, behindAll, fmt.Sprintf(d.LastDrawn, d.Literal(p.Table.Name), d.Literal(p.Position.Column.Name)))
}

// sequenceBehind reports whether new rows get lower positions than existing ones.
func (p *progress) sequenceBehind(ctx context.Context) (bool, error) {
	if p.Table.Dialect.LastDrawn == "" || !p.Position.counted() {
		return false, nil
	}
	highest, err := p.nth(ctx, p.Position.Above(beforeAll), " DESC", 0, beforeAll)
	if err != nil {
		return false, err
	}
	drawn, err := p.lastDrawn(ctx)
	return drawn < highest, err
}

// nth returns the position of the n-th row, from 0, that meets a condition, or otherwise
// if there are not so many.
func (p *progress) nth(ctx context.Context, where, direction string, n int, otherwise int64) (int64, error) {
	if p.Position.None() {
		return otherwise, nil
	}
	return p.orElse(ctx, otherwise, fmt.Sprintf("SELECT %s FROM (SELECT %s FROM %s t WHERE %s ORDER BY %s%s LIMIT 1 OFFSET %d) t",
		p.Position.value(), p.Table.Ref(p.Position.Column.Name), p.Table.Name, where, p.Position.key(), direction, n))
}

func (p *progress) orElse(ctx context.Context, otherwise int64, text string) (int64, error) {
	value, err := pool.First[int64](ctx, p.tx, text)
	if value == nil {
		return otherwise, err
	}
	return *value, err
}

// entries ends a query for the table's entries.
func (p *progress) entries(condition string, args ...any) string {
	return " FROM " + p.TrackedTable + " WHERE source = " + p.source + " AND " + fmt.Sprintf(condition, args...)
}

// waited is how long the proof under way has taken.
func (p *progress) waited() time.Duration { return p.now.Sub(time.UnixMicro(p.seenAt)) }

// prove takes the next step of the proof.
func (p *progress) prove(ctx context.Context) error {
	waited := p.waited()
	if waited >= 0 && waited < DrawLag {
		return nil
	}
	open, err := p.Table.Dialect.Writers(ctx, p.tx, p.Table.Name, p.Position.timed && waited < readerWait)
	if err != nil {
		return err
	}
	if earlier := strings.Fields(p.writers); len(earlier) > 0 {
		open = horizon.StillOpen(earlier, open)
	}
	if p.writers = strings.Join(open, " "); len(open) > 0 && p.seen > p.proven {
		return nil
	}
	p.proven, p.seenAt, p.writers = max(p.proven, p.seen), p.now.UnixMicro(), ""
	drawn, err := p.lastDrawn(ctx)
	if err != nil {
		return err
	}
	begun := p.Position.begun(p.now)
	if drawn >= p.proven && drawn < behindAll { // imported rows above the sequence prove nothing
		begun = p.Position.within(beforeAll, drawn)
	}
	p.seen, err = p.nth(ctx, begun, " DESC", 0, p.proven)
	return err
}

// advance moves the watermark by one step, and reports whether the step was a full one. It
// stops before unsent rows that no sent row follows: they are the backlog.
func (p *progress) advance(ctx context.Context) (more bool, err error) {
	if err := p.prove(ctx); err != nil || p.proven <= p.watermark {
		return false, err
	}
	full, err := p.nth(ctx, p.Position.within(p.watermark, p.proven), "", StepRows, p.proven)
	if err != nil {
		return false, err
	}
	sent, err := p.orElse(ctx, p.watermark, "SELECT place"+p.entries("place > %d AND sent_at IS NOT NULL ORDER BY place DESC LIMIT 1", p.watermark))
	if err != nil {
		return false, err
	}
	upTo := full
	if sent < full {
		backlog, err := p.nth(ctx, p.Position.within(sent, full)+" AND "+p.untracked()+p.Table.AndWhere(), "", 0, behindAll)
		if err != nil {
			return false, err
		}
		if backlog <= full {
			upTo = sent
		}
	}
	if _, err := p.track(ctx, p.watermark, upTo); err != nil {
		return false, err
	}
	p.watermark = upTo
	return upTo == full && full < p.proven, nil
}

// track gives an entry to each unsent row between two positions that has none.
func (p *progress) track(ctx context.Context, low, high int64) (int, error) {
	if high <= low {
		return 0, nil
	}
	rows, err := p.find(ctx, p.tx, p.Position.within(low, high)+" AND "+p.untracked()+p.Table.AndWhere())
	if err != nil {
		return 0, err
	}
	return len(rows), p.write(ctx, p.tx, rows, time.Time{})
}

// sweep looks for late rows in the step below a position. It returns where that step ends.
func (p *progress) sweep(ctx context.Context, high int64) (low int64, late int, err error) {
	if high <= p.closed {
		return p.closed, 0, nil
	}
	if low, err = p.nth(ctx, p.Position.within(p.closed, high), " DESC", StepRows, p.closed+1); err != nil {
		return 0, 0, err
	}
	late, err = p.track(ctx, low-1, high)
	return low - 1, late, err
}

// close moves closed by one step after a last sweep, and removes the entries that are then
// of no use.
func (p *progress) close(ctx context.Context) (kept storeapi.Kept, late int, err error) {
	limit, err := p.orElse(ctx, p.closed, "SELECT place"+p.entries("place <= %d ORDER BY place DESC LIMIT 1 OFFSET %d", p.watermark, KeptEntries))
	if err != nil || limit <= p.closed {
		return kept, 0, err
	}
	full, err := p.orElse(ctx, limit, "SELECT place"+p.entries("place > %d AND place <= %d ORDER BY place LIMIT 1 OFFSET %d", p.closed, limit, StepRows))
	if err != nil {
		return kept, 0, err
	}
	old := p.now.Add(-max(lateWindow, p.Retention)).UnixMicro()
	young, err := p.orElse(ctx, full+1, "SELECT place"+p.entries("place > %d AND place <= %d AND sent_at > %d ORDER BY place LIMIT 1", p.closed, full, old))
	if err != nil {
		return kept, 0, err
	}
	upTo, err := p.orElse(ctx, p.closed, "SELECT max(place)"+p.entries("place > %d AND place < %d", p.closed, young))
	if err != nil {
		return kept, 0, err
	}
	if late, err = p.track(ctx, p.closed, upTo); err != nil {
		return kept, 0, err
	}
	p.closed, kept.More = upTo, upTo == full && full < limit
	kept.Removed, err = sqldialect.Affected(p.tx.ExecContext(ctx, "DELETE"+p.entries("place <= %d AND sent_at IS NOT NULL", p.closed)))
	return kept, late, err
}

// restarted reports whether the table's highest id is below one that was sent, where nothing
// would tell a new row from the sent one of its id.
func (p *progress) restarted(ctx context.Context) (bool, error) {
	if !p.Position.counted() {
		return false, nil
	}
	sent, err := p.orElse(ctx, p.closed, "SELECT place"+p.entries("sent_at IS NOT NULL ORDER BY place DESC LIMIT 1"))
	if err != nil {
		return false, err
	}
	if !p.Table.ID.Integers() || p.Table.OrderColumn()+p.Table.GuardColumn() != "" { // entries tell the rows apart
		sent = p.closed
	}
	highest, err := p.nth(ctx, p.Position.Above(beforeAll), " DESC", 0, sent)
	return highest < sent, err
}

// dropOrphans removes unsent entries up to closed whose rows the application has deleted.
func (p *progress) dropOrphans(ctx context.Context) error {
	d := p.Table.Dialect
	orphans, err := sqldialect.Collect(ctx, p.tx, fmt.Sprintf("SELECT k.id, k.guard FROM %s k WHERE k.source = %s AND k.sent_at IS NULL AND k.place <= %d"+
		" AND (SELECT 1 FROM %s t WHERE %s AND k.guard = %s LIMIT 1) IS NULL LIMIT %d",
		p.TrackedTable, p.source, p.closed, p.Table.Name, p.Table.ID.Is("k.id"), p.Table.Guard(), query.StatementRows), nil, func(scan func(...any) error) (string, error) {
		var id, guard string
		err := scan(&id, &guard)
		return "id = " + d.Literal(id) + " AND guard = " + d.Literal(guard), err
	})
	if err == nil && len(orphans) > 0 {
		_, err = p.tx.ExecContext(ctx, "DELETE"+p.entries("(%s)", strings.Join(orphans, " OR ")))
	}
	return err
}

// begin records the start. The rows just before the start get entries, so that a row
// among them that commits later is still told from them.
func (p *progress) begin(ctx context.Context) (err error) {
	if err := p.rewinder.forget(ctx, p.tx); err != nil {
		return err
	}
	if p.closed, err = p.FindStart(ctx, p.tx); err != nil {
		return err
	}
	var before []trackedRow
	switch start := p.Table.Mapping.Start; {
	case start.From == mapping.StartNow:
		if p.closed, err = p.nth(ctx, p.Position.begun(p.now), " DESC", KeptEntries, beforeAll); err == nil {
			before, err = p.find(ctx, p.tx, p.Position.Above(p.closed))
		}
		if err == nil && p.closed != beforeAll {
			err = p.awaitOlderRows(ctx)
		}
	case start.After != "" && p.Table.OrderColumn() != "": // other rows may share its position
		p.closed--
		before, err = p.find(ctx, p.tx, p.Position.within(p.closed, p.closed+1)+" ORDER BY "+p.Table.Order())
		last, _ := p.Table.ID.Parse(start.After)
		before = before[:1+slices.IndexFunc(before, func(t trackedRow) bool {
			id, _ := p.Table.ID.Parse(t.raw)
			return id == last
		})]
	}
	if err != nil {
		return err
	}
	p.watermark, p.proven, p.seen, p.seenAt = p.closed, p.closed, p.closed, 0
	if err := p.write(ctx, p.tx, before, p.now); err != nil {
		return err
	}
	return p.save(ctx)
}

const (
	// startWait is how long one attempt to start waits for open transactions.
	startWait = 2 * time.Second
	// startRows is how far before the start MySQL is searched for uncommitted rows.
	startRows = 1_000_000
)

// awaitOlderRows fails unless the transactions that may have a row up to closed end soon. If
// such a row were committed after the start, nothing would tell it from the rows before.
func (p *progress) awaitOlderRows(ctx context.Context) error {
	open, err := p.olderRows(ctx)
	if err != nil {
		return err
	}
	for deadline := time.Now().Add(startWait); time.Now().Before(deadline); {
		if still, err := open(); err != nil || !still {
			return err
		}
		if !xtime.Sleep(ctx, startWait/20) {
			return ctx.Err()
		}
	}
	return errclass.Hint(errors.New("start: now waits for an open transaction that writes the table"), "the relay starts when that transaction has ended")
}

// olderRows returns a test for transactions that are open now and may have a row up to closed.
func (p *progress) olderRows(ctx context.Context) (open func() (bool, error), err error) {
	if p.Table.Dialect.DirtyIsolation != sql.LevelReadUncommitted {
		earlier, err := p.Table.Dialect.Writers(ctx, p.tx, p.Table.Name, false)
		return func() (bool, error) {
			now, err := p.Table.Dialect.Writers(ctx, p.tx, p.Table.Name, false)
			return slices.ContainsFunc(now, func(tx string) bool { return slices.Contains(earlier, tx) }), err
		}, err
	}
	low, err := p.nth(ctx, p.Position.within(beforeAll, p.closed), " DESC", startRows, beforeAll)
	count := "SELECT count(*) FROM " + p.Table.Name + " t WHERE " + p.Position.within(low, p.closed)
	return func() (more bool, err error) {
		committed, err := p.orElse(ctx, 0, count)
		if err != nil {
			return false, err
		}
		err = p.Pool.Transact(ctx, sql.TxOptions{Isolation: p.Table.Dialect.DirtyIsolation}, nil, func(tx *sql.Tx) error {
			all, err := pool.First[int64](ctx, tx, count)
			more = err == nil && *all > committed
			return err
		})
		return more, err
	}, err
}

// step changes the progress in a transaction of its own, which sees uncommitted rows where
// the database can.
func (c *Cursor) step(ctx context.Context, change func(*progress) error) error {
	if err := c.recordStart(ctx); err != nil {
		return err
	}
	if c.Position.None() {
		return nil
	}
	if err := c.rewinder.refresh(ctx); err != nil {
		return err
	}
	return c.Pool.Transact(ctx, sql.TxOptions{Isolation: c.Table.Dialect.DirtyIsolation}, c.Table.Dialect.Begin(), func(tx *sql.Tx) error {
		p, err := c.load(ctx, tx)
		if err != nil {
			return err
		}
		before := *p
		if err := change(p); err != nil || *p == before {
			return err
		}
		return p.save(ctx)
	})
}

// recordStart makes the row of progress, by committed rows alone. It takes no lock if that exists.
func (c *Cursor) recordStart(ctx context.Context) error {
	if c.State.begun.Load() {
		return nil
	}
	exists, err := pool.First[int64](ctx, c.Pool.DB, "SELECT 1 FROM "+c.ProgressTable+" WHERE source = "+c.Table.Dialect.Literal(c.Table.Source))
	if err == nil && exists == nil {
		err = c.Pool.Write(ctx, func(tx *sql.Tx) error { return c.Lock(ctx, tx) })
	}
	c.State.begun.Store(err == nil)
	return err
}

// Join records the start, and maintains the cursor as far as the time allows. A relay has little
// time to take its lease, and must get it even while busy relays keep the progress locked.
func (c *Cursor) Join(ctx context.Context) error {
	if err := c.recordStart(ctx); err != nil {
		return err
	}
	bounded, cancel := pool.WithOptionalTimeout(ctx)
	defer cancel()
	_, _ = c.Maintain(bounded) // housekeeping repeats this, and reports its error
	return nil
}

// State outlives a reopening of the store. It says when the watermark moves next, and where the
// sweeps continue.
type State struct {
	begun   atomic.Bool // the start is recorded
	swept   atomic.Pointer[int64]
	last    atomic.Pointer[bookmark] // see rewinder
	altered recent.Flag              // the last row has changed, and may be a new one

	mu      sync.Mutex
	rows    int // settled since the last step
	stepped time.Time
}

// Settled moves the watermark behind a busy relay, whose fetches would otherwise pass over
// more and more sent rows. It does nothing on a nil cursor.
func (c *Cursor) Settled(ctx context.Context, rows int) {
	if c == nil || rows == 0 {
		return
	}
	pace := c.State
	pace.mu.Lock()
	pace.rows += rows
	due := pace.rows >= StepRows/4 || time.Since(pace.stepped) > DrawLag/2
	if due {
		pace.rows, pace.stepped = 0, time.Now()
	}
	pace.mu.Unlock()
	if due {
		_ = c.step(ctx, func(p *progress) error { // Maintain takes the same step, and reports its error
			_, err := p.advance(ctx)
			return err
		})
	}
}

// Maintain moves the watermark and closed, and sweeps the step below the watermark and
// one of the older steps.
func (c *Cursor) Maintain(ctx context.Context) (kept storeapi.Kept, err error) {
	pace, late := c.State, 0
	err = c.step(ctx, func(p *progress) error {
		newest, n, err := p.sweep(ctx, p.watermark)
		if late += n; err != nil {
			return err
		}
		older := newest
		if swept := pace.swept.Load(); swept != nil && *swept > p.closed {
			older = min(*swept, newest)
		}
		if older, n, err = p.sweep(ctx, older); err != nil {
			return err
		}
		pace.swept.Store(&older)
		late += n
		more, err := p.advance(ctx)
		if err != nil {
			return err
		}
		if kept, n, err = p.close(ctx); err != nil {
			return err
		}
		late, kept.More = late+n, kept.More || more
		if p.writers != "" && p.waited() > longProof {
			kept.Findings = append(kept.Findings, driver.Finding{
				Problem: "table " + c.Table.Source + ": an open transaction holds the watermark back, so each fetch passes over all rows that were sent since",
				Hint:    `end the transaction; "postrider doctor" names old ones`,
			})
		}
		if behind, err := p.sequenceBehind(ctx); err != nil {
			return err
		} else if behind {
			kept.Findings = append(kept.Findings, driver.Finding{
				Problem: "table " + c.Table.Source + ": its sequence is behind its highest row, which slows each fetch; after a reset of the sequence, new rows are sent late or not at all",
				Hint:    "set the sequence above the highest row with setval",
			})
		}
		restarted, err := p.restarted(ctx)
		if err != nil {
			return err
		}
		if restarted {
			kept.Findings = append(kept.Findings, driver.Finding{
				Problem: "table " + c.Table.Source + ": its highest id is below one that was sent; if its ids have started again, the new rows are not sent",
				Hint:    "to begin anew, stop the relays and delete the rows of " + c.ProgressTable + " and " + c.TrackedTable,
			})
		}
		return p.dropOrphans(ctx)
	})
	if c.State.altered.Raised() {
		kept.Findings = append(kept.Findings, driver.Finding{
			Problem: "table " + c.Table.Source + ": its last row has changed; if it was not updated but its id was reused, as after a restore, the new rows up to that id are not sent",
			Hint:    "to send them, delete their rows from " + c.TrackedTable + "; map created_at or event_id to let the relay tell",
		})
	}
	if err == nil && late > 0 {
		kept.Findings = append(kept.Findings, driver.Finding{
			Problem: "table " + c.Table.Source + ": rows appeared behind the watermark; they are sent, but late and perhaps out of order",
			Hint:    "order the table by a sequence without a cache that is drawn in the INSERT",
		})
	}
	return kept, err
}
