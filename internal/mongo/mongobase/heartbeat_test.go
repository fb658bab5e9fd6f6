package mongobase

import (
	"context"
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
)

func TestTransact_BeatsWhileItRunsAndLeavesNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	db, err := Connect(t.Context(), testenv.MongoDB(t).Database(t), Options{})
	testutil.Must(t, err)
	defer db.Close()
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
