package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
)

// Places implements storeapi.Leaser.
func (s *Store) Places(ctx context.Context) (string, error) {
	var format struct {
		Places string `bson:"places"`
	}
	err := s.db.run(ctx, "read the places", func(ctx context.Context, db *mongobase.DB) error {
		return db.Version.FindOne(ctx, mongobase.TheFormat()).Decode(&format)
	})
	return format.Places, err
}

// SetPlaces implements storeapi.Leaser.
func (s *Store) SetPlaces(ctx context.Context, record string) error {
	return s.db.run(ctx, "record the places", func(ctx context.Context, db *mongobase.DB) error {
		_, err := db.Version.UpdateOne(ctx, mongobase.TheFormat(), bson.M{"$set": bson.M{"places": record}})
		return err
	})
}
