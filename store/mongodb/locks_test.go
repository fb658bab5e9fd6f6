package mongodb

import (
	"context"
	"strconv"
	"strings"
	"testing"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestLocks_NameTheLikelyHolder(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	tx := s.begin(t)
	rows := tx.Insert(t, storeapi.Row{Key: storeapi.Key{Topic: "t"}})
	tx.Commit(t)
	defer s.lockRow(t, rows[0])()
	if holder := oldestTransaction(t.Context(), s.DB); !strings.Contains(holder, "(client 127.0.0.1") {
		t.Errorf("held by %q", holder)
	}
}

func TestPromote_PassesALockedSchedule(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	docs := make([]bson.M, 25000)
	for i := range docs {
		docs[i] = document(&storeapi.Row{Key: storeapi.Key{Topic: "many", Key: strconv.Itoa(i)}, Available: time.Now().Add(-time.Hour)})
		docs[i]["created_at"], docs[i]["scheduled"] = time.Now().Add(-2*time.Hour), true
	}
	docs[len(docs)-1]["topic"] = "other"
	_, err := s.Outbox.InsertMany(t.Context(), docs)
	testutil.Must(t, err)
	session, err := s.Client().StartSession()
	testutil.Must(t, err)
	defer session.EndSession(t.Context())
	testutil.Must(t, session.StartTransaction())
	_, err = s.Outbox.UpdateMany(mongo.NewSessionContext(t.Context(), session), bson.M{"topic": "many"}, bson.M{"$set": bson.M{"type": "edited"}})
	testutil.Must(t, err)
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if _, err := store.Promote(ctx, 1000); err == nil {
		t.Fatal("the first promotion has not met the lock")
	}
	if promoted, err := store.Promote(t.Context(), 1000); promoted != 1 || err != nil {
		t.Errorf("%d promoted, %v; want the other topic's event", promoted, err)
	}
}
