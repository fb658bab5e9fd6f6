package sqlite

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/internal/limits"
)

// # Rows that are too large to be written
//
// SQLite runs in this process, and an UPDATE or a copy of a row loads all of it, about
// twice. So a row with a part above [limits.Rewritable] is never marked, leased or promoted.
// It is parked instead: the store remembers it, and treats it as blocked.
//
// The table knows nothing of this. The next process meets the row like any other, and
// parks it again or, with a larger limit, sends it. The rows behind it are held in the table,
// and a closed key is never read past a row that is not held, so the order is kept.
//
// A scheduled row stands where its promotion would have put it, behind all rows written so
// far. That place is not in the table, so its order is kept only until the process ends.

// largeRows tracks the parked rows, and keeps statements from loading large values.
type largeRows struct {
	db *client
	// measurable says that the library has octet_length, which does not load a value.
	measurable atomic.Bool

	mu     sync.Mutex
	parked parkedRows // replaced, never changed: readers keep it without the lock
}

// parkedRow is a row that is blocked in memory.
type parkedRow struct {
	current
	key       storeapi.Key
	since     int64 // when it fell due
	scheduled bool  // it was never promoted
	place     int64 // the lowest id that it stops: its own, unless it is scheduled
	cause     string
}

type parkedRows map[int64]parkedRow

func (l *largeRows) rows() parkedRows {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.parked
}

func (l *largeRows) change(do func(parkedRows)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := parkedRows{}
	maps.Copy(next, l.parked)
	do(next)
	l.parked = next
}

func (p parkedRows) ids() []int64 { return slices.Sorted(maps.Keys(p)) }

// lowest returns the lowest place of the parked rows that close a key.
func (p parkedRows) lowest(k storeapi.Key) (lowest int64, closed bool) {
	for _, r := range p {
		if r.key == k && k.Key != "" && (!closed || r.place < lowest) {
			lowest, closed = r.place, true
		}
	}
	return lowest, closed
}

// stops reports whether a row of a key is parked, or lies behind one that is.
func (p parkedRows) stops(k storeapi.Key, id int64) bool {
	lowest, closed := p.lowest(k)
	return closed && id >= lowest
}

// holds reports whether a parked row counts as a held row of a key.
func (p parkedRows) holds(k storeapi.Key) bool {
	for _, r := range p {
		if r.key == k && !r.scheduled {
			return true
		}
	}
	return false
}

// skip adds the parked rows to the rows in flight.
func (p parkedRows) skip(inFlight []storeapi.RowID) []storeapi.RowID {
	if len(p) == 0 {
		return inFlight
	}
	all := slices.Clone(inFlight)
	for id := range p {
		all = append(all, storeapi.IntID(id))
	}
	slices.SortFunc(all, func(a, b storeapi.RowID) int { return cmp.Compare(a.Int(), b.Int()) })
	return all
}

// park parks a row, or gives a parked one a new cause. others is the number of rows that are due
// before it and about to be promoted.
func (l *largeRows) park(ctx context.Context, tx transaction, id int64, c current, cause string, others int) error {
	r := parkedRow{current: c, place: id}
	if err := tx.QueryRowContext(ctx, l.db.sql(selectParked), id).Scan(&r.key.Topic, &r.key.Key, &r.since, &r.scheduled); err != nil {
		return err
	}
	if r.scheduled {
		last, err := l.db.sequence(ctx, tx)
		if err != nil {
			return err
		}
		r.place = last + int64(others) + 1
	}
	l.change(func(p parkedRows) {
		r.cause, r.place = cmp.Or(errclass.CleanText(cause, maxError), p[id].cause), cmp.Or(p[id].place, r.place)
		p[id] = r
	})
	return nil
}

// parkLarge parks those of the rows that cannot be written, and returns the others.
func (l *largeRows) parkLarge(ctx context.Context, tx transaction, ids []int64) (small []int64, err error) {
	found, err := l.findIDs(ctx, tx, ids)
	if err != nil {
		return nil, err
	}
	for _, id := range ids {
		if c := found[id]; c.size <= limits.Rewritable(ctx) {
			small = append(small, id)
		} else if err := l.park(ctx, tx, id, c, "", len(small)); err != nil {
			return nil, err
		}
	}
	return small, nil
}

