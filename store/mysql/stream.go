package mysql

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// stream implements relay.Stream with the rows of the binary log.
//
// The log may lack rows, and has rows that are not committed yet. So one statement lists the
// committed rows of their keys, and a row is returned only if
//
//   - it is in that list,
//   - it has the same event id, key, payload and counters there,
//   - no row of its key is held, and
//   - the relay has each earlier ready row of its key, or gets it now.
//
// A row that fails the first test waits for a moment. Anything else is a gap, which a fetch closes.
// So a row that the log misses waits for a sweep, but is never overtaken.
//
// The relay never runs Next beside Fetch, so only log needs a lock.
type stream struct {
	db       *client
	patience time.Duration
	log      logQueue
	layout   layout
	worth    streamWorth

	offers []offer
	gapAt  time.Time                 // of the last gap
	given  map[relay.RowID]outbox.ID // the relay has these rows, or has settled them
	// Of the last fetch:
	without []string
	paused  bool
	skew    time.Duration // of the server's clock
}

// offer is a row from the log.
type offer struct {
	relay.Row
	at time.Time
}

const (
	// streamRows is where a backlog begins, which fetches read with fairness between topics.
	streamRows = 500
	// streamPatience is the age at which a row is left to fetches. It may never become visible, or
	// may have been edited.
	streamPatience = 100 * time.Millisecond
	// sweepEvery is the default poll interval. A row that the log misses or delays, as behind a large
	// transaction, waits no longer than that.
	sweepEvery = 500 * time.Millisecond
	// soonest is the least wait for a fetch that the stream asks for.
	soonest = 5 * time.Millisecond
)

// fetched notes which rows the relay has after a fetch. If it drops any, it fetches again before Next.
func (st *stream) fetched(q relay.FetchQuery, f *relay.Fetched) {
	if q.Sweep && !f.More && st.log.holds(f.Rows) {
		f.Rows = nil // or the relay would take the log to be late, and poll
	}
	given := make(map[relay.RowID]outbox.ID, len(q.Skip)+len(f.Rows))
	for _, id := range q.Skip {
		if event, ok := st.given[id]; ok {
			given[id] = event
		}
	}
	for i := range f.Rows {
		given[f.Rows[i].ID] = f.Rows[i].EventID
	}
	st.given, st.without, st.paused, st.skew = given, slices.Clone(q.Without), len(f.Paused) > 0, time.Until(f.Now)
	if !q.Sweep && !f.More {
		st.worth.add(gapDebt)
	}
}

func (st *stream) isGiven(id relay.RowID, event outbox.ID) bool {
	known, ok := st.given[id]
	return ok && known == event
}

// Next implements relay.Stream.
func (st *stream) Next(ctx context.Context, rows int, bytes int64) (out relay.Tailed, err error) {
	out.Next = sweepEvery
	if !st.gapAt.IsZero() { // the fetches since may have come before the commit
		out.Next = min(out.Next, 2*time.Since(st.gapAt)+soonest)
	}
	ok, err := st.decode(ctx, st.log.take())
	ok = ok && st.given != nil && st.sift(&out)
	if ok && len(st.offers) > 0 {
		k, began := check{listsPauses: st.paused, left: len(st.given) + 2*streamRows}, time.Now()
		err = k.run(ctx, st.db, st.offers)
		st.worth.checked(len(st.offers), time.Since(began))
		out.Now, out.Paused = k.Now, k.Paused
		ok = err == nil && !k.unusual && st.take(&out, k.ready, max(rows, 1), cmp.Or(bytes, math.MaxInt64))
	}
	if !ok {
		st.offers, st.gapAt = nil, time.Now()
		return relay.Tailed{Gap: true}, wrap("check rows of the binary log", err)
	}
	return out, nil
}

// decode adds a batch to the offers. It reports false for a gap.
func (st *stream) decode(ctx context.Context, b logBatch) (bool, error) {
	d := newDecoder(ctx)
	for i, t := range b.transactions {
		own, err := st.layout.isOwn(ctx, st.db, string(t.Table[:]))
		if !own {
			return false, err
		}
		for _, values := range t.Rows {
			r, ok := decodeLogged(&d, t.Types, values)
			if !ok {
				return false, nil
			}
			st.offers = append(st.offers, offer{r, b.times[i]})
		}
	}
	return !b.missed, nil
}

// sift drops the offers that the relay does not want now. It reports false for a gap.
func (st *stream) sift(out *relay.Tailed) bool {
	var size int64
	st.offers = slices.DeleteFunc(st.offers, func(o offer) bool {
		if o.Available.After(o.Queued) {
			wait := max(min(time.Until(o.Available), limits.LongestNext)-st.skew, soonest)
			out.Next = min(out.Next, wait)
			return true
		}
		size += rules.RowSize(&o.Row)
		return st.isGiven(o.ID, o.EventID) || slices.Contains(st.without, o.Topic)
	})
	isOld := func(o offer) bool { return time.Since(o.at) > st.patience }
	return len(st.offers) <= streamRows && size <= st.log.limit && !slices.ContainsFunc(st.offers, isOld)
}

// take moves the offers that are ready into out, in the order of a fetch. It reports false for a gap.
func (st *stream) take(out *relay.Tailed, ready map[relay.RowID]summary, rows int, bytes int64) bool {
	slices.SortFunc(st.offers, func(a, b offer) int { return cmp.Compare(a.ID.Int(), b.ID.Int()) })
	budget, last := rules.Budget{Left: bytes}, map[relay.Key]int64{}
	var left []offer
	for _, o := range st.offers {
		listed, visible := ready[o.ID]
		if visible && listed != summaryOf(&o.Row) {
			return false
		}
		out.More = out.More || visible && (len(out.Rows) == rows || !budget.Take(rules.RowSize(&o.Row)))
		if !visible || out.More {
			left = append(left, o)
			continue
		}
		delete(ready, o.ID)
		out.Rows, last[o.Key] = append(out.Rows, o.Row), o.ID.Int()
	}
	for id, r := range ready {
		if highest, sent := last[r.key]; sent && r.key.Key != "" && id.Int() < highest && !st.isGiven(id, r.event) {
			return false
		}
	}
	for i := range out.Rows {
		st.given[out.Rows[i].ID] = out.Rows[i].EventID
	}
	st.offers, out.Waiting = left, len(left) > 0 && !out.More
	return true
}
