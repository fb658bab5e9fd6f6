package mongodb

import (
	"context"
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/test/onetopic"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/store/internal/branches"
)

// These commands are in no transaction, so nothing undoes a deletion that follows a failed copy.
func TestSettle_StopsAtAFailedCommandAndCanBeRepeated(t *testing.T) {
	t.Parallel()
	server := testenv.StartMongoDB(t, testenv.MongoDBConfig{})
	s := setupAt(t, server.Database(t))
	store := s.open(t)
	const outOfDisk = 14031
	for i, command := range []string{"aggregate", "insert", "delete", "update"} {
		rows := s.write(t, event(command, "delivered"), event(command, "blocked"))
		st := storeapi.Settlement{Delivered: []storeapi.Ref{rows[0].Ref}, Marks: []storeapi.Mark{{Ref: rows[1].Ref, Held: storeapi.HeldBlocked}}}
		fail := func(mode string) {
			data := bson.M{"failCommands": bson.A{command}, "errorCode": outOfDisk}
			server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: mode}, {Key: "data", Value: data}})
		}
		fail("alwaysOn")
		_, failure := store.Settle(t.Context(), st)
		fail("off")
		_, err := store.Settle(t.Context(), st)
		testutil.Must(t, err)
		if x := s.look(t); failure == nil || len(x.Delivered) != i+1 || len(x.Pending) != i+1 {
			t.Fatalf("%s has failed with %v: %d delivered and %d pending, want %d of each", command, failure, len(x.Delivered), len(x.Pending), i+1)
		}
	}
}

// Without the announcement, a split could commit a copy for a branch that the change has removed.
func TestSetBranches_ChangesNoRecordThatLacksItsAnnouncement(t *testing.T) {
	t.Parallel()
	s := newSetup(t)
	store := s.open(t)
	_, err := onetopic.SetBranches(t.Context(), store, "t", []string{"a", "b"})
	testutil.Must(t, err)
	err = store.db.run(t.Context(), "change", func(ctx context.Context, db *mongobase.DB) error {
		return db.Into(ctx, db.Control, func(control mongobase.Existing) error {
			_, err := splitter{db: db}.setBranches(ctx, control, branches.Wanted{"t": {List: "a"}}, bson.NewObjectID())
			return err
		})
	})
	if !errors.Is(err, errUnannounced) {
		t.Errorf("got %v, want %v", err, errUnannounced)
	}
}
