package mongodb

import (
	"cmp"
	"context"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/store/internal/horizon"
	"github.com/postrider/postrider/store/internal/inflight"
	"github.com/postrider/postrider/store/internal/rules"
)

// # Fairness between topics
//
// A scan walks along the index (topic, seq) in small shares. After each full share it jumps to
// the next topic, so small topics come several at a time, and a nearly empty outbox takes one
// query. The topics that filled a share then divide the rest. If the walk itself uses up the
// fetch, the next one goes on where it stopped.
//
// A query for each share would cost as many round trips. So after the first full share, one command
// finds the topics at which the next shares end, and another reads them all (spans.go).
//
// With floors, one query along the index (seq) replaces the walk, because the server notices the
// end of a topic only after the deleted entries of the next. It reads the topics that have nothing
// below the floors' High, and the others divide the rest.

// shares is into how many parts the walk divides a fetch.
const shares = 16

// pace is what one fetch leaves for the next.
type pace struct {
	after   atomic.Pointer[string]          // the topic after which the walk begins
	rowSize atomic.Int64                    // the mean of the last fetch
	timed   atomic.Bool                     // a scan has met an event that may be scheduled
	crowded atomic.Bool                     // the last walk had too many long topics for floors to be of use
	topics  atomic.Pointer[inflight.Topics] // of some rows in flight
	drained atomic.Int64                    // how many large fetches in a row have left rows behind
}

// The server needs about as long to stream the settlement of one event as to pass 150 deleted
// entries. So in a drain, floors pay for their stream only after many fetches.
const (
	longDrain  = 100 // fetches
	largeFetch = 500 // rows
)

func (p *pace) noteFetch(f *storeapi.Fetched) {
	if f.More && len(f.Rows) >= largeFetch {
		p.drained.Add(1)
	} else {
		p.drained.Store(0)
	}
}

func (p *pace) earlyInDrain() bool {
	n := p.drained.Load()
	return 0 < n && n < longDrain
}

// otherLanes returns the lanes that a fetch leaves out, or nil. Naming these instead of its own
// lets every relay meet a document whose lane is not valid at all.
func otherLanes(q storeapi.FetchQuery) []int32 {
	if q.Lanes == nil || *q.Lanes == storeapi.AllLanes {
		return nil
	}
	return laneList(storeapi.AllLanes.Minus(*q.Lanes))
}

// scanLanes returns the rows of a fetch, including those of closed keys.
//
// The writer computes the lane, and no validator can check it. An event with a wrong lane would
// be missing from its key, and its successors would overtake it. So a relay that shares the outbox
// also looks for its keys in the other lanes, and takes those events as well. They have a flaw.
func scanLanes(ctx context.Context, db *mongobase.DB, q storeapi.FetchQuery, p *pace, floors *horizon.Floors) (rows []storeapi.Row, more bool, err error) {
	if q.Lanes != nil && q.Lanes.Len() == 0 {
		return nil, false, nil
	}
	others := otherLanes(q)
	var strays []string
	for {
		s := scan{db: db, q: q, filter: mongobase.Hot(), rowSize: p.rowSize.Load(), bytes: rules.Budget{Left: cmp.Or(q.Bytes, math.MaxInt64)}}
		timed := p.timed.Load()
		if timed {
			s.filter = ready()
		}
		for topic, keys := range q.WithoutKeys {
			exclude(s.filter, bson.M{"topic": topic, "key": bson.M{"$in": keys}})
		}
		if after := p.after.Load(); after != nil {
			s.after = *after
		}
		if topics := p.topics.Load(); topics != nil {
			s.topics = *topics
		}
		if len(strays) > 0 {
			s.filter["$or"] = bson.A{bson.M{"lane": bson.M{"$nin": others}}, bson.M{"key": bson.M{"$in": strays}}}
		} else if others != nil {
			s.filter["lane"] = bson.M{"$nin": others}
		}
		// The condition on available_at is a fifth of the cost of a small query, so scans leave it
		// out until it could make a difference.
		err := s.run(ctx, floors)
		if _, broken := errors.AsType[*brokenError](err); !timed && (s.timed || broken) {
			p.timed.Store(true)
			continue
		}
		if err != nil {
			return nil, false, err
		}
		found, err := findStrays(ctx, db, floors, s.rows, others, strays)
		if err != nil {
			return nil, false, err
		}
		if strays = append(strays, found...); len(found) == 0 {
			p.after.Store(&s.after)
			p.rowSize.Store(s.rowSize)
			p.crowded.Store(s.crowded)
			p.topics.Store(new(s.topicsInFlight()))
			return s.rows, s.more, nil
		}
	}
}

