package mongodb

import (
	"context"
	"slices"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/storetest"
	"github.com/postrider/postrider/internal/test/testutil"
)

// A crash leaves the changes up to some cluster time, so their times tell what any crash would leave.
func TestSettle_DeletesNoEventBeforeItsCopyOrItsPredecessor(t *testing.T) {
	s := full(t)
	store := s.open(t)
	const events = 200
	s.fill(t, events, 20, 1) // no batch of the server has a key twice
	ctx, cancel := context.WithTimeout(t.Context(), storetest.Patience)
	defer cancel()
	var refs []storeapi.Ref
	var documents []bson.ObjectID
	var keys []storeapi.Key
	cursor, err := s.Outbox.Find(ctx, bson.M{}, options.Find().SetSort(bson.M{"seq": 1}))
	testutil.Must(t, each(ctx, cursor, err, func(doc bson.Raw) bool {
		e := mongobase.Decode(doc)
		refs, keys, documents = append(refs, e.Ref), append(keys, e.Key), append(documents, doc.Lookup("_id").ObjectID())
		return true
	}))
	const replayed = 100
	refs[replayed].Generation = 1
	_, err = s.Outbox.UpdateByID(ctx, documents[replayed], bson.M{"$set": bson.M{"generation": 1}})
	testutil.Must(t, err)
	stream, err := s.Watch(ctx, bson.A{})
	testutil.Must(t, err)
	defer closeStream(ctx, stream)

	settlement := storeapi.Settlement{Delivered: slices.Clone(refs)}
	slices.Reverse(settlement.Delivered)
	for _, missed := range []int{0, events} {
		if out, err := store.Settle(ctx, settlement); err != nil || out != (storeapi.Settled{Missed: missed}) {
			t.Fatalf("%+v, %v, want %d missed", out, err, missed)
		}
	}
	copied, deleted := map[storeapi.RowID]bson.Timestamp{}, map[bson.ObjectID]bson.Timestamp{}
	for len(deleted) < events && stream.Next(ctx) {
		var at bson.Timestamp
		at.T, at.I = stream.Current.Lookup("clusterTime").Timestamp()
		switch stream.Current.Lookup("operationType").StringValue() {
		case "insert":
			copied[mongobase.Decode(stream.Current.Lookup("fullDocument").Document()).ID] = at
		case "delete":
			deleted[stream.Current.Lookup("documentKey", "_id").ObjectID()] = at
		}
	}
	testutil.Must(t, stream.Err())
	last := map[storeapi.Key]bson.Timestamp{}
	for i, key := range keys {
		kept, gone := copied[refs[i].ID], deleted[documents[i]]
		if kept.IsZero() || gone.Before(kept) || gone.Before(last[key]) {
			t.Fatalf("event %d was copied at %v and deleted at %v, and its predecessor at %v", i, kept, gone, last[key])
		}
		last[key] = gone
	}
}
