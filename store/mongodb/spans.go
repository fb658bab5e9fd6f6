package mongodb

import (
	"cmp"
	"context"
	"slices"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/store/internal/inflight"
	"github.com/postrider/postrider/store/internal/rules"
)

// longSkip is from how many rows in flight on it pays to keep their list out of the index.
const longSkip = 500

// cachedBytes is how much of the rows in flight a query may read again. They are likely to be in
// the server's cache, which has at least 256 MB.
const cachedBytes = 32 << 20

// span is the part of an index from which a scan takes one share. The spans of one command have no
// topic in common.
type span struct {
	topics bson.M
	has    func(topic string) bool // may be nil for the only span of a command
	above  storeapi.RowID          // zero for all ids
}

func restOf(u unfinished) span {
	return span{bson.M{"$eq": u.topic}, func(topic string) bool { return topic == u.topic }, u.last}
}

// between returns the span of the topics above after and up to last.
func between(after, last string, without []string) span {
	topics := bson.M{"$lte": last}
	if after != "" {
		topics["$gt"] = after
	}
	if len(without) > 0 {
		topics["$nin"] = without
	}
	return span{topics: topics, has: func(topic string) bool { return after < topic && topic <= last }}
}

// ends runs a query along the index (topic, seq) up to so many times, each time above the last topic
// of the time before. It returns those topics, with "" for a malformed one.
func (q query) ends(ctx context.Context, db *mongobase.DB, times int) (ends []string, err error) {
	last := bson.M{"$group": bson.M{"_id": nil, "topic": bson.M{"$max": "$topic"}}}
	next := query{q.index, and(q.filter, bson.M{"$expr": bson.M{"$gt": bson.A{"$topic", "$$after"}}}), q.limit}
	field := func(i int) string { return "end" + strconv.Itoa(i) }
	pipeline := append(q.stages(), last, bson.M{"$project": bson.M{field(0): bson.A{"$$ROOT"}}})
	for i := 1; i < times; i++ {
		after := bson.M{"$ifNull": bson.A{bson.M{"$first": "$" + field(i-1) + ".topic"}, bson.MaxKey{}}}
		pipeline = append(pipeline, bson.M{"$lookup": bson.M{
			"from": db.Outbox.Name(), "as": field(i), "let": bson.M{"after": after}, "pipeline": append(next.stages(), last),
		}})
	}
	cursor, err := q.aggregate(ctx, db, pipeline)
	err = each(ctx, cursor, err, func(doc bson.Raw) bool {
		for i := range times {
			if end := doc.Lookup(field(i), "0", "topic"); !end.IsZero() {
				topic, _ := end.StringValueOK()
				ends = append(ends, topic)
			}
		}
		return true
	})
	return ends, err
}

// fitting returns how many more rows to ask for. The server would also send those that exceed the bytes.
func (s *scan) fitting() int {
	if s.rowSize == 0 {
		return s.room()
	}
	return int(min(int64(s.room()-1), max(s.bytes.Left, 0)/s.rowSize)) + 1
}

// spansAtOnce returns how many spans the next command may have. Each can repeat the lists of the query.
func (s *scan) spansAtOnce(share int) int {
	const idBytes = 16
	lists, _ := bson.Marshal(and(s.filter, bson.M{"topic": s.q.Without})) // the command reports an error
	spanBytes := 1 + len(lists) + idBytes*len(s.q.Skip)
	return max(min(divideUp(s.fitting(), share), shares, maxDocument/2/spanBytes), 1)
}

// take appends up to a share of each span in one command. It returns where it has stopped in the
// spans that may have more. [scan.spansAtOnce] bounds their number.
func (s *scan) take(ctx context.Context, index string, share int, spans ...span) (full []unfinished, err error) {
	alone := len(spans) == 1
	s.joined = s.joined || !alone
	queries := make([]query, len(spans))
	for i, sp := range spans {
		queries[i] = query{index, s.filterOf(sp, alone), min(share, s.fitting()-i*share)}
	}
	counts, stops := make([]int, len(spans)), make([]unfinished, len(spans))
	err = queries[0].load(ctx, s.db, func(r *storeapi.Row) bool {
		i := slices.IndexFunc(spans, func(sp span) bool { return alone || sp.has(r.Topic) })
		if s.add(r) {
			counts[i]++
			stops[i] = unfinished{r.Topic, r.ID}
		}
		return !s.spent
	}, queries[1:]...)
	if err != nil {
		return nil, err
	}
	for i, n := range counts {
		if n == queries[i].limit || n > 0 && s.spent {
			full = append(full, stops[i])
		}
	}
	return full, nil
}

// add appends a row unless it is in flight, and reports false if it does not fit.
func (s *scan) add(r *storeapi.Row) bool {
	s.timed = s.timed || !r.Available.IsZero()
	if inflight.Has(s.q.Skip, r.ID) { // its topic has changed
		return true
	}
	size := rules.RowSize(r)
	s.spent = !s.bytes.Take(size)
	if !s.spent {
		s.rows, s.total = append(s.rows, *r), s.total+size
	}
	return !s.spent
}

func compareIDs(a, b storeapi.RowID) int { return cmp.Compare(a.Lo, b.Lo) }

// filterOf matches the rows of a span that are not in flight.
func (s *scan) filterOf(sp span, alone bool) bson.M {
	filter, seq := and(s.filter, nil), bson.M{}
	if len(sp.topics) > 0 {
		filter["topic"] = sp.topics
	}
	from, _ := slices.BinarySearchFunc(s.q.Skip, sp.above, compareIDs)
	skip := s.q.Skip[from:]
	cached := int64(len(skip))*s.rowSize <= cachedBytes
	if !alone {
		skip = slices.DeleteFunc(slices.Clone(skip), func(id storeapi.RowID) bool {
			topic, known := s.topics[id]
			return known && !sp.has(topic)
		})
	}
	switch {
	case len(skip) == 0:
	case cached && (len(skip) > longSkip || !alone): // without a hint, $nin would let the server try the index (seq)
		filterOut(filter, skip)
	default:
		seq["$nin"] = seqs(skip)
	}
	if sp.above != (storeapi.RowID{}) {
		seq["$gt"] = mongobase.SeqOf(sp.above)
	}
	if len(seq) > 0 {
		filter["seq"] = seq
	}
	return filter
}

// filterOut adds a condition that means the same as $nin on seq. For $nin, the server builds an
// index range between each two ids, whatever their topics, and seeks each range. Testing the cached
// documents is cheaper. Every document has an _id, and that clause keeps the list out of the index.
func filterOut(filter bson.M, ids []storeapi.RowID) {
	exclude(filter, and(bySeq(ids).filter, bson.M{"_id": bson.M{"$exists": true}}))
}

// exclude makes a filter refuse what another matches. Copies of the filter stay as they are.
func exclude(filter, refused bson.M) {
	others, _ := filter["$nor"].(bson.A)
	filter["$nor"] = append(bson.A{refused}, others...)
}

// topicsInFlight returns the known topics of the rows that the next fetch may skip, so that each of
// its spans lists only its own rows. It returns nil if that fetch is unlikely to need them.
func (s *scan) topicsInFlight() inflight.Topics {
	if !s.joined {
		return nil
	}
	return s.topics.After(s.q.Skip, s.rows)
}
