package adopted

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/store/adopted/internal/pool"
	"github.com/postrider/postrider/store/adopted/internal/query"
	"github.com/postrider/postrider/store/adopted/internal/recent"
)

// rivalDetector notices that another program marks or deletes the table's rows, such as the
// application's former dispatcher. There are two signs: a row ends while the relay publishes it, or
// one of the newest rows is marked although the relay never had it.
//
// Other Postrider relays leave the same signs, so only rows of this relay's share count, and only
// while that share and the set of relays stay the same.
type rivalDetector struct {
	seen recent.Flag

	mu     sync.Mutex
	shared bool                       // other relays are alive
	lanes  driver.Lanes               // this relay's share
	failed bool                       // a settlement failed, and may have committed all the same
	marked map[storeapi.RowID]bool    // the last sample, or nil if it no longer applies
	lowest *query.Row                 // the last row of that sample, if the table had more
	had    [2]map[storeapi.RowID]bool // the rows settled since the last sample, and before it
	next   time.Time                  // when the next sample is allowed
}

const (
	// sampleRows is how many of the newest rows a sample has.
	sampleRows = 100
	// sampleRest is how many times longer than a slow sample the rest after it is.
	sampleRest = 200
	// maxHad bounds memory. A busier relay goes by the first sign alone.
	maxHad = 50_000
	// labelSent is the label of a sampled row that is marked as sent.
	labelSent = "sent"
)

func (r *rivalDetector) setMembers(n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shared != (n > 1) {
		r.shared, r.marked = n > 1, nil
	}
}

// setLanes records the lanes of a fetch; nil is all of them.
func (r *rivalDetector) setLanes(of *driver.Lanes) {
	lanes := storeapi.AllLanes
	if of != nil {
		lanes = *of
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lanes != lanes && r.shared {
		r.marked = nil
	}
	r.lanes = lanes
}

// settling records rows before this relay marks them.
func (r *rivalDetector) settling(refs []storeapi.Ref) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.had[0]) > maxHad {
		r.marked, r.had[0], r.had[1] = nil, nil, r.had[0]
	}
	if r.had[0] == nil {
		r.had[0] = map[storeapi.RowID]bool{}
	}
	for _, ref := range refs {
		r.had[0][ref.ID] = true
	}
}

// settled records the result of a settlement. vanished says that a delivered row had ended already.
func (r *rivalDetector) settled(vanished bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err == nil && vanished && !r.failed && (!r.shared || r.marked != nil) {
		r.seen.Raise()
	}
	r.failed = err != nil
}

// findings takes a sample if one is due, and reports a recent sign.
func (r *rivalDetector) findings(ctx context.Context, sess *session, joined bool) ([]driver.Finding, error) {
	if sess.cursor != nil || !joined {
		return nil, nil
	}
	if err := r.sample(ctx, sess); err != nil || !r.seen.Raised() {
		return nil, err
	}
	return []driver.Finding{{
		Problem: "table " + sess.table.Source + ": something else marks its rows as sent or deletes them, and rows that it marks or deletes first are never sent",
		Hint:    "turn off the application's own dispatcher or completion of events, or exclude its rows with where",
	}}, nil
}

func (r *rivalDetector) sample(ctx context.Context, sess *session) (err error) {
	began := time.Now()
	r.mu.Lock()
	due := !began.Before(r.next)
	r.mu.Unlock()
	if !due {
		return nil
	}
	bounded, cancel := pool.WithOptionalTimeout(ctx)
	defer cancel()
	var rows []query.Row
	if !sess.table.Deletes() {
		rows, err = newestRows(bounded, sess)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if took := time.Since(began); took > slowCount/5 {
		r.next = began.Add(sampleRest * took)
	}
	if err == nil {
		r.compare(rows)
	} else if ctx.Err() == nil && bounded.Err() != nil {
		return nil
	}
	return err
}

// compare looks for rows that were marked since the last sample, and keeps the new one.
func (r *rivalDetector) compare(rows []query.Row) {
	marked := map[storeapi.RowID]bool{}
	for _, f := range rows {
		marked[f.ID] = f.Label != ""
		was, sampled := r.marked[f.ID]
		fresh := r.marked != nil && f.Label == labelSent && !was && (sampled || r.lowest == nil || f.Place > r.lowest.Place)
		ours := !r.shared || r.lanes.Has(storeapi.LaneOf(f.Key.Key, f.EventID))
		if fresh && ours && !r.had[0][f.ID] && !r.had[1][f.ID] {
			r.seen.Raise()
		}
	}
	r.marked, r.lowest, r.had[0], r.had[1] = marked, nil, nil, r.had[0]
	if len(rows) == sampleRows {
		r.lowest = &rows[sampleRows-1]
	}
}

// newestRows returns the last rows in the order. The label is empty for a row without a mark.
func newestRows(ctx context.Context, sess *session) ([]query.Row, error) {
	m := sess.table.Mapping
	order := sess.table.Ref(cmp.Or(sess.table.OrderColumn(), sess.table.ID.Key[0].Name))
	way := sess.table.Sorted(order+" IS NOT NULL"+sess.table.AndWhere(), order)
	text := fmt.Sprintf("SELECT %s, %s, %s, %s, %s, CASE WHEN %s THEN '' WHEN %s THEN 'dead' ELSE '%s' END"+
		" FROM (SELECT t.*%s ORDER BY %s DESC LIMIT %d) t",
		sess.table.ID.Raw(), sess.table.Text(m.EventID), sess.table.TimeText(m.CreatedAt), sess.table.Text(m.OrderBy),
		sess.table.Key(), sess.table.State.Undelivered(), sess.table.IsDead(), labelSent,
		way.From+sess.table.AndValid(), way.Order, sampleRows)
	rows, err := pool.Collect(ctx, sess.pool, text, nil, func(scan sqldialect.Scan) (f query.Row, err error) {
		var event string
		if err := scan(&f.RawID, &event, &f.CreatedText, &f.Ordinal, &f.Key.Key, &f.Label); err != nil {
			return f, err
		}
		f.ID, _ = sess.table.ID.Parse(f.RawID)
		sess.table.Identify(&f, event)
		sess.table.Locate(&f)
		return f, nil
	})
	slices.SortFunc(rows, func(a, b query.Row) int { return query.Compare(&b, &a) })
	return rows, err
}
