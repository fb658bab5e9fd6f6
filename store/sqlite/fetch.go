package sqlite

import (
	"context"
	"database/sql"
	"encoding/json"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/sql/sqldialect"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/limits"
	"github.com/postrider/postrider/store/internal/rules"
)

// A fetch is one read transaction, so one snapshot, in two passes:
//
//  1. per topic, the lowest ids, read from the hot index alone. Ids in flight
//     are passed over here, in Go: a sorted list against a sorted list, 0.2 µs
//     an id. (As `NOT IN (SELECT value FROM json_each(…))` 10,000 ids cost 6 ms
//     for each topic.)
//  2. the rows of these ids, taking turns between the topics, until a bound is
//     met. A bound in bytes that is met early so costs each topic its share.
//
// maxTopics bounds the first pass where an application uses topics like keys;
// the next fetch goes on behind the last topic visited.
const maxTopics = 1000

// maxDue bounds Fetched.Due.
const maxDue = 256

// fetcher reads the next ready rows, and gives each topic its turn.
type fetcher struct {
	db    *client
	large *largeRows

	topics topicCursor // where a fetch that could not visit all topics goes on
}

// topicCursor is where the next fetch begins, if the last one could not visit
// every topic.
type topicCursor struct {
	sync.Mutex
	after string
	turn  int // whose turn it is to get the odd rows
}

// Fetch implements [storeapi.Store].
func (s *Store) Fetch(ctx context.Context, q storeapi.FetchQuery) (storeapi.Fetched, error) {
	var out storeapi.Fetched
	var seq int64
	before := s.db.seen()
	err := s.db.read(ctx, func(tx transaction) (err error) {
		out = storeapi.Fetched{}
		if seq, err = s.db.witness(ctx, tx, before); err != nil {
			return err
		}
		var ms int64
		if err = tx.QueryRowContext(ctx, selectNow).Scan(&ms); err != nil {
			return err
		}
		out.Now = fromMillis(ms)
		if out.Paused, err = s.fetcher.paused(ctx, tx, q.WithoutRecords); err != nil {
			return err
		}
		if q.Lanes != nil && q.Lanes.Len() == 0 {
			return nil
		}
		parked, err := s.large.stillParked(ctx, tx, limits.Rewritable(ctx))
		if err != nil {
			return err
		}
		if err = s.fetcher.waiting(ctx, tx, q, parked, ms, &out); err != nil {
			return err
		}
		if out.Probed, err = probe(ctx, tx, s.db.sql(selectProbed), q.Probe); err != nil {
			return err
		}
		return s.fetcher.rows(ctx, tx, q, parked, &out)
	})
	if err != nil {
		return storeapi.Fetched{}, s.db.explain("fetch from outbox", err)
	}
	out.Server = s.db.identity()
	switch {
	case q.Disarm:
		s.bell.disarm()
	case q.Arm > 0 && len(out.Rows) == 0 && len(out.Closed) == 0:
		s.bell.arm(q.Arm, seq)
		out.Armed = true
	}
	return out, nil
}

func (fe *fetcher) rows(ctx context.Context, tx transaction, q storeapi.FetchQuery, parked parkedRows, out *storeapi.Fetched) error {
	q.Skip = parked.skip(q.Skip)
	ids, more, err := fe.nextIDs(ctx, tx, q)
	if err != nil || len(ids) == 0 {
		return err
	}
	out.More = more
	rows, err := tx.QueryContext(ctx, fe.large.bounded(ctx, nil, selectRows), intList(ids))
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // Err tells
	left := rules.Budget{Left: q.Bytes}
	for rows.Next() {
		var closed bool
		row, err := scanRow(ctx, rows, &closed)
		if err != nil {
			return err
		}
		if closed || parked.stops(row.Key, row.ID.Int()) {
			out.Closed = append(out.Closed, storeapi.Row{Ref: row.Ref, Key: row.Key})
			continue
		}
		if q.Bytes > 0 && !left.Take(rules.RowSize(&row)+int64(len(row.Topic))) { // Each row has a copy of its topic.
			out.More = true
			break
		}
		out.Rows = append(out.Rows, row)
	}
	if err := rows.Err(); err != nil {
		return err
	}
	// Taking turns mixed the topics; each of them is ascending already.
	slices.SortStableFunc(out.Rows, byTopic)
	slices.SortStableFunc(out.Closed, byTopic)
	return nil
}

