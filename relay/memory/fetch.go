package memory

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

// maxDue bounds the due keys of one fetch.
const maxDue = 256

// fetch reads one snapshot: the candidates are the ready rows that the query
// asks for, ranked within their topic; the bounds cut them in the order of
// rank, so that no topic waits for another's backlog.
func (d *Database) fetch(q storeapi.FetchQuery, v view) storeapi.Fetched {
	now := v.now
	out := storeapi.Fetched{Server: d.identity, Now: now, Paused: d.tables.told(q.WithoutRecords)}
	heads := d.tables.heads()
	out.Probed = d.tables.probe(q.Probe)
	if q.High.Hi != d.rewrites {
		q.Floors = nil
	}

	skip := make(map[storeapi.RowID]bool, len(q.Skip))
	for _, id := range q.Skip {
		skip[id] = true
	}
	withoutKeys := map[storeapi.Key]bool{}
	for topic, keys := range q.WithoutKeys {
		for _, key := range keys {
			withoutKeys[storeapi.Key{Topic: topic, Key: key}] = true
		}
	}
	type candidate struct {
		*record
		rank int
	}
	var candidates []candidate
	ranks := map[string]int{}
	for _, r := range d.tables.rows {
		if !r.ready() || !wanted(&q, r) || withoutKeys[r.Row.Key] {
			continue
		}
		rank := ranks[r.Topic] // one row beyond the bound shows that there are more
		if rank > max(q.Rows, 1) || skip[r.ID] || belowFloor(q, r) {
			continue
		}
		ranks[r.Topic]++
		candidates = append(candidates, candidate{r, rank})
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.rank, b.rank) })

	var bytes int64
	for i, c := range candidates {
		bytes += (&record{Row: c.within(v)}).size()
		if i > 0 && (i >= q.Rows || q.Bytes > 0 && bytes > q.Bytes) {
			out.More = true
			break
		}
		if heads[c.Row.Key] != nil {
			out.Closed = append(out.Closed, storeapi.Row{Ref: c.Ref, Key: c.Row.Key})
		} else {
			out.Rows = append(out.Rows, c.load(v))
		}
	}

	out.Due, out.Next = d.tables.due(q, heads, v)
	for _, r := range d.tables.rows {
		if !r.scheduled() {
			continue
		}
		if wait := r.Available.Sub(now); wait <= 0 {
			out.Scheduled = true
		} else {
			out.Next = sooner(out.Next, wait)
		}
	}
	d.bell(q, &out, len(candidates) == 0)
	return out
}

// probe returns [storeapi.Fetched].Probed.
func (t *tables) probe(ids []storeapi.RowID) map[storeapi.RowID]storeapi.Ref {
	probed := map[storeapi.RowID]storeapi.Ref{}
	for _, id := range ids {
		probed[id] = storeapi.Ref{}
		if i, found := slices.BinarySearchFunc(t.rows, id, byID); found {
			probed[id] = t.rows[i].Ref
		}
	}
	return probed
}

// belowFloor reports whether the caller knows that the row is not there.
func belowFloor(q storeapi.FetchQuery, r *record) bool {
	floor, ok := q.Floors[r.Topic]
	if !ok {
		return q.Floors != nil && r.ID.Int() <= q.High.Int()
	}
	return r.ID.Int() < floor.Int()
}

// wanted: of a lane and a topic that the query asks for.
func wanted(q *storeapi.FetchQuery, r *record) bool {
	if q.Lanes != nil && !q.Lanes.Has(r.lane) {
		return false
	}
	return !slices.Contains(q.Without, r.Topic)
}

// heads returns the lowest held row of each closed key. The empty key is never
// closed.
func (t *tables) heads() map[storeapi.Key]*record {
	failed := 0
	for _, r := range t.rows {
		if r.held == storeapi.HeldRetry {
			failed++
		}
	}
	heads := make(map[storeapi.Key]*record, failed) // growing it would cost more than filling it
	for _, r := range t.rows {
		if r.held != "" && r.Row.Key.Key != "" && heads[r.Row.Key] == nil {
			heads[r.Row.Key] = r
		}
	}
	return heads
}

