package mongodb

import (
	"maps"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestFetch_TakesTheTripsThatPingReports(t *testing.T) {
	s, ctx := full(t), t.Context()
	store := s.open(t)
	s.fill(t, 500, 10, 1)
	testutil.Must(t, store.SetPaused(ctx, storeapi.Control{Kind: "topic", Name: "other"}))
	row, gone := s.write(t, event("k", ""))[0], storeapi.IntID(1<<40)
	inFlight := []storeapi.RowID{gone, row.ID}

	testutil.Must(t, s.RunCommand(ctx, bson.M{"profile": 2}).Err())
	f := fetchAll(t, store, storeapi.FetchQuery{Peek: true, Rows: 5, Skip: inFlight, Probe: inFlight})
	testutil.Must(t, s.RunCommand(ctx, bson.M{"profile": 0}).Err())
	probed := map[storeapi.RowID]storeapi.Ref{gone: {}, row.ID: {ID: row.ID, EventID: row.EventID}}
	if len(f.Rows) != 5 || len(f.Paused) != 1 || !maps.Equal(f.Probed, probed) {
		t.Errorf("fetched %+v", f)
	}

	var commands, examined int
	cursor, err := s.Collection("system.profile").Find(ctx, bson.M{"docsExamined": bson.M{"$exists": true}})
	testutil.Must(t, each(ctx, cursor, err, func(doc bson.Raw) bool {
		commands, examined = commands+1, examined+int(doc.Lookup("docsExamined").AsInt64())
		return true
	}))
	if trips, err := store.Ping(ctx); err != nil || commands != trips || examined > 10 {
		t.Errorf("%d commands read %d documents, and Ping reports %d trips: %v", commands, examined, trips, err)
	}
}
