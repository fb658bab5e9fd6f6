package mongobase

import (
	"context"
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/internal/test/testutil"
)

func TestTransact_BeatsWhileItRunsAndLeavesNothing(t *testing.T) {
	db := fresh(t)
	up(t, db)
	beat := func() int64 {
		doc, err := db.heartbeats().FindOne(t.Context(), bson.M{}).Raw()
		testutil.Must(t, err)
		return doc.Lookup("beat_at").DateTime()
	}
	for _, want := range []error{nil, errors.New("failed")} {
		got := db.Transact(t.Context(), func(context.Context) error {
			for range 2 {
				last := beat()
				testutil.Eventually(t, "it beats again", func() bool { return beat() > last })
			}
			return want
		})
		if left, err := db.heartbeats().CountDocuments(t.Context(), bson.M{}); !errors.Is(got, want) || left != 0 || err != nil {
			t.Errorf("got %v, want %v; %d heartbeats are left, %v", got, want, left, err)
		}
	}
}

func TestTransact_RepeatsAKilledTransaction(t *testing.T) {
	db := fresh(t)
	up(t, db)
	runs := 0
	must(t, db.Transact(t.Context(), func(ctx context.Context) error {
		if _, err := db.Outbox.InsertOne(ctx, event(nil)); err != nil {
			return err
		}
		switch runs++; runs {
		case 1:
			return mongo.CommandError{Code: CodeInterrupted} // as from a kill during a statement
		case 2:
			return db.kill(t.Context(), bson.A{mongo.SessionFromContext(ctx).ID()})
		}
		return nil
	}))
	if n, err := db.Outbox.CountDocuments(t.Context(), bson.M{}); runs != 3 || n != 1 || err != nil {
		t.Errorf("%d runs, %d documents, %v", runs, n, err)
	}
}