// nextIDs is the first pass. It visits further topics until it finds a row or has seen them all,
// so that topics which are paused or in flight delay no other.
func (fe *fetcher) nextIDs(ctx context.Context, tx transaction, q storeapi.FetchQuery) ([]int64, bool, error) {
	without, visited := map[string]bool{}, map[string]bool{}
	for _, topic := range q.Without {
		without[topic] = true
	}
	for {
		topics, cut, err := fe.visit(ctx, tx)
		if err != nil {
			return nil, false, err
		}
		var wanted []string
		for _, topic := range topics {
			if visited[topic] {
				cut = false
			} else if !without[topic] {
				wanted = append(wanted, topic)
			}
			visited[topic] = true
		}
		ids, more, err := fe.lowest(ctx, tx, q, fe.topics.rotate(wanted))
		if err != nil || len(ids) > 0 || !cut {
			return ids, more || cut, err
		}
	}
}

// rotate puts another topic first each time.
func (c *topicCursor) rotate(topics []string) []string {
	if len(topics) < 2 {
		return topics
	}
	c.Lock()
	defer c.Unlock()
	c.turn++
	first := c.turn % len(topics)
	return slices.Concat(topics[first:], topics[:first])
}

// visit returns the topics to read and whether there were more than that.
func (fe *fetcher) visit(ctx context.Context, tx transaction) (topics []string, cut bool, err error) {
	fe.topics.Lock()
	after := fe.topics.after
	fe.topics.Unlock()
	topics, err = readColumn[string](ctx, tx, fe.db.sql(selectTopics), after, maxTopics)
	if err != nil {
		return nil, false, err
	}
	cut = len(topics) == maxTopics
	if after != "" {
		first, err := readColumn[string](ctx, tx, fe.db.sql(selectTopics), "", maxTopics-len(topics))
		if err != nil {
			return nil, false, err
		}
		for _, t := range first {
			if t > after {
				break
			}
			topics = append(topics, t)
		}
		cut = len(topics) == maxTopics
	}
	fe.topics.Lock()
	fe.topics.after = ""
	if cut {
		fe.topics.after = topics[len(topics)-1]
	}
	fe.topics.Unlock()
	return topics, cut, nil
}

// lowest returns the lowest ids of each topic that are not in flight, at most
// q.Rows together, the topics taking turns.
func (fe *fetcher) lowest(ctx context.Context, tx transaction, q storeapi.FetchQuery, topics []string) (ids []int64, more bool, err error) {
	tx, release := prepareOnce(tx)
	defer release()
	skip := rules.Integers(q.Skip)
	found := make([][]int64, len(topics))
	after := make([]int64, len(topics))
	open := make([]int, 0, len(topics)) // topics that may have more
	for i := range topics {
		open = append(open, i)
	}
	// What a topic does not use of its share is shared out again.
	for left := q.Rows; left > 0 && len(open) > 0; {
		share := max(1, left/len(open))
		var still []int
		for n, i := range open {
			want := min(share, left)
			if want == 0 {
				still = append(still, open[n:]...)
				break
			}
			got, err := fe.idsOf(ctx, tx, topics[i], q.WithoutKeys[topics[i]], after[i], skip, want)
			if err != nil {
				return nil, false, err
			}
			found[i] = append(found[i], got...)
			left -= len(got)
			if len(got) == want {
				after[i] = got[len(got)-1]
				still = append(still, i)
			}
		}
		open = still
	}
	for i := 0; ; i++ {
		n := len(ids)
		for t := range found {
			if i < len(found[t]) {
				ids = append(ids, found[t][i])
			}
		}
		if len(ids) == n {
			return ids, len(open) > 0, nil
		}
	}
}

