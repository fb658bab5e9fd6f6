package ledger

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
)

// storage keeps the head and each page as a row of the progress table, which every relay's role
// may already write:
//
//	source    "ids of TABLE" for the head, and "ids of TABLE/N" for page N
//	ordering  "ids of TABLE"
//	closed    N
//	seen      the version, for compare-and-swap
//	seen_at   the time of the last change
//	writers   the content
type storage struct {
	d           *sqldialect.Dialect
	table, name string
}

// errConflict says that another relay changed the ledger after it was read.
var errConflict = errors.New("other relays keep changing the record of used ids")

type record struct {
	key, content   string
	index, version int64
}

// key pads the index, so that the primary key orders the pages.
func (s storage) key(index int64) string { return fmt.Sprintf("%s/%020d", s.name, uint64(index)) }

// read returns the head and some pages.
func (s storage) read(ctx context.Context, q sqldialect.Querier, indexes []int64) (*view, error) {
	return s.load(ctx, q, []string{s.d.Literal(s.name)}, indexes, "")
}

// lock returns pages without the head, and keeps them unchanged until the transaction ends.
func (s storage) lock(ctx context.Context, tx sqldialect.Querier, indexes []int64) (*view, error) {
	return s.load(ctx, tx, nil, indexes, " ORDER BY source"+s.d.ForUpdate)
}

func (s storage) load(ctx context.Context, q sqldialect.Querier, keys []string, indexes []int64, suffix string) (*view, error) {
	v := &view{pages: map[int64]*page{}}
	for _, index := range indexes {
		if v.pages[index] == nil {
			v.pages[index], keys = &page{entries: map[int]entry{}}, append(keys, s.d.Literal(s.key(index)))
		}
	}
	text := "SELECT source, closed, seen, writers FROM " + s.table + " WHERE source IN (" + strings.Join(keys, ", ") + ")" + suffix
	return v, sqldialect.Each(ctx, q, text, nil, func(scan sqldialect.Scan) error {
		var r record
		err := scan(&r.key, &r.index, &r.version, &r.content)
		if err != nil {
			return err
		}
		if p := v.pages[r.index]; p != nil && r.key != s.name {
			p.version, err = r.version, p.decode(r.content)
		} else {
			v.version, err = r.version, json.Unmarshal([]byte(r.content), &v.head)
		}
		if err != nil {
			return errclass.Hint(fmt.Errorf("row %q of %s is damaged: %w", r.key, s.table, err), "restore that row from a backup, or delete it")
		}
		return nil
	})
}

// statementRecords bounds the rows that one statement changes.
const statementRecords = 200

// write stores what has changed. After a conflict some of it may be stored, but no page without the head.
func (s storage) write(ctx context.Context, q sqldialect.Querier, v *view) error {
	if v.changed {
		content, _ := json.Marshal(v.head) // integers cannot fail
		if err := s.store(ctx, q, []record{{key: s.name, content: string(content), version: v.version}}); err != nil {
			return err
		}
	}
	var pages []record
	for _, index := range slices.Sorted(maps.Keys(v.pages)) {
		if p := v.pages[index]; p.changed {
			pages = append(pages, record{key: s.key(index), content: p.encode(), index: index, version: p.version})
		}
	}
	for some := range slices.Chunk(pages, statementRecords) {
		if err := s.store(ctx, q, some); err != nil {
			return err
		}
	}
	return nil
}

func (s storage) store(ctx context.Context, q sqldialect.Querier, records []record) error {
	now := time.Now().UnixMicro()
	var stored []record
	var contents, values []string
	for _, r := range records {
		if key, content := s.d.Literal(r.key), s.d.Literal(r.content); r.version > 0 {
			stored, contents = append(stored, r), append(contents, "WHEN "+key+" THEN "+content)
		} else {
			values = append(values, fmt.Sprintf("(%s, %s, %d, 0, 0, 1, %d, %s)", key, s.d.Literal(s.name), r.index, now, content))
		}
	}
	update := fmt.Sprintf("UPDATE %s SET seen = seen + 1, seen_at = %d, writers = CASE source %s END WHERE %s", s.table, now, strings.Join(contents, " "), s.unchanged(stored))
	if err := s.swap(ctx, q, update, len(stored)); err != nil {
		return err
	}
	into := "INTO " + s.table + " (source, ordering, closed, watermark, proven, seen, seen_at, writers) VALUES "
	return s.swap(ctx, q, s.d.InsertIgnore.Of(into+strings.Join(values, ", ")), len(values))
}

// swap runs a statement that must change a number of rows.
func (s storage) swap(ctx context.Context, q sqldialect.Querier, text string, want int) error {
	if want == 0 {
		return nil
	}
	n, err := sqldialect.Affected(q.ExecContext(ctx, text))
	if sqlcode.Postgres(err) == sqlcode.Serialization && !inTransaction(q) { // the default isolation is stricter than READ COMMITTED
		return errConflict
	}
	if err == nil && n != int64(want) {
		return errConflict
	}
	return err
}

func inTransaction(q sqldialect.Querier) bool {
	_, ok := q.(interface{ Commit() error })
	return ok
}

func (s storage) unchanged(records []record) string {
	keys, versions := make([]string, len(records)), make([]string, len(records))
	for i, r := range records {
		keys[i] = s.d.Literal(r.key)
		versions[i] = fmt.Sprintf("WHEN %s THEN %d", keys[i], r.version)
	}
	return "source IN (" + s.inLockOrder(keys) + ") AND seen = CASE source " + strings.Join(versions, " ") + " END"
}

// remove deletes those of a view's pages that nobody has changed.
func (s storage) remove(ctx context.Context, q sqldialect.Querier, v *view) error {
	var records []record
	for index, p := range v.pages {
		records = append(records, record{key: s.key(index), version: p.version})
	}
	_, err := q.ExecContext(ctx, "DELETE FROM "+s.table+" WHERE "+s.unchanged(records))
	return err
}

type storedPage struct{ index, changedAt int64 }

func (s storage) lowestPages(ctx context.Context, q sqldialect.Querier, limit int) ([]storedPage, error) {
	text := fmt.Sprintf("SELECT closed, seen_at FROM %s WHERE source BETWEEN %s AND %s AND ordering = %s ORDER BY source LIMIT %d",
		s.table, s.d.Literal(s.key(0)), s.d.Literal(s.key(math.MaxInt64)), s.d.Literal(s.name), limit)
	return sqldialect.Collect(ctx, q, text, nil, func(scan sqldialect.Scan) (p storedPage, err error) {
		err = scan(&p.index, &p.changedAt)
		return p, err
	})
}
