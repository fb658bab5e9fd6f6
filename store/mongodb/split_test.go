package mongodb

import (
	"context"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/storetest"
)

func (s *setup) refuseCopies(t testing.TB) {
	t.Helper()
	name, err := s.Outbox.Indexes().CreateOne(t.Context(), mongo.IndexModel{
		Keys: mongobase.Ascending("event_id"), Options: options.Index().SetUnique(true).SetPartialFilterExpression(bson.M{"type": storetest.RefusedType}),
	})
	testutil.Must(t, err)
	t.Cleanup(func() { testutil.Must(t, s.Outbox.Indexes().DropOne(context.Background(), name)) })
}

func (s *setup) controls(t testing.TB) (controls []relay.Control) {
	t.Helper()
	cursor, err := s.Control.Find(t.Context(), bson.M{})
	testutil.Must(t, err)
	var pauses []mongobase.Pause
	testutil.Must(t, cursor.All(t.Context(), &pauses))
	for _, p := range pauses {
		controls = append(controls, p.Control())
	}
	return controls
}

// The plain insert has neither created_at nor key, and the times of such an event come from its seq.
func TestSplit_ACopyOfAPlainInsertKeepsItsTimes(t *testing.T) {
	s := newSetup(t)
	store := s.open(t)
	doc := document(&relay.Row{Key: relay.Key{Topic: "t"}})
	delete(doc, "created_at")
	delete(doc, "key")
	doc["seq"] = bson.Timestamp{T: 1700000000, I: 1}
	_, err := s.Outbox.InsertOne(t.Context(), doc)
	testutil.Must(t, err)
	row, names := s.look(t).Pending[0], []string{"a"}
	_, err = store.SetBranches(t.Context(), "t", names)
	testutil.Must(t, err)
	_, err = store.Split(t.Context(), relay.Split{Topic: "t", Branches: names, Rows: []relay.SplitRow{{Ref: row.Ref, Branches: names}}})
	testutil.Must(t, err)
	f, err := store.Fetch(t.Context(), relay.FetchQuery{Rows: 10, Bytes: 1 << 20})
	if err != nil || len(f.Rows) != 1 || len(f.Paused) != 1 {
		t.Fatalf("%d rows, the controls %v, %v", len(f.Rows), f.Paused, err)
	}
	if c := f.Rows[0]; c.Topic != relay.CopyTopic("t", "a") || !c.Created.Equal(row.Created) || !c.Queued.Equal(row.Queued) || c.Flaw != "" {
		t.Errorf("the copy is %+v, and its row was %+v", c, row)
	}
}
