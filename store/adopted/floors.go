package adopted

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/adopted/internal/dialect"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/xslices"
)

// # Floors
//
// A row's position is its value in the column that orders the table. A row is open until it
// is sent or becomes a dead letter. Time or an UPDATE can make any open row eligible, so that
// includes rows that are held, scheduled, invalid, outside Config.Where or in another status.
//
// The package horizon proves that no row can still appear up to a position. Below that, a
// read skips only rows that were seen to have ended. The table has one floor for all topics
// and lanes, with a list of the few open rows below it, the stragglers.
//
// Each such read is followed by the check of the package horizon. Rows need not have an
// identity here, so the edge lies below the floor, and must have no open row but stragglers.
//
// A row that has ended and is made unsent again is a replay, for which no order is promised.
// Below the edge, it waits until the relay asks for floors from scratch. So does a row that
// is inserted with an explicit low position, which is why floors are off by default.

const (
	// maxStragglers bounds the open rows that a floor passes. It stops at the next one.
	maxStragglers = 256
	// walkRows bounds one search for open rows that the index of unsent rows may lack.
	walkRows = 100_000
	// stuckWalkRows replaces that until a floor rises again. It is enough to pass an open row.
	stuckWalkRows = 4 * horizon.EdgeIDs
	// timeoutRest is how many times longer than a search that timed out the rest after it is.
	timeoutRest = 10
)

var errNoFloor = errors.New("no floor is proven")

var _ storeapi.Floorer = (*Store)(nil)

// Floors implements storeapi.Floorer, for a writable table in PostgreSQL that is ordered by a
// column from its own sequence. For any other table, or without [Config].Floors, it proves nothing.
//
// The floor stays in the store. A fetch that passes the result back uses the latest one.
func (s *Store) Floors(ctx context.Context, q storeapi.FloorQuery) (map[string]storeapi.RowID, storeapi.RowID, error) {
	sess, err := s.open()
	if err != nil || sess.floors.position == "" {
		return nil, storeapi.RowID{}, err
	}
	f, err := sess.floors.tryRaise(ctx, q.Floors == nil)
	if errors.Is(err, errNoFloor) {
		return nil, storeapi.RowID{}, nil
	} else if err != nil {
		return nil, storeapi.RowID{}, s.pool.Wrap("find the floor of", err)
	}
	return map[string]storeapi.RowID{}, f.horizon.High(), nil
}

// floor says where the open rows are. It never changes. A nil *floor rules out no row.
type floor struct {
	horizon    horizon.Horizon
	from       int64   // at most one above the horizon
	stragglers []int64 // the positions of the open rows below from, in ascending order
	stuck      bool    // open rows have kept it from rising
}

// floors proves and checks the floor of a table.
type floors struct {
	pool    *pool.Pool
	table   *query.Table
	backlog *query.Backlog

	column   string
	position string // SQL for the column; "" if the table can have no floor
	open     string // the condition that a row is open

	raising   sync.Mutex
	restUntil time.Time // under raising

	proof  horizon.Proof
	latest atomic.Pointer[floor]
	wanted atomic.Bool // the last fetch had floors, so other reads use them too
}

func newFloors(p *pool.Pool, t *query.Table, b *query.Backlog, allowed bool) *floors {
	fs := &floors{pool: p, table: t, backlog: b, column: t.OrderColumn()}
	if fs.column == "" && t.ID.Integers() {
		fs.column = t.ID.Key[0].Name
	}
	c, indexed := t.Column(fs.column), slices.Contains(t.Catalog.Predicates[fs.column], "")
	if !allowed || t.Dialect.Sequence == "" || t.ReadOnly() || t.ByTime || c.Kind != dialect.KindInt || !c.Serial || c.Nullable || !indexed {
		return fs
	}
	fs.position, fs.open = t.Ref(c.Name), t.State.Open()
	return fs
}

// obstacle says why no proof can succeed, or returns "". A sequence that was never used says
// nothing, so an empty table passes.
func (fs *floors) obstacle(ctx context.Context) (string, error) {
	switch {
	case fs.table.Dialect.Sequence == "":
		return "it is not in PostgreSQL", nil
	case fs.table.ReadOnly():
		return "its mapping is read-only", nil
	case fs.position == "":
		return "it is not ordered by a serial or identity column that is NOT NULL and leads an index of all rows", nil
	}
	switch o, err := fs.observe(ctx, nil); {
	case err != nil || o.Drawn > 0:
		return "", err
	case o.Table == "":
		return "column " + fs.column + " does not own its sequence, or the table is a partition, or has foreign partitions or inheriting tables", nil
	}
	empty, err := sqldialect.Collect(ctx, fs.pool.DB, "SELECT max("+fs.position+") IS NULL FROM "+fs.table.Name+" t", nil, sqldialect.Value[bool])
	if err != nil || slices.Contains(empty, true) {
		return "", err
	}
	return `its sequence needs CACHE 1 and INCREMENT 1, and the relay needs SELECT on it (see "postrider grants")`, nil
}

