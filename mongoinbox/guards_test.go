package mongoinbox_test

import (
	"cmp"
	"context"
	"errors"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/test/mongotest"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/wire"
)

func TestHandler_AcknowledgesNothingAfterAFailedCommand(t *testing.T) {
	w, server := newPrivateWorld(t)
	const outOfDisk = 14031
	faults := map[string]string{"applied": "commitTransaction", "refused": "find"} // which looks for an earlier dead letter
	q := w.queue(wire.Event{Identity: "applied", Key: "k"}, wire.Event{Identity: "refused", Key: "k"})
	w.start(q, func(ctx context.Context, tx *mongo.Session, e consumer.Event) error {
		if command, ok := faults[e.ID]; ok { // the events of a key take turns
			delete(faults, e.ID)
			fault := bson.M{"failCommands": bson.A{command}, "errorCode": outOfDisk}
			server.Run(t, "admin", bson.D{{Key: "configureFailPoint", Value: "failCommand"}, {Key: "mode", Value: bson.M{"times": 1}}, {Key: "data", Value: fault}})
		}
		if e.ID == "refused" {
			return errors.New("no stock")
		}
		return w.count(ctx, tx, e)
	})
	w.drain(q)
	w.requireTotal(1)
	if dead := w.dead(); len(dead) != 1 || dead["refused"] == "" {
		t.Errorf("dead letters: %v", dead)
	}
}

// Without an error, the caller would take the event for a stale one and acknowledge it.
func TestInbox_AVersionThatComesEarlyOrCannotBeStoredIsAnError(t *testing.T) {
	w := newWorld(t)
	refuseFirst := bson.D{{Key: "collMod", Value: "inbox_version"}, {Key: "validator", Value: bson.M{"version": bson.M{"$ne": 1}}}}
	testutil.Must(t, w.db.RunCommand(t.Context(), refuseFirst).Err())
	box, err := mongoinbox.New(w.db, inbox.Config{Versions: inbox.VersionsInSequence})
	testutil.Must(t, err)
	unnoticed := errors.New("the inbox has reported no error")
	for version, early := range map[int64]bool{1: false, 2: true} {
		err := mongotest.Transact(t, w.db, func(ctx context.Context) error {
			m := inbox.Message{ID: "1", Topic: "orders", Key: "k", SubjectVersion: version}
			_, err := box.Process(ctx, "billing", m, func(context.Context) error { return nil })
			return cmp.Or(err, unnoticed)
		})
		if _, gap := errors.AsType[*inbox.GapError](err); gap != early || errors.Is(err, unnoticed) {
			t.Errorf("version %d: %v", version, err)
		}
	}
}
