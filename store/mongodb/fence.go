package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/internal/storeapi"
	"github.com/postrider/postrider/store/internal/branches"
)

// The version fence (package mongobase) stands while the outbox has a record of branches. Each change
// of a record writes it, so the changes of all topics commit one after the other.

// restoreFence writes the fence if it is missing.
func (sp splitter) restoreFence(ctx context.Context) error {
	format, err := sp.db.Format(ctx)
	if err != nil || format.Fenced {
		return err
	}
	return mongobase.SetFence(ctx, sp.db, format, true)
}

// movesFence reports whether a change to these branches is followed by moveFence. A user who may not
// remove the fence leaves it, so that plain routes keep working.
func (sp splitter) movesFence(ctx context.Context, wanted branches.Wanted) (bool, error) {
	for _, names := range wanted {
		if len(names) > 0 {
			return true, nil
		}
	}
	return mongobase.MaySetFence(ctx, sp.db)
}

// moveFence makes the fence agree with the records.
func (sp splitter) moveFence(ctx context.Context) error {
	format, err := sp.db.Format(ctx)
	if err != nil {
		return err
	}
	records, err := sp.db.Control.CountDocuments(ctx, bson.M{"_id.kind": storeapi.ControlBranches}, options.Count().SetLimit(1))
	if err != nil || records == 0 && !format.Fenced {
		return err
	}
	return mongobase.SetFence(ctx, sp.db, format, records > 0)
}

// anyRecord returns one record of branches, or the zero Control.
func anyRecord(ctx context.Context, db *mongobase.DB) (record storeapi.Control, _ error) {
	cursor, err := db.Control.Find(ctx, bson.M{"_id.kind": storeapi.ControlBranches})
	err = each(ctx, cursor, err, func(doc bson.Raw) bool {
		record = decodePause(doc)
		return false
	})
	return record, err
}

// CheckBranches returns an error if a privilege is missing that branches need. It changes nothing.
func (s *Store) CheckBranches(ctx context.Context) error {
	return s.db.run(ctx, "check branches", func(ctx context.Context, db *mongobase.DB) error {
		may, err := mongobase.MaySetFence(ctx, db)
		if err == nil && !may {
			return mongobase.FenceDenied(db)
		}
		return err
	})
}