// findings reports a floor in use that open rows keep far below the horizon.
func (fs *floors) findings(source string) []driver.Finding {
	f := fs.current()
	if f == nil || !fs.wanted.Load() || !f.stuck || f.from > f.horizon.ID-stuckWalkRows {
		return nil
	}
	return []driver.Finding{{
		Problem: fmt.Sprintf("the floor of table %s does not rise, because more than %d old rows are unsent, so an old snapshot slows fetches down", source, maxStragglers),
		Hint:    "this ends once a backlog is delivered; mark or delete old rows that will never be sent",
	}}
}

// tryRaise is raise, but also returns errNoFloor after a timeout or a denial.
func (fs *floors) tryRaise(ctx context.Context, rescan bool) (*floor, error) {
	fs.raising.Lock()
	defer fs.raising.Unlock()
	began := time.Now()
	if began.Before(fs.restUntil) {
		return nil, errNoFloor
	}
	bounded, cancel := pool.WithOptionalTimeout(ctx)
	defer cancel()
	f, err := fs.raise(bounded, rescan)
	if err != nil && ctx.Err() == nil && (bounded.Err() != nil || sqlcode.Of(err) == sqlcode.Timeout) {
		fs.restUntil, err = time.Now().Add(timeoutRest*time.Since(began)), errNoFloor
	}
	if fs.table.Dialect.IsDenied(err) {
		err = errNoFloor
	}
	return f, err
}

// raise computes a new floor, or returns errNoFloor. With rescan it also looks for rows
// that have become unsent below the last one.
func (fs *floors) raise(ctx context.Context, rescan bool) (*floor, error) {
	last := fs.current()
	now, err := fs.observe(ctx, last)
	if err != nil {
		return nil, err
	}
	if last != nil && !fs.proof.Check(last.horizon, now) {
		last = nil
	}
	if now.Drawn <= 0 {
		fs.proof.Revoke()
		return nil, errNoFloor
	}
	writers, err := fs.table.Dialect.Writers(ctx, fs.pool.DB, fs.table.Name, false)
	if err != nil {
		return nil, err
	}
	h, proven := fs.proof.Advance(now, writers)
	if !proven { // an open writer stops the horizon, but the floor may still rise up to it
		h = fs.proof.Current()
	}
	if h.ID <= 0 || h.ID == math.MaxInt64 {
		return nil, errNoFloor
	}
	next, err := fs.search(ctx, cmp.Or(last, &floor{from: math.MinInt64}), h, rescan)
	if err != nil {
		return nil, err
	}
	// The new floor builds on the last one, which must therefore have held until now.
	if now, err = fs.observe(ctx, last); err != nil {
		return nil, err
	}
	if last != nil && !fs.proof.Check(last.horizon, now) || !fs.proof.Accept(h, now) {
		return nil, errNoFloor
	}
	fs.latest.Store(next)
	return next, nil
}

// search finds the open rows up to a horizon, among those that the last floor leaves.
func (fs *floors) search(ctx context.Context, last *floor, h horizon.Horizon, rescan bool) (*floor, error) {
	next := &floor{horizon: h, from: h.ID + 1}
	above := func() string {
		return fmt.Sprintf("%s >= %d AND %[1]s < %[3]d", fs.position, last.from, next.from)
	}
	err := fs.pool.Query(ctx, func(db sqldialect.Querier) error {
		lowest := func(condition string, skip, limit int) ([]int64, error) {
			return sqldialect.Collect(ctx, db, fmt.Sprintf("SELECT %s FROM %s t WHERE %s ORDER BY %[1]s LIMIT %[4]d OFFSET %d",
				fs.position, fs.table.Name, condition, limit, skip), nil, sqldialect.Value[int64])
		}
		open := fs.open
		if open != fs.backlog.Filtered() { // no index of unsent rows is known to have them all
			walk := walkRows
			if last.stuck {
				walk = stuckWalkRows
			}
			end, err := lowest(above(), walk, 1)
			if err != nil {
				return err
			}
			next.from, open = slices.Min(append(end, next.from)), query.Likely(open)
		}
		conditions := []string{above() + " AND " + open}
		if last.split() {
			conditions = append(conditions, fs.among(last.stragglers, fs.open))
		}
		if rescan && last.from > math.MinInt64 {
			conditions = append(conditions, fmt.Sprintf("%s < %d AND %s", fs.position, last.from, fs.backlog.Filtered()))
		}
		for _, condition := range conditions {
			found, err := lowest(condition, 0, maxStragglers+1)
			if err != nil {
				return err
			}
			next.add(found)
		}
		return nil
	})
	// Open rows just below the floor are mostly in flight. To begin at them saves each read a statement.
	if i, _ := slices.BinarySearch(next.stragglers, next.edge()); i < len(next.stragglers) {
		next.from, next.stragglers = next.stragglers[i], next.stragglers[:i]
	}
	next.stuck = next.from <= last.from && next.from <= h.ID
	return next, err
}

