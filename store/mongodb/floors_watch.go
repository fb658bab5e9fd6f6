package mongodb

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"maps"
	"math"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/store/internal/horizon"
)

const (
	// catchUpTime is how long a read waits for the stream before it gives the floors up.
	catchUpTime = time.Second
	// catchUpReplies is after how many empty replies a read does without floors.
	catchUpReplies = 3
)

var endOfTime = bson.Timestamp{T: math.MaxUint32, I: math.MaxUint32}

// floorProof says in which snapshots some floors hold.
type floorProof struct {
	floors  *horizon.Floors // replaced and never changed, because reads share it
	since   bson.Timestamp  // the snapshot in which the floors were found
	reached bson.Timestamp  // the floors hold in each snapshot from since to this one
}

// at returns the floors if they hold in a snapshot, and otherwise nil.
func (p floorProof) at(snapshot bson.Timestamp) *horizon.Floors {
	if snapshot.Before(p.since) || p.reached.Before(snapshot) {
		return nil
	}
	return p.floors
}

// floorWatch keeps the floors of one snapshot valid for later ones.
type floorWatch struct {
	floorProof
	db     *mongobase.DB
	stream *mongo.ChangeStream
	cursor int64 // changes if the driver resumes the stream, perhaps on a restored server
}

// watchFloors opens a stream of the changes that can put a ready event below floors. It starts at the
// snapshot and not after it, because a stream reports its start time before it has read that far.
func watchFloors(ctx context.Context, db *mongobase.DB, floors *horizon.Floors, since bson.Timestamp) (*floorWatch, error) {
	const updated = "updateDescription.updatedFields."
	low, set, null := bson.M{"$not": bson.M{"$gt": mongobase.SeqOf(floors.High)}}, bson.M{"$exists": true}, bson.M{"$type": "null"}
	stream, err := db.Outbox.Watch(ctx, bson.A{
		bson.M{"$match": bson.M{"$or": bson.A{
			bson.M{"operationType": "insert", "fullDocument.seq": low},
			bson.M{"operationType": "replace", "fullDocument.seq": low, "fullDocument.held": nil},
			bson.M{"operationType": "update", updated + "seq": low, "$or": bson.A{
				bson.M{updated + "seq": set},
				bson.M{updated + "topic": set},
				bson.M{updated + "available_at": set},
				bson.M{updated + "held": null},
				bson.M{updated + "scheduled": null},
				bson.M{"updateDescription.removedFields": bson.M{"$in": mongobase.PlacingFields()}},
			}},
			bson.M{"operationType": bson.M{"$in": bson.A{"drop", "rename", "dropDatabase", "invalidate"}}},
		}}},
		bson.M{"$project": bson.M{"clusterTime": 1, "seq": "$fullDocument.seq"}},
	}, options.ChangeStream().SetStartAtOperationTime(&since).SetMaxAwaitTime(time.Millisecond))
	if err != nil {
		return nil, err
	}
	return &floorWatch{db: db, stream: stream, cursor: stream.ID(), floorProof: floorProof{floors, since, since}}, nil
}

// readUpTo reads the stream towards a time, for at most so many empty replies. It reports false if
// the floors can no longer be used.
func (w *floorWatch) readUpTo(ctx context.Context, at bson.Timestamp, replies int) bool {
	ctx, cancel := context.WithTimeout(ctx, catchUpTime)
	defer cancel()
	for empty := 0; empty < replies && w.reached.Before(at); {
		changed := w.stream.TryNext(ctx)
		if w.stream.Err() != nil || w.stream.ID() == 0 || w.stream.ID() != w.cursor {
			return false
		}
		if changed {
			if t, i, _ := w.stream.Current.Lookup("clusterTime").TimestampOK(); w.since.Equal(bson.Timestamp{T: t, I: i}) {
				continue // the snapshot has it
			}
			id := mongobase.Decode(w.stream.Current).ID
			if id == (storeapi.RowID{}) { // the change does not say where the event lies
				return false
			}
			w.lowerTo(id)
			continue
		}
		// After an empty reply, the token has the last oplog entry that the server has read.
		scanned, ok := timeOf(w.stream.ResumeToken())
		if !ok {
			return false
		}
		w.reached = scanned
		empty++
	}
	return true
}

// lowerTo makes reads of all topics begin at an id, or below it.
func (p *floorProof) lowerTo(id storeapi.RowID) {
	if p.floors == nil || id.Int() > p.floors.High.Int() {
		return
	}
	topics := maps.Clone(p.floors.Topics)
	maps.DeleteFunc(topics, func(_ string, floor storeapi.RowID) bool { return floor.Int() >= id.Int() })
	p.floors = &horizon.Floors{Topics: topics, High: storeapi.IntID(id.Int() - 1)}
}

// closeStream closes a stream, also after ctx has ended. The server drops a forgotten cursor.
func closeStream(ctx context.Context, stream *mongo.ChangeStream) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 250*time.Millisecond)
	defer cancel()
	_ = stream.Close(ctx)
}

// timeOf returns the cluster time of a resume token. Its data are a hexadecimal KeyString, which
// begins with the type byte of a timestamp and then has its two halves.
func timeOf(token bson.Raw) (bson.Timestamp, bool) {
	const timestampType = 130
	text, _ := token.Lookup("_data").StringValueOK()
	data, err := hex.DecodeString(text)
	if err != nil || len(data) < 9 || data[0] != timestampType {
		return bson.Timestamp{}, false
	}
	return bson.Timestamp{T: binary.BigEndian.Uint32(data[1:]), I: binary.BigEndian.Uint32(data[5:])}, true
}
