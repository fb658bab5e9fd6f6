package mongodb

import (
	"cmp"
	"context"
	"fmt"
	"regexp"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/stored/protocol"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
)

// Convert implements storeapi.Leaser. It does what package schema does in SQL. There may be more held
// events than a transaction can write, so they come first, in steps that can be repeated.
func (s *Store) Convert(ctx context.Context) error {
	return s.db.run(ctx, "convert the outbox", func(ctx context.Context, db *mongobase.DB) error {
		format, err := db.Format(ctx)
		if err := cmp.Or(err, format.Check()); err != nil || format.Protocol == protocol.Number {
			return err
		}
		outdated := format.Protocol < protocol.Converted
		if outdated {
			if err := convertHeld(ctx, db); err != nil {
				return err
			}
		}
		return db.Transact(ctx, func(ctx context.Context) error {
			unconverted := and(mongobase.TheFormat(), bson.M{"lowest_release": bson.M{"$not": bson.M{"$gte": protocol.Number}}})
			bar := bson.M{"$set": bson.M{"version": format.Version, "lowest_release": protocol.Number}, "$unset": bson.M{"fenced_version": ""}}
			result, err := db.Version.UpdateOne(ctx, unconverted, bar)
			if err != nil || result.MatchedCount == 0 { // another relay was faster
				return err
			}
			if !outdated {
				return nil
			}
			_, err = db.Control.BulkWrite(ctx, []mongo.WriteModel{
				mongo.NewDeleteManyModel().SetFilter(bson.M{"_id.kind": "topic", "by": storeapi.RecordAuthor}),
				mongo.NewUpdateManyModel().SetFilter(bson.M{"_id.kind": storeapi.ControlBranches}).SetUpdate(bson.M{"$unset": bson.M{"conditions": ""}}),
			})
			return err
		})
	})
}

// waitInWords is how a last error said a [storeapi.Wait].
var waitInWords = regexp.MustCompile(`^failed [\w ]+ without using an attempt: asked to wait until (\S{24}) \(held at (\S{24})\)`)

// convertHeld corrects the held events, a thousand at a time.
func convertHeld(ctx context.Context, db *mongobase.DB) error {
	fields := mongobase.Ascending("seq", "event_id", "generation", "topic", "key", "lane", "held", "retry_at", "available_at", "last_error", "failures")
	cursor, err := db.Outbox.Find(ctx, mongobase.Held(), options.Find().SetHint(mongobase.IndexHeld).SetProjection(fields))
	var updates []mongo.WriteModel
	var failed error
	flush := func() {
		if len(updates) > 0 {
			_, failed = db.Outbox.BulkWrite(ctx, updates)
			updates = nil
		}
	}
	err = each(ctx, cursor, err, func(doc bson.Raw) bool {
		e := mongobase.Decode(doc)
		if set := corrections(e); len(set) > 0 {
			updates = append(updates, mongo.NewUpdateOneModel().SetFilter(mongobase.Match(e.Ref)).SetUpdate(bson.M{"$set": set}).SetHint(mongobase.IndexSeq))
		}
		if len(updates) == 1000 {
			flush()
		}
		return failed == nil
	})
	flush()
	return cmp.Or(err, failed)
}

// corrections returns the fields of a held event that have to change.
func corrections(e mongobase.Event) bson.M {
	set := bson.M{}
	_, branch := naming.CutBranch(e.Topic)
	if lane := storeapi.LaneOf(e.Key.Key, e.EventID); branch != "" && e.Lane == int(lane+1) { // a held copy had the lane after its own
		set["lane"] = int32(lane)
	}
	if times := waitInWords.FindStringSubmatch(e.LastError); times != nil && e.Failures == (storeapi.Failures{}) {
		set["failures"] = fmt.Sprintf(`{"wait":{"until":%q,"held":%q}}`, times[1], times[2])
	}
	return set
}
