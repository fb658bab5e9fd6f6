package mongodb

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/store/internal/horizon"
)

const (
	// floorTopics bounds the topics that have a floor of their own.
	floorTopics = 64
	// fewTopics is how many a search expects at first. The server works for each that it expects.
	fewTopics = 4
)

var errNoFloors = errors.New("the outbox has too many waiting topics or a malformed document")

// floorer owns the floors. The package comment has the proof.
//
// It keeps them itself, because a late commit lowers them, and those of a query only ask for
// their use. They cover all lanes, so that a fetch still finds an event with a wrong lane.
type floorer struct {
	wanted atomic.Bool // by the last fetch
	loaded func() bool // whether the store is under load
	tail   *atomic.Pointer[stream]
	splits searchBudget

	mu    sync.Mutex
	watch *floorWatch // nil if there are no floors, or if the tail has them
}

// Floors implements storeapi.Floorer. There are none without a change stream.
func (s *Store) Floors(ctx context.Context, q storeapi.FloorQuery) (floors map[string]storeapi.RowID, upTo storeapi.RowID, err error) {
	if s.pace.crowded.Load() || s.pace.earlyInDrain() && !s.floorer.hasStream() { // they would cost more than they save
		return nil, storeapi.RowID{}, nil
	}
	err = s.db.run(ctx, "floors", func(ctx context.Context, db *mongobase.DB) (err error) {
		if routed, err := mongobase.Routed(ctx, db); routed || err != nil {
			return err
		}
		var found *horizon.Floors
		if tailed := s.floorer.tailed(db); tailed != nil {
			found, err = tailed.renew(ctx, db)
		} else {
			found, err = s.floorer.renew(ctx, db, q.Floors == nil)
		}
		switch {
		case err == nil:
			floors, upTo = found.Topics, found.High
		case errors.Is(err, errNoFloors), mongobase.HasCode(err, mongobase.CodeUnauthorized):
			return nil
		}
		return err
	})
	return floors, upTo, err
}

// renew finds new floors, and opens a stream for them.
func (fl *floorer) renew(ctx context.Context, db *mongobase.DB, fromScratch bool) (*horizon.Floors, error) {
	found, at, err := searchFloors(ctx, db, func(ctx context.Context, snapshot bson.Timestamp) (old *horizon.Floors, since bson.Timestamp) {
		if !fromScratch {
			old = fl.inSnapshot(ctx, db)
		}
		return old, fl.lastFound(snapshot)
	})
	var watch *floorWatch
	if err == nil {
		watch, err = watchFloors(ctx, db, found, at)
	}
	fl.replace(ctx, watch)
	return found, err
}

// searchFloors finds the floors of a new snapshot, and returns its time. last is called in that
// snapshot. It returns floors to start from, or nil, and the time at which floors were last found.
func searchFloors(ctx context.Context, db *mongobase.DB, last func(context.Context, bson.Timestamp) (*horizon.Floors, bson.Timestamp)) (found *horizon.Floors, at bson.Timestamp, err error) {
	err = db.Snapshot(ctx, func(ctx context.Context) error {
		if _, err := readClock(ctx, db); err != nil { // takes the snapshot
			return err
		}
		at = mongo.SessionFromContext(ctx).SnapshotTime()
		old, since := last(ctx, at)
		high, err := nextHigh(ctx, db, since, at)
		if err == nil {
			found, err = findFloors(ctx, db, old, high)
		}
		return err
	})
	return found, at, err
}

// nextHigh chooses the High of the floors of a snapshot. Any value is correct. It lies just below
// the first event since the last floors, so that reads pass few deleted entries, and the topics of
// the events in flight need no floor of their own.
func nextHigh(ctx context.Context, db *mongobase.DB, last, snapshot bson.Timestamp) (storeapi.RowID, error) {
	recent := and(mongobase.Hot(), bson.M{"seq": bson.M{"$gt": last, "$lte": snapshot}})
	first, err := query{mongobase.IndexSeq, recent, 1}.fields(ctx, db, "seq")
	if len(first) == 0 || first[0].ID == (storeapi.RowID{}) {
		return mongobase.IDOf(snapshot), err
	}
	return storeapi.IntID(first[0].ID.Int() - 1), err
}

// lastFound returns the time of the last floors before a snapshot, or else that of the snapshot.
func (fl *floorer) lastFound(snapshot bson.Timestamp) bson.Timestamp {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.watch != nil && fl.watch.since.Before(snapshot) {
		return fl.watch.since
	}
	return snapshot
}

