package mongodb

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/costtest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/outbox"
)

func TestCost(t *testing.T) {
	tier.Full(t)
	costtest.Run(t, func(t *testing.T) costtest.Outbox {
		s := newSetup(t)
		meter, url := costtest.MongoDB(t, s.Outbox.Database(), s.url)
		store := s.open(t, func(c *Config) { c.URL = url })
		return costtest.Outbox{Store: store, Backend: store.OperatorBackend(), Meter: meter, Write: s.writeEvents, MarkBehind: s.markBehind}
	})
}

func (s *setup) markBehind(t testing.TB, rows []storeapi.Row) (rollback func()) {
	session, err := s.Outbox.Database().Client().StartSession()
	testutil.Must(t, err)
	testutil.Must(t, session.StartTransaction())
	_, err = s.Outbox.UpdateMany(mongo.NewSessionContext(t.Context(), session),
		bson.M{"seq": bson.M{"$gte": mongobase.SeqOf(rows[0].ID), "$lte": mongobase.SeqOf(rows[len(rows)-1].ID)}},
		bson.A{bson.M{"$set": bson.M{"held": storeapi.HeldBehind}}})
	testutil.Must(t, err)
	return func() { session.EndSession(t.Context()) }
}

func (s *setup) writeEvents(t testing.TB, events []outbox.Event) {
	docs := make([]any, len(events))
	for i, e := range events {
		docs[i] = document(&storeapi.Row{Key: storeapi.Key{Topic: e.Topic, Key: e.Key}, Payload: e.Payload, Available: e.AvailableAt})
	}
	_, err := s.Outbox.InsertMany(t.Context(), docs)
	testutil.Must(t, err)
}