// due returns the keys whose turn has come, the earliest first, and how long until the next
// one's. A key waits for the retry of its head, and the empty key for that of any row.
func (t *tables) due(q storeapi.FetchQuery, heads map[storeapi.Key]*record, v view) (keys []storeapi.Key, next time.Duration) {
	var rows []*record
	for _, r := range t.rows {
		if r.held != storeapi.HeldRetry || !wanted(&q, r) || r.Row.Key.Key != "" && heads[r.Row.Key] != r {
			continue
		}
		if wait := r.wait(v); wait > 0 {
			next = sooner(next, wait)
		} else {
			rows = append(rows, r)
		}
	}
	slices.SortFunc(rows, func(a, b *record) int { return cmp.Or(a.retryAt.Compare(b.retryAt), byID(a, b.ID)) })
	for _, r := range rows {
		if len(keys) < maxDue && (r.Row.Key.Key != "" || !slices.Contains(keys, r.Row.Key)) {
			keys = append(keys, r.Row.Key)
		}
	}
	return keys, next
}

// longestNext bounds the waits that the store returns.
const longestNext = 30 * 24 * time.Hour

// sooner is the lesser of two waits, where 0 is none, and at most longestNext.
func sooner(a, b time.Duration) time.Duration {
	if a == 0 {
		return min(b, longestNext)
	}
	return min(a, b)
}

// Floors implements [storeapi.Floorer]. It believes the floors that it is given, unless the
// table was rewritten since, so that a relay which passes wrong ones misses rows.
func (s *Store) Floors(ctx context.Context, q storeapi.FloorQuery) (map[string]storeapi.RowID, storeapi.RowID, error) {
	var upTo storeapi.RowID
	floors := map[string]storeapi.RowID{}
	err := exec(ctx, s, "Floors", func() error {
		seen := s.tables.sequence
		if q.High.Hi != s.rewrites {
			q.Floors, q.High = nil, storeapi.RowID{}
		}
		given := storeapi.FetchQuery{Floors: q.Floors, High: q.High}
		if given.Floors == nil {
			given.Floors = map[string]storeapi.RowID{} // High is believed all the same
		}
		for tx := range s.open {
			if len(tx.rows) > 0 {
				return nil
			}
		}
		upTo = storeapi.RowID{Hi: s.rewrites, Lo: uint64(seen)}
		for _, r := range s.tables.rows {
			if !r.ready() {
				continue
			}
			floor, known := floors[r.Topic]
			if !known {
				floor = storeapi.IntID(seen + 1)
			}
			if belowFloor(given, r) {
				floors[r.Topic] = floor
				continue
			}
			if q.Lanes == nil || q.Lanes.Has(r.lane) {
				floor = storeapi.IntID(min(floor.Int(), r.ID.Int()))
			}
			floors[r.Topic] = floor
		}
		return nil
	})
	if err != nil {
		return nil, storeapi.RowID{}, err
	}
	return floors, upTo, nil
}

// Resolve implements [storeapi.Resolver]. The database is not locked while
// Config.Resolve runs.
func (s *Store) Resolve(ctx context.Context, query string, ids []storeapi.RowID, row func(storeapi.RowID, []byte) error) (string, error) {
	var server string
	rows, err := call(ctx, s, "Resolve", func() (out []storeapi.Row, err error) {
		server = s.identity
		for _, id := range ids {
			if i, found := slices.BinarySearchFunc(s.tables.rows, id, byID); found {
				out = append(out, s.tables.rows[i].copy())
			}
		}
		return out, nil
	})
	if err != nil {
		return "", err
	}
	if s.cfg.Resolve != nil && len(rows) > 0 {
		return server, s.cfg.Resolve(ctx, query, rows, row)
	}
	for _, r := range rows {
		if err := row(r.ID, r.Payload); err != nil {
			return server, err
		}
	}
	return server, nil
}

// Probe implements [storeapi.Prober].
func (s *Store) Probe(ctx context.Context, ids []storeapi.RowID) (map[storeapi.RowID]storeapi.Ref, error) {
	return call(ctx, s, "Probe", func() (map[storeapi.RowID]storeapi.Ref, error) { return s.tables.probe(ids), nil })
}