// findStrays returns keys of the rows that have earlier events in other lanes and are not known yet.
func findStrays(ctx context.Context, db *mongobase.DB, floors *horizon.Floors, rows []storeapi.Row, others []int32, known []string) (strays []string, err error) {
	if others == nil {
		return nil, nil
	}
	var keys []storeapi.Key
	var highest uint64
	for i := range rows {
		// The other events of a key in a wrong lane are rightly another relay's.
		r := &rows[i]
		if !slices.Contains(known, r.Key.Key) && !slices.Contains(others, int32(storeapi.LaneOf(r.Key.Key, r.EventID))) {
			keys, highest = append(keys, r.Key), max(highest, r.ID.Lo)
		}
	}
	for some := range slices.Chunk(ordered(keys), keysPerQuery) {
		seq := bson.M{"$not": bson.M{"$gte": mongobase.SeqOf(storeapi.RowID{Lo: highest})}}
		wanted := among(some)
		// The limit keeps the keys and lanes out of the index's ranges. With them, the server would
		// seek each entry, which costs twice as much as reading it.
		earlier := query{aboveFloors(floors, some, seq), and(mongobase.Hot(), bson.M{"topic": wanted["topic"], "seq": seq}), math.MaxInt32}
		cursor, err := earlier.aggregate(ctx, db, append(earlier.stages(),
			bson.M{"$project": bson.M{"_id": 0, "key": 1, "lane": 1}},
			bson.M{"$match": bson.M{"key": wanted["key"], "lane": bson.M{"$in": others}}},
			bson.M{"$limit": len(some)}))
		err = each(ctx, cursor, err, func(doc bson.Raw) bool {
			if e := mongobase.Decode(doc); len(e.Broken) == 0 {
				strays = append(strays, e.Key.Key)
			}
			return true
		})
		if err != nil {
			return nil, err
		}
	}
	return strays, nil
}

// scan is one walk over the topics.
type scan struct {
	db      *mongobase.DB
	q       storeapi.FetchQuery
	filter  bson.M
	after   string
	rowSize int64
	bytes   rules.Budget
	topics  inflight.Topics // as in [pace]

	rows    []storeapi.Row
	total   int64 // bytes of rows
	spent   bool  // a row did not fit
	timed   bool  // a row had an available_at
	joined  bool  // a command has read several spans
	crowded bool  // as in [pace]
	more    bool
}

// unfinished is a topic that may have more rows after the one with this id.
type unfinished struct {
	topic string
	last  storeapi.RowID
}

func (s *scan) run(ctx context.Context, floors *horizon.Floors) error {
	deep, err := s.begin(ctx, floors)
	for err == nil && len(deep) > 0 && s.room() > 0 {
		share := divideUp(s.room(), len(deep))
		spans := make([]span, min(len(deep), s.spansAtOnce(share)))
		for i, next := range deep[:len(spans)] {
			spans[i] = restOf(next)
		}
		var full []unfinished
		full, err = s.take(ctx, mongobase.IndexHot, share, spans...)
		deep = append(deep[len(spans):], full...)
	}
	s.more = s.more || s.spent || len(deep) > 0
	if len(s.rows) > 0 {
		s.rowSize = s.total / int64(len(s.rows))
	}
	return err
}

