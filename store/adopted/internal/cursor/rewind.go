package cursor

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/adopted/internal/ledger"
	"github.com/postrider/postrider/store/adopted/internal/mapping"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
)

// rewinder takes a cursor back when its table hands out positions again, as after a TRUNCATE or
// a restore. It keeps bookmarks of the table's first and last row:
//
//   - While the last row is there, the cursor is right.
//   - If that row is gone, the watermark returns to the highest row that has an entry.
//   - If another row has also taken the place of the first, the cursor returns to the beginning.
//
// Without created_at or event_id, a changed row may be a new event under a reused id, or an old event
// that was updated. If both the first and the last row have changed, the relay stops, and prints a
// statement for each case. If only the last rows were replaced between two polls, the new rows are not
// sent. The relay warns of that, unless they have the same content as the old ones.
//
// A table that is ordered by time has a nil *rewinder, whose methods do nothing.
type rewinder struct{ *Cursor }

// bookmark recognizes a row. The zero value stands for none.
type bookmark struct {
	ID, Guard string
	Place     int64
	Digest    uint64
	// Vague says that a later row may have the same id and guard.
	Vague bool
}

// bookmarks are stored as JSON in a row of progress of their own, so no field may be renamed.
type bookmarks struct {
	First, Last bookmark
	Spec        string // digests of different mappings cannot be compared
	Emptied     bool   // the table was seen empty since
}

func (r *rewinder) key() string { return r.Table.Dialect.Literal("bookmarks of " + r.Table.Source) }

// read returns the first row that meets a condition, in ascending or descending order.
func (r *rewinder) read(ctx context.Context, q sqldialect.Querier, condition, direction string) (b bookmark, err error) {
	e := query.Projection{MaxBytes: query.InlineBytes}
	where := strings.Join(append(append(r.Table.ID.Valid(), r.Table.Readable()...), r.Position.Above(beforeAll), condition), " AND ")
	way := r.Table.Sorted(where, r.Position.key())
	text := "SELECT " + r.Reader.Columns("''", e) + ", " + r.Position.value() + " FROM (SELECT t.*" + way.From + " ORDER BY " + way.Order + direction + " LIMIT 1) t"
	err = sqldialect.Each(ctx, q, text, nil, func(scan sqldialect.Scan) error {
		f, _, err := r.Reader.Scan(time.Time{}, e, scan, &b.Place)
		b.ID, b.Guard = f.RawID, f.Guard
		b.Vague = r.Table.ID.Integers() && r.Table.Mapping.EventID == "" && !ledger.Precise(f.Created.UnixMicro())
		b.Digest = cmp.Or(f.Digest, uint64(crc32.ChecksumIEEE(f.Metadata))<<32|uint64(max(f.Size, f.Unloaded))) // a large payload is not read
		return err
	})
	return b, err
}

// is selects a bookmarked row. Without the concatenation, MySQL would cast the literal's bytes
// to a number, not its digits.
func (r *rewinder) is(b bookmark) string {
	d := r.Table.Dialect
	return r.Table.ID.Is(d.Concat([]string{d.Literal(b.ID), "''"}))
}

// verify is called after a read. It reports whether the cursor may have been wrong for that read,
// and has corrected it then. That takes one query while the table's last row is unchanged.
func (r *rewinder) verify(ctx context.Context) (outdated bool, err error) {
	if r == nil || !r.Joined.Load() {
		return false, nil
	}
	last := r.State.last.Load()
	if last != nil {
		condition := "1 = 1"
		if last.ID != "" {
			condition = r.is(*last)
		}
		if now, err := r.read(ctx, r.Pool.DB, condition, ""); err != nil || now == *last {
			return false, err
		}
	}
	return true, r.refresh(ctx)
}

// refresh corrects the cursor, and moves the bookmarks to the table's present ends.
func (r *rewinder) refresh(ctx context.Context) error {
	if r == nil {
		return nil
	}
	now := bookmarks{Spec: r.Fingerprint}
	err := r.Pool.Write(ctx, func(tx *sql.Tx) error {
		p, err := r.load(ctx, tx)
		if err != nil {
			return err
		}
		var was bookmarks
		if text, err := pool.First[string](ctx, tx, "SELECT writers FROM "+r.ProgressTable+" WHERE source = "+r.key()); err != nil {
			return err
		} else if text != nil {
			_ = json.Unmarshal([]byte(*text), &was) // damaged bookmarks count as none
		}
		if now.First, err = r.read(ctx, tx, "1 = 1", ""); err != nil {
			return err
		}
		if now.Last, err = r.read(ctx, tx, "1 = 1", " DESC"); err != nil {
			return err
		}
		if err := r.correct(ctx, p, was, now); err != nil {
			return err
		}
		next := now
		if now.First.ID == "" || now.Last.ID == "" {
			next, now.Last = was, bookmark{}
			next.Emptied = true
		}
		if next == was {
			return nil
		}
		text, _ := json.Marshal(next) // texts and integers cannot fail
		_, err = tx.ExecContext(ctx, fmt.Sprintf("INSERT INTO %s (source, ordering, closed, watermark, proven, seen, seen_at, writers) VALUES (%s, '', 0, 0, 0, 0, 0, %s)%s",
			r.ProgressTable, r.key(), r.Table.Dialect.Literal(string(text)), r.Table.Dialect.Upsert([]string{"source"}, []string{"writers"})))
		return err
	})
	if err == nil {
		r.State.last.Store(&now.Last)
	}
	return err
}