// idsOf returns up to want ids of a topic above after that are neither of the given keys
// nor in skip, which is ascending.
func (fe *fetcher) idsOf(ctx context.Context, tx transaction, topic string, keys []string, after int64, skip []int64, want int) ([]int64, error) {
	query, args := selectIDs, []any{topic, after}
	if len(keys) > 0 {
		list, err := json.Marshal(keys)
		if err != nil {
			return nil, err
		}
		query, args = selectOtherIDs, append(args, string(list))
	}
	rows, err := tx.QueryContext(ctx, fe.db.sql(query), args...)
	if err != nil {
		return nil, err
	}
	defer rows.Close() //nolint:errcheck // Err tells
	next, _ := slices.BinarySearch(skip, after)
	var ids []int64
	for len(ids) < want && rows.Next() {
		var id int64
		if err := rows.Scan(&id); err != nil {
			return nil, err
		}
		for next < len(skip) && skip[next] < id {
			next++
		}
		if next < len(skip) && skip[next] == id {
			continue
		}
		ids = append(ids, id)
	}
	return ids, rows.Err()
}

// waiting finds what is due or will be: retries and scheduled events.
func (fe *fetcher) waiting(ctx context.Context, tx transaction, q storeapi.FetchQuery, parked parkedRows, ms int64, out *storeapi.Fetched) error {
	var retry, available sql.NullInt64
	err := tx.QueryRowContext(ctx, fe.large.bounded(ctx, parked, selectNext), ms).Scan(&retry, &available, &out.Scheduled)
	if err != nil {
		return err
	}
	for _, next := range []sql.NullInt64{retry, available} {
		if d := limits.Wait(max(next.Int64-ms, 1), time.Millisecond); next.Valid && (out.Next == 0 || d < out.Next) {
			out.Next = d
		}
	}
	// What lies too far ahead was written by a clock that has since been set
	// back, and counts as due.
	far := fe.db.cfg.far(ctx, ms)
	for _, span := range [][2]int64{{math.MinInt64, ms}, {far, math.MaxInt64}} {
		if err := fe.due(ctx, tx, q, parked, span, out); err != nil {
			return err
		}
	}
	return nil
}

func (fe *fetcher) due(ctx context.Context, tx transaction, q storeapi.FetchQuery, parked parkedRows, span [2]int64, out *storeapi.Fetched) error {
	rows, err := tx.QueryContext(ctx, fe.large.bounded(ctx, parked, selectDue), span[0], span[1])
	if err != nil {
		return err
	}
	defer rows.Close() //nolint:errcheck // Err tells
	for len(out.Due) < maxDue && rows.Next() {
		var k storeapi.Key
		var id int64
		if err := rows.Scan(&k.Topic, &k.Key, &id); err != nil {
			return err
		}
		if slices.Contains(q.Without, k.Topic) || parked.stops(k, id) {
			continue
		}
		if k.Key == "" && slices.Contains(out.Due, k) {
			continue
		}
		out.Due = append(out.Due, k)
	}
	return rows.Err()
}

// SetPaused implements [storeapi.Pauser].
func (s *Store) SetPaused(ctx context.Context, c storeapi.Control) error {
	return s.db.explain("pause in outbox", s.db.execDurably(ctx, insertControl, c.Kind, c.Name, c.By, c.Reason))
}

func (fe *fetcher) paused(ctx context.Context, tx transaction, withoutRecords bool) ([]storeapi.Control, error) {
	if withoutRecords {
		return readControls(ctx, tx, fe.db.sql(selectPauses))
	}
	return readControls(ctx, tx, fe.db.sql(selectControl))
}

// Probe implements [storeapi.Prober].
func (s *Store) Probe(ctx context.Context, ids []storeapi.RowID) (map[storeapi.RowID]storeapi.Ref, error) {
	var probed map[storeapi.RowID]storeapi.Ref
	err := s.db.read(ctx, func(tx transaction) (err error) {
		probed, err = probe(ctx, tx, s.db.sql(selectProbed), ids)
		return err
	})
	return probed, s.db.explain("probe ids of outbox", err)
}

// probe returns [storeapi.Fetched].Probed. query is selectProbed.
func probe(ctx context.Context, tx transaction, query string, ids []storeapi.RowID) (map[storeapi.RowID]storeapi.Ref, error) {
	probed := horizon.Absent(ids)
	if len(ids) == 0 {
		return probed, nil
	}
	var id int64
	var event string
	err := sqldialect.ForEachRow(ctx, tx, query, []any{intList(rules.Integers(ids))}, []any{&id, &event}, func() {
		ref := storeapi.Ref{ID: storeapi.IntID(id)}
		ref.EventID, _ = parseID(event)
		probed[ref.ID] = ref
	})
	return probed, err
}