func (fl *floorer) replace(ctx context.Context, watch *floorWatch) {
	fl.mu.Lock()
	old := fl.watch
	if fl.watch = watch; fl.tail.Load() != nil && watch != nil { // the tail has begun meanwhile
		fl.watch = nil
		defer closeStream(ctx, watch.stream)
	}
	fl.mu.Unlock()
	if old != nil {
		closeStream(ctx, old.stream)
	}
}

// hasStream reports whether the server already reads its oplog for this store.
func (fl *floorer) hasStream() bool {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	return fl.watch != nil || fl.tail.Load() != nil
}

// tailed returns the floors of the tail, or nil if the relay does not tail over this client.
func (fl *floorer) tailed(db *mongobase.DB) *tailFloors {
	if tail := fl.tail.Load(); tail != nil && tail.db == db {
		return tail.floors
	}
	return nil
}

// anyTailed reports whether the tail has floors. They cost nothing, so reads use them unasked.
func (fl *floorer) anyTailed() bool {
	tail := fl.tail.Load()
	return tail != nil && tail.floors.latest().floors != nil
}

// ifWanted is inSnapshot while the relay asks for floors, and otherwise returns nil.
func (fl *floorer) ifWanted(ctx context.Context, db *mongobase.DB) *horizon.Floors {
	if !fl.wanted.Load() {
		return nil
	}
	return fl.inSnapshot(ctx, db)
}

// beginProof returns the floors that are likely to hold in the next snapshot, or nil, and reads the
// stream in the background. The server holds back an empty reply for a millisecond, in which the
// caller can scan. It may use the rows only if [floorer.complete] returns the same floors.
// An idle store reads the stream after the scan, so that it needs no second connection.
func (fl *floorer) beginProof(ctx context.Context, db *mongobase.DB) (likely *horizon.Floors, wait func() floorProof) {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	if fl.watch == nil || !fl.wanted.Load() {
		return nil, func() floorProof { return floorProof{} }
	}
	wait = sync.OnceValue(func() floorProof { return fl.advance(ctx, db, endOfTime, 1) })
	if fl.loaded() {
		go wait()
	}
	return fl.watch.floors, wait
}

// complete is inSnapshot, but asks the server only if a proof does not cover the snapshot.
func (fl *floorer) complete(ctx context.Context, db *mongobase.DB, proof floorProof) *horizon.Floors {
	if floors := proof.at(mongo.SessionFromContext(ctx).SnapshotTime()); floors != nil {
		return floors
	}
	return fl.inSnapshot(ctx, db)
}

// inSnapshot returns floors that hold in the snapshot which ctx has taken, or nil.
func (fl *floorer) inSnapshot(ctx context.Context, db *mongobase.DB) *horizon.Floors {
	return fl.upTo(ctx, db, mongo.SessionFromContext(ctx).SnapshotTime())
}

// upTo returns floors that hide no event which is ready at a time, or nil.
func (fl *floorer) upTo(ctx context.Context, db *mongobase.DB, snapshot bson.Timestamp) *horizon.Floors {
	if tailed := fl.tailed(db); tailed != nil {
		return tailed.await(ctx, snapshot)
	}
	return fl.advance(ctx, db, snapshot, catchUpReplies).at(snapshot)
}

// advance calls [floorWatch.readUpTo], and gives the floors up if that fails.
func (fl *floorer) advance(ctx context.Context, db *mongobase.DB, to bson.Timestamp, replies int) floorProof {
	fl.mu.Lock()
	defer fl.mu.Unlock()
	w := fl.watch
	if w == nil {
		return floorProof{}
	}
	if w.db != db || !w.readUpTo(ctx, to, replies) {
		closeStream(ctx, w.stream)
		fl.watch = nil
		return floorProof{}
	}
	return w.floorProof
}

