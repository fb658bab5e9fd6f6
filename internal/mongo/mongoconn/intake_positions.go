package mongoconn

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/mongo/mongobase"
	"github.com/postrider/postrider/relay"
)

func positionID(consumer string, name any) bson.D {
	return bson.D{{Key: "consumer", Value: consumer}, {Key: "topic", Value: dbapi.PositionTopic}, {Key: "key", Value: name}}
}

// Positions implements [dbapi.Intake]. It reads a range of the index on _id.
func (c *Conn) Positions(ctx context.Context, consumer string) (map[string]int64, error) {
	db, err := c.db(ctx)
	if err != nil {
		return nil, relay.Unavailable(err)
	}
	cursor, err := db.InboxVersion.Find(ctx, bson.M{"_id": bson.M{"$gte": positionID(consumer, ""), "$lt": positionID(consumer, bson.MaxKey{})}})
	if err != nil {
		return nil, err
	}
	var docs []struct {
		ID      struct{ Key string } `bson:"_id"`
		Version int64
	}
	err = cursor.All(ctx, &docs)
	all := make(map[string]int64, len(docs))
	for _, doc := range docs {
		all[doc.ID.Key] = doc.Version
	}
	return all, err
}

func move(ctx context.Context, db *mongobase.DB, consumer string, m dbapi.Move) error {
	filter, operator, create := bson.M{"_id": positionID(consumer, m.Name)}, "$setOnInsert", m.From == dbapi.Absent
	if !create {
		filter["version"], operator = m.From, "$set"
	}
	result, err := db.InboxVersion.UpdateOne(ctx, filter, bson.M{operator: bson.M{"version": m.To}}, options.UpdateOne().SetUpsert(create))
	if err == nil && create == (result.MatchedCount > 0) {
		return dbapi.ErrMoved
	}
	return err
}
