package inboxdocs

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

func positionID(consumer string, name any) bson.D {
	return bson.D{{Key: "consumer", Value: consumer}, {Key: "topic", Value: sourcelog.PositionTopic}, {Key: "key", Value: name}}
}

// Positions returns all positions of a consumer. It reads a range of the index on _id.
func Positions(ctx context.Context, versions *mongo.Collection, consumer string) (map[string]int64, error) {
	var docs []struct {
		ID      struct{ Key string } `bson:"_id"`
		Version int64
	}
	err := findAll(ctx, versions, &docs, bson.M{"_id": bson.M{"$gte": positionID(consumer, ""), "$lt": positionID(consumer, bson.MaxKey{})}})
	all := make(map[string]int64, len(docs))
	for _, doc := range docs {
		all[doc.ID.Key] = doc.Version
	}
	return all, err
}

// Move makes a move in the transaction of ctx.
func Move(ctx context.Context, versions *mongo.Collection, consumer string, m sourcelog.Move) error {
	filter, operator, create := bson.M{"_id": positionID(consumer, m.Name)}, "$setOnInsert", m.From == sourcelog.Absent
	if !create {
		filter["version"], operator = m.From, "$set"
	}
	result, err := versions.UpdateOne(ctx, filter, bson.M{operator: bson.M{"version": m.To}}, options.UpdateOne().SetUpsert(create))
	if err == nil && create == (result.MatchedCount > 0) {
		return sourcelog.ErrMoved
	}
	return err
}

func (t *transaction) versions() *mongo.Collection {
	return t.db.Collection(t.inbox.name + "_version")
}

func (t *transaction) Positions(ctx context.Context, _ []string) (sourcelog.Positions, error) {
	return Positions(t.in(ctx), t.versions(), t.cfg.Consumer)
}

func (t *transaction) Peek(ctx context.Context, name string) (int64, error) {
	return t.Version(ctx, sourcelog.PositionTopic, name)
}

func (t *transaction) Move(ctx context.Context, m sourcelog.Move) error {
	return Move(t.in(ctx), t.versions(), t.cfg.Consumer, m)
}

func (t *transaction) Claim(ctx context.Context, ids []string) (int, error) {
	fresh, err := t.inbox.Claim(t.in(ctx), t.db, t.cfg.Consumer, ids)
	return len(fresh), err
}
