package mongoops

import (
	"context"
	"errors"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
)

// insertControl leaves an existing control of the same kind and name as it is.
func (t transaction) insertControl(ctx context.Context, c storeapi.Control) (inserted bool, _ error) {
	result, err := t.db.Control.UpdateByID(ctx, mongobase.PauseID{Kind: c.Kind, Name: c.Name}, mongobase.PauseUpdate(c.By, c.Reason), options.UpdateOne().SetUpsert(true))
	return err == nil && result.UpsertedCount > 0, err
}

func controlID(target operate.Target) mongobase.PauseID {
	return mongobase.PauseID{Kind: target.Kind, Name: target.StoredName()}
}

func (w writer) Pause(ctx context.Context, target operate.Target, by operate.Actor) (changed bool, err error) {
	err = w.write(ctx, func(ctx context.Context, t transaction) error {
		id := controlID(target)
		_, err := t.db.Control.DeleteOne(ctx, bson.M{"_id": id, "by": storeapi.RecordAuthor}) // see [storeapi.Control.IsRecord]
		if err != nil {
			return err
		}
		if changed, err = t.insertControl(ctx, storeapi.Control{Kind: id.Kind, Name: id.Name, By: by.Name, Reason: by.Reason}); !changed {
			return err
		}
		return t.Record(ctx, by, "pause", 0, target.String())
	})
	return changed, err
}

func (w writer) Resume(ctx context.Context, target operate.Target, by operate.Actor) (changed bool, err error) {
	err = w.write(ctx, func(ctx context.Context, t transaction) error {
		result, err := t.db.Control.DeleteOne(ctx, bson.M{"_id": controlID(target)})
		if changed = err == nil && result.DeletedCount > 0; !changed {
			return err
		}
		return t.Record(ctx, by, "resume", 0, target.String())
	})
	return changed, err
}

func (w writer) RequestProbe(ctx context.Context, target operate.Target, by operate.Actor) error {
	if err := w.RemoveProbeRequest(ctx, target); err != nil {
		return err
	}
	return w.write(ctx, func(ctx context.Context, t transaction) error {
		if _, err := t.insertControl(ctx, storeapi.Control{Kind: selfreport.ProbeRequest, Name: target.Name, By: by.Name, Reason: by.Reason}); err != nil {
			return err
		}
		return t.Record(ctx, by, "resume", 0, target.String())
	})
}

func (w writer) RemoveProbeRequest(ctx context.Context, target operate.Target) error {
	return w.write(ctx, func(ctx context.Context, t transaction) error {
		_, err := t.db.Control.DeleteOne(ctx, bson.M{"_id": mongobase.PauseID{Kind: selfreport.ProbeRequest, Name: target.Name}})
		return err
	})
}

var _ operate.RecordWriter = writer{}

// ReplaceRecord need not exclude splits, because it adds and removes no branch.
func (w writer) ReplaceRecord(ctx context.Context, action string, target operate.Target, c operate.RecordChange, by operate.Actor) (changed bool, err error) {
	record := bson.M{"_id": mongobase.PauseID{Kind: storeapi.ControlBranches, Name: target.Name}, "reason": c.Old}
	err = w.write(ctx, func(ctx context.Context, t transaction) error {
		var old mongobase.Pause
		err := t.db.Control.FindOne(ctx, record).Decode(&old)
		changed = err == nil
		if errors.Is(err, mongo.ErrNoDocuments) {
			return nil
		}
		if err == nil {
			_, err = t.db.Control.UpdateOne(ctx, record, bson.M{"$set": bson.M{"reason": c.Next, "retired": c.Overruled(old.Overruled)}})
		}
		if err != nil {
			return err
		}
		return t.Record(ctx, by, action, 0, target.String())
	})
	return changed, err
}