// add takes the lowest open rows of one search. More than maxStragglers mean that it was cut off.
func (f *floor) add(found []int64) {
	if len(found) > maxStragglers {
		f.from = min(f.from, found[maxStragglers])
	}
	all := slices.Compact(slices.Sorted(slices.Values(append(found, f.stragglers...))))
	if len(all) > maxStragglers {
		f.from = min(f.from, all[maxStragglers])
	}
	f.stragglers = slices.DeleteFunc(all, func(position int64) bool { return position >= f.from })
}

// edge returns the lowest position that a check looks at.
func (f *floor) edge() int64 { return max(f.from, math.MinInt64+horizon.EdgeIDs) - horizon.EdgeIDs }

// among returns a condition for rows at some positions. It hides the index of unsent rows from
// the planner, which takes that for empty and would read all of it.
func (fs *floors) among(positions []int64, condition string) string {
	list := xslices.Map(positions, func(n int64) string { return strconv.FormatInt(n, 10) })
	return fs.position + " IN (" + strings.Join(list, ", ") + ") AND " + query.Likely(condition)
}

// observe reads the state of the table and its sequence. The edge has the rows that f would hide.
//
// It runs outside any transaction, because it locks the sequence as a writer does.
func (fs *floors) observe(ctx context.Context, f *floor) (o horizon.Observation, err error) {
	edge := "''"
	if f != nil {
		edge = fmt.Sprintf("(SELECT coalesce(string_agg(CAST(%s AS text), ' '), '') FROM %s t WHERE %[1]s >= %[3]d AND %[1]s < %[4]d AND %s)",
			fs.position, fs.table.Name, f.edge(), f.from, query.Likely(fs.open))
	}
	text := "SELECT s.*, " + edge + " FROM (" + fs.table.Dialect.Sequence + ") s"
	var open string
	err = sqldialect.ForEachRow(ctx, fs.pool.DB, text, []any{fs.table.Name, fs.column}, []any{&o.Table, &o.Drawn, &open}, func() {
		o.Edge = map[outbox.ID]bool{}
		for text := range strings.FieldsSeq(open) {
			if position, _ := strconv.ParseInt(text, 10, 64); !slices.Contains(f.stragglers, position) {
				var row outbox.ID
				binary.BigEndian.PutUint64(row[8:], uint64(position))
				o.Edge[row] = true
			}
		}
	})
	return o, err
}

// current returns the latest floor, unless it was revoked.
func (fs *floors) current() *floor {
	if f := fs.latest.Load(); f != nil && f.horizon.Epoch == fs.proof.Current().Epoch {
		return f
	}
	return nil
}

// read runs a read with the floor if that is wanted, and again with nil if it no longer holds.
func (fs *floors) read(ctx context.Context, wanted bool, read func(*floor) error) error {
	if f := fs.current(); wanted && f != nil {
		if err := read(f); err != nil {
			return err
		}
		o, err := fs.observe(ctx, f) // last, so that it sees every row that the read has passed over
		if fs.table.Dialect.IsDenied(err) {
			fs.proof.Revoke()
		} else if err != nil || fs.proof.Check(f.horizon, o) {
			return err
		}
	}
	return read(nil)
}

// split reports whether a read takes two scans.
func (f *floor) split() bool { return f != nil && len(f.stragglers) > 0 }

// scans returns the scans for open rows that meet a condition. No row is in two of them.
func (fs *floors) scans(f *floor, condition string) []query.Scan {
	from, order := " FROM "+fs.table.Name+" t WHERE ", fs.table.Order()
	if f == nil {
		return []query.Scan{{From: from + condition, Order: order}}
	}
	ways := []query.Scan{{From: fmt.Sprintf("%s%s >= %d AND %s", from, fs.position, f.from, condition), Order: order}}
	if f.split() {
		ways = append(ways, query.Scan{From: from + fs.among(f.stragglers, condition), Order: order})
	}
	return ways
}

// above returns the backlog whose scans use a floor.
func (fs *floors) above(f *floor) *query.Backlog {
	if f == nil {
		return fs.backlog
	}
	b := *fs.backlog
	b.Tracker = flooredTracker{b.Tracker, fs.scans(f, b.Filtered())}
	return &b
}

type flooredTracker struct {
	query.Tracker
	scans []query.Scan
}

func (t flooredTracker) Scans(context.Context, sqldialect.Querier) ([]query.Scan, error) {
	return t.scans, nil
}
