package mongobase

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/contract/stored/historygap"
)

// The slots of package historygap are in the field history_gaps of the format's document, for
// which an existing outbox needs neither a migration nor a new privilege.

// RecordHistoryGap records a loss at the present time. It does nothing if the user lacks the
// privilege, because delivery must not wait for a grant.
func RecordHistoryGap(ctx context.Context, db *DB, retention time.Duration) error {
	at, err := db.Now(ctx)
	if err != nil {
		return err
	}
	now, seconds := at.Unix(), int64(retention.Seconds())
	slot := fmt.Sprintf("history_gaps.slot_%d", historygap.Slot(at, retention))
	first, last, kept := slot+".first_second", slot+".last_second", slot+".kept_until"
	expired := bson.M{"$and": bson.A{bson.M{"$lt": bson.A{"$" + kept, now}}, bson.M{"$lt": bson.A{"$" + last, now - seconds}}}}
	_, err = db.Version.UpdateOne(ctx, TheFormat(), bson.A{bson.M{"$set": bson.M{
		first: bson.M{"$cond": bson.A{expired, now, bson.M{"$min": bson.A{"$" + first, now}}}},
		last:  bson.M{"$max": bson.A{"$" + last, now}},
		kept:  bson.M{"$max": bson.A{"$" + kept, now + seconds}},
	}}})
	if HasCode(err, CodeUnauthorized) {
		return nil
	}
	return err
}

// HistoryGaps returns the records in any order.
func HistoryGaps(ctx context.Context, db *DB) ([]historygap.Record, error) {
	var doc struct {
		Slots map[string]historygap.Record `bson:"history_gaps"`
	}
	err := db.Version.FindOne(ctx, TheFormat()).Decode(&doc)
	return slices.Collect(maps.Values(doc.Slots)), err
}