// stillParked forgets the parked rows that are gone, or have no part above the given size,
// and returns the others.
func (l *largeRows) stillParked(ctx context.Context, tx transaction, above int64) (parkedRows, error) {
	parked := l.rows()
	if len(parked) == 0 {
		return parked, nil
	}
	found, err := l.findIDs(ctx, tx, parked.ids())
	if err != nil {
		return nil, err
	}
	for id, r := range parked {
		if c := found[id]; c != r.current || c.size <= above {
			l.change(func(p parkedRows) { delete(p, id) })
		}
	}
	return l.rows(), nil
}

// bounded is sql for a statement that keeps to the limits of ctx and leaves parked rows out.
func (l *largeRows) bounded(ctx context.Context, parked parkedRows, text string) string {
	text = strings.ReplaceAll(l.db.sql(text), noLimit, strconv.FormatInt(storeapi.LimitsOf(ctx).RowBytes, 10))
	if len(parked) > 0 {
		text = strings.ReplaceAll(text, noneParked, strings.Trim(intList(parked.ids()), "[]"))
	}
	if !l.measurable.Load() {
		text = withoutOctetLength.Replace(text)
	}
	return text
}

// withoutOctetLength rewrites a statement for a library before 3.43. There the length of a
// blob is known without loading it, but not that of a text.
var withoutOctetLength = func() *strings.Replacer {
	var pairs []string
	for _, c := range []string{"o.payload", "o.headers", "o.type", "o.content_type"} {
		pairs = append(pairs, "octet_length("+c+")",
			fmt.Sprintf("CASE typeof(%[1]s) WHEN 'blob' THEN length(%[1]s) ELSE length(CAST(%[1]s AS BLOB)) END", c))
	}
	return strings.NewReplacer(pairs...)
}()

// hasOctetLength reports whether a version of SQLite is 3.43 or later.
func hasOctetLength(version string) bool {
	var major, minor int
	_, err := fmt.Sscanf(version, "%d.%d", &major, &minor)
	return err == nil && (major > 3 || major == 3 && minor >= 43)
}

// withoutParkedKeys leaves out the keys that can send nothing because of a parked row.
func (l *largeRows) withoutParkedKeys(ctx context.Context, tx transaction, parked parkedRows, keys []storeapi.Key) (ready []storeapi.Key, err error) {
	for _, k := range keys {
		if _, closed := parked.lowest(k); closed || parked.holds(k) {
			var head sql.NullInt64
			if err := tx.QueryRowContext(ctx, l.bounded(ctx, parked, selectHead), k.Topic, k.Key).Scan(&head); err != nil {
				return nil, err
			}
			if !head.Valid || parked.stops(k, head.Int64) {
				continue
			}
		}
		ready = append(ready, k)
	}
	return ready, nil
}

// reportParked lists the parked rows as left out. The other counts do not include them.
func (r *report) reportParked() {
	blocked := map[storeapi.Key]bool{}
	for _, id := range r.parked.ids() {
		p := r.parked[id]
		reason := fmt.Sprintf("event %s has a part of %d bytes, too large for the relay's memory", p.event, p.size)
		if p.cause != "" {
			reason += " (" + p.cause + ")"
		}
		r.LeftOutEvents++
		r.LeftOut = append(r.LeftOut, driver.LeftOut{Events: 1, Reason: reason, Hint: fmt.Sprintf("raise relay.memory, or delete row %d", id)})
		r.OldestLeftOutSeconds = max(r.OldestLeftOutSeconds, r.age(p.since))
		if p.key.Key != "" {
			blocked[p.key] = true
		}
	}
	r.BlockedKeys += int64(len(blocked))
}

func (l *largeRows) findIDs(ctx context.Context, tx transaction, ids []int64) (rowsFound, error) {
	found := make(rowsFound, len(ids))
	var id int64
	var event string
	var c current
	into := []any{&id, &event, &c.generation, &c.topic, &c.size}
	err := sqldialect.ForEachRow(ctx, tx, l.bounded(ctx, nil, selectRefs), []any{intList(ids)}, into, func() {
		c.event, _ = parseID(event)
		found[id] = c
	})
	return found, err
}