// findFloors finds each topic's first hot event up to high. It reads nothing below the old floors,
// which may be nil. It passes events that were scheduled beyond the second of their insert, since
// those get a new seq before they are ready.
func findFloors(ctx context.Context, db *mongobase.DB, old *horizon.Floors, high storeapi.RowID) (*horizon.Floors, error) {
	// With $not, the range includes values of a wrong type.
	upToHigh := bson.M{"$not": bson.M{"$gt": mongobase.SeqOf(high)}}
	from := func(id int64) bson.M {
		return bson.M{"$gte": mongobase.SeqOf(storeapi.IntID(id)), "$lte": mongobase.SeqOf(high)}
	}
	floors, ranges := &horizon.Floors{Topics: map[string]storeapi.RowID{}, High: high}, map[string]bson.M{}
	if old == nil {
		topics, err := waitingTopics(ctx, db, upToHigh)
		if err != nil {
			return nil, err
		}
		for _, topic := range topics {
			ranges[topic] = upToHigh
		}
		return floors, addKnownTopics(ctx, db, floors, ranges)
	}
	for _, topic := range old.Behind(nil) {
		ranges[topic] = from(old.Of(topic))
	}
	if err := addKnownTopics(ctx, db, floors, ranges); err != nil {
		return nil, err
	}
	return floors, addOtherTopics(ctx, db, floors, from(old.High.Int()+1))
}

// needingFloors matches the events in a range of seq that floors must not hide.
func needingFloors(seq bson.M) bson.M {
	return and(mongobase.Hot(), bson.M{"seq": seq, "$nor": bson.A{scheduledAhead()}})
}

// waitingTopics returns the topics that have events in a range of seq.
func waitingTopics(ctx context.Context, db *mongobase.DB, seq bson.M) ([]string, error) {
	first := query{mongobase.IndexHot, needingFloors(seq), 1}
	topics, err := first.ends(ctx, db, fewTopics+1)
	if len(topics) > fewTopics {
		topics, err = first.ends(ctx, db, floorTopics+1)
	}
	if len(topics) > floorTopics || slices.Contains(topics, "") {
		return nil, errNoFloors
	}
	return topics, err
}

// addKnownTopics adds the floors of some topics, each of which has its own range of seq.
func addKnownTopics(ctx context.Context, db *mongobase.DB, floors *horizon.Floors, ranges map[string]bson.M) error {
	var firsts lookups
	for topic, seq := range ranges {
		firsts = append(firsts, &lookup{query: query{mongobase.IndexHot, and(needingFloors(seq), bson.M{"topic": topic}), 1}})
	}
	err := firsts.read(ctx, db)
	for _, first := range firsts {
		err = cmp.Or(err, addFloors(floors, first.found))
	}
	return err
}

// addOtherTopics reads a range of seq, and adds the floors of the topics that have none yet.
func addOtherTopics(ctx context.Context, db *mongobase.DB, floors *horizon.Floors, seq bson.M) error {
	known := slices.AppendSeq([]string{}, maps.Keys(floors.Topics))
	others := query{index: mongobase.IndexSeq, filter: and(needingFloors(seq), bson.M{"topic": bson.M{"$nin": known}})}
	cursor, err := others.aggregate(ctx, db, append(others.stages(),
		bson.M{"$group": bson.M{"_id": "$topic", "seq": bson.M{"$first": "$seq"}}},
		bson.M{"$limit": floorTopics + 1},
		bson.M{"$project": bson.M{"_id": 0, "topic": "$_id", "seq": 1}}))
	firsts, err := collect(ctx, cursor, err, mongobase.Decode)
	return cmp.Or(err, addFloors(floors, firsts))
}

// addFloors takes the first events of some topics.
func addFloors(floors *horizon.Floors, firsts []mongobase.Event) error {
	for _, e := range firsts {
		if e.ID == (storeapi.RowID{}) || e.Topic == "" || len(floors.Topics) == floorTopics {
			return errNoFloors
		}
		floors.Topics[e.Topic] = e.ID
	}
	return nil
}

// scheduledAhead matches the events that [mongobase.Unpromoted] matches at any time.
func scheduledAhead() bson.M {
	second := bson.M{"$convert": bson.M{"input": "$seq", "to": "date", "onError": nil}}
	return bson.M{
		"available_at": bson.M{"$type": "date"}, "queued_at": nil, "seq": bson.M{"$type": "timestamp"},
		"$expr": bson.M{"$gt": bson.A{"$available_at", bson.M{"$add": bson.A{second, 999}}}},
	}
}

// aboveFloors adds a lower bound to the conditions on seq of a search for the ready events of some
// keys, and returns the index to use. floors may be nil.
func aboveFloors(floors *horizon.Floors, keys []storeapi.Key, seq bson.M) (index string) {
	if floors == nil {
		return mongobase.IndexHot
	}
	lowest, index := floors.High.Int()+1, mongobase.IndexSeq
	for _, k := range keys {
		if floor := floors.Of(k.Topic); floor < lowest {
			lowest, index = floor, mongobase.IndexHot
		}
	}
	seq["$gte"] = mongobase.SeqOf(storeapi.IntID(lowest))
	return index
}