// rowChange is what has become of a bookmarked row.
type rowChange int

const (
	intact  rowChange = iota
	altered           // it was updated, or another row has its id
	removed
)

func (r *rewinder) changeOf(ctx context.Context, q sqldialect.Querier, b bookmark, byContent bool) (rowChange, error) {
	now, err := r.read(ctx, q, r.is(b), "")
	switch {
	case now.ID == "" || now.Guard != b.Guard:
		return removed, err
	case byContent && now.Digest != b.Digest:
		return altered, err
	}
	return intact, err
}

func (r *rewinder) correct(ctx context.Context, p *progress, was, now bookmarks) error {
	if was.Last.ID == "" || was.Last == now.Last {
		return nil
	}
	byContent := was.Spec == now.Spec && was.Last.Vague && was.First.Guard == was.Last.Guard
	last, err := r.changeOf(ctx, p.tx, was.Last, byContent)
	if err != nil || last == intact {
		return err
	}
	begin, err := r.changeOf(ctx, p.tx, was.First, byContent)
	if err != nil {
		return err
	}
	replaced := begin != intact && now.First.ID != "" && (now.First.Place <= was.First.Place || was.Emptied && now.First.Place <= was.Last.Place)
	// One UPDATE of all rows could have caused either of these.
	rewritten := begin == altered && last == altered && !was.Emptied
	retimed := begin == removed && now.First.ID == was.First.ID && now.First.Digest == was.First.Digest && now.Last.Place >= was.Last.Place && !was.Emptied
	switch {
	case rewritten && was.Last.Guard != "":
		return nil
	case rewritten, retimed && p.closed > beforeAll:
		return errclass.Trouble(errclass.Hint(errors.New("its first and its last row have changed, and no mapped column tells whether they were updated or their ids were reused"),
			fmt.Sprintf("if the rows were updated, run DELETE FROM %s WHERE source = %s; if they are new, set start: beginning and delete the rows of %[1]s and %[3]s whose source is %s",
				r.ProgressTable, r.key(), r.TrackedTable, r.source)), "database: row ids may have been reused")
	case replaced:
		return r.toBeginning(ctx, p, was)
	case last == removed:
		return r.toLastEntry(ctx, p, now.Last)
	case was.Last.Guard == "" && !was.Emptied:
		r.State.altered.Raise()
	}
	return nil
}

func (r *rewinder) toBeginning(ctx context.Context, p *progress, was bookmarks) error {
	if was.Last.Vague { // these entries and holds would pass for those of the new rows
		for _, table := range []string{r.TrackedTable, r.Table.HoldTable} {
			if _, err := p.tx.ExecContext(ctx, "DELETE FROM "+table+" WHERE source = "+r.source+" AND guard = "+r.Table.Dialect.Literal(was.Last.Guard)); err != nil {
				return err
			}
		}
	}
	p.closed = beforeAll
	return p.moveBack(ctx, beforeAll)
}

func (r *rewinder) toLastEntry(ctx context.Context, p *progress, last bookmark) error {
	// Without a guard, the entry of a deleted row would hide the next row with its id. Rows before
	// another start than the beginning must stay unsent if a restore brings them back.
	if r.Table.ID.Integers() && r.Table.GuardColumn() == "" {
		var started int64
		if r.Table.Mapping.Start.From == mapping.StartNow {
			var err error
			if started, err = p.orElse(ctx, 0, "SELECT min(sent_at)"+p.entries("1 = 1")); err != nil {
				return err
			}
		}
		above := "1 = 1"
		if last.ID != "" {
			above = "place > " + strconv.FormatInt(last.Place, 10)
		}
		if _, err := p.tx.ExecContext(ctx, "DELETE"+p.entries("%s AND sent_at > %d", above, started)); err != nil {
			return err
		}
	}
	tracked, err := p.nth(ctx, r.Position.within(p.closed, p.watermark)+" AND NOT "+r.untracked(), " DESC", 0, p.closed)
	if err != nil {
		return err
	}
	return p.moveBack(ctx, tracked)
}

// forget removes the bookmarks of a cursor that starts over.
func (r *rewinder) forget(ctx context.Context, tx *sql.Tx) error {
	if r == nil {
		return nil
	}
	_, err := tx.ExecContext(ctx, "DELETE FROM "+r.ProgressTable+" WHERE source = "+r.key())
	return err
}