// begin takes the rows above the floors, and returns the topics that may have lower ones. It walks
// instead if there are no floors, or so many rows or topics that they must take turns.
func (s *scan) begin(ctx context.Context, floors *horizon.Floors) (deep []unfinished, err error) {
	if floors == nil {
		return s.walk(ctx)
	}
	behind, topics := floors.Behind(s.q.Without), bson.M{}
	if len(behind) > shares {
		return s.walk(ctx)
	}
	if others := slices.Concat(behind, s.q.Without); len(others) > 0 {
		topics["$nin"] = others
	}
	share, before := max(s.q.Rows/4, 1), *s
	if s.q.Peek {
		share = s.room()
	}
	full, err := s.take(ctx, mongobase.IndexSeq, share, span{topics: topics, above: floors.High})
	s.more = len(full) > 0
	if s.more && !s.q.Peek {
		*s = before
		return s.walk(ctx)
	}
	for _, i := range rand.Perm(len(behind)) {
		deep = append(deep, unfinished{behind[i], storeapi.IntID(floors.Of(behind[i]) - 1)})
	}
	return deep, err
}

// walk takes a share at each topic, once around, and returns the topics that have more.
func (s *scan) walk(ctx context.Context) (deep []unfinished, err error) {
	share := max(divideUp(s.q.Rows, shares), 1)
	if s.q.Peek {
		share = s.room()
	}
	began, wrapped, next := s.after, false, s.step
	for s.room() > 0 {
		// With $not, the range includes the topics that are not strings.
		topics := bson.M{"$not": bson.M{"$lte": s.after}}
		if wrapped {
			topics = bson.M{"$gt": s.after, "$lte": began}
		}
		if s.after == "" {
			topics = bson.M{}
			if wrapped {
				topics["$lte"] = began
			}
		}
		if len(s.q.Without) > 0 {
			topics["$nin"] = s.q.Without
		}
		full, finished, err := next(ctx, topics, share)
		if err != nil {
			return nil, err
		}
		deep = append(deep, full...)
		next = s.step // a leap cannot pass rows in flight as quickly
		if len(full) > 0 {
			next = s.leap
		}
		switch {
		case !finished || s.spent:
		case wrapped || began == "":
			s.after = ""
			return deep, nil
		default:
			s.after, wrapped = "", true
		}
	}
	s.more, s.crowded = true, len(deep) > shares/2
	return deep, nil
}

// step takes the first share of some topics, and reports whether the walk has passed them all.
func (s *scan) step(ctx context.Context, topics bson.M, share int) (full []unfinished, finished bool, err error) {
	full, err = s.take(ctx, mongobase.IndexHot, share, span{topics: topics})
	if len(full) > 0 {
		s.after = full[0].topic
	}
	return full, len(full) == 0, err
}

// leap makes several steps in two commands.
func (s *scan) leap(ctx context.Context, topics bson.M, share int) (full []unfinished, finished bool, err error) {
	steps := s.spansAtOnce(share)
	if steps == 1 {
		return s.step(ctx, topics, share)
	}
	ends, err := query{mongobase.IndexHot, and(s.filter, bson.M{"topic": topics}), share}.ends(ctx, s.db, steps)
	if err != nil || len(ends) == 0 {
		return nil, true, err
	}
	if slices.Contains(ends, "") {
		return s.step(ctx, topics, share)
	}
	spans := make([]span, len(ends))
	for i, end := range ends {
		spans[i] = between(s.after, end, s.q.Without)
		s.after = end
	}
	full, err = s.take(ctx, mongobase.IndexHot, share, spans...)
	// A share can end early, as the last of a fetch does. The rest of its span is then still unread.
	for _, u := range full {
		s.more = s.more || !slices.Contains(ends, u.topic)
		if spans[len(spans)-1].has(u.topic) {
			s.after = u.topic
		}
	}
	if s.spent {
		s.after = s.rows[len(s.rows)-1].Topic
	}
	return full, len(ends) < steps, err
}

func (s *scan) room() int {
	if s.spent {
		return 0
	}
	return max(s.q.Rows, 1) - len(s.rows)
}

func divideUp(n, parts int) int { return (n-1)/parts + 1 }
