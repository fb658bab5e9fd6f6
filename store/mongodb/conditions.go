package mongodb

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/mongo/mongobase"
)

type branchConditions = ability.BranchConditions

// Conditions implements [ability.ConditionStore].
func (s bulk) Conditions(ctx context.Context, topics []string) (map[string]string, error) {
	found := map[string]string{}
	err := s.read(ctx, "read conditions of branches", func(ctx context.Context, db *mongobase.DB) error {
		cursor, err := db.Control.Find(ctx, recordsOf(topics))
		return each(ctx, cursor, err, func(doc bson.Raw) bool {
			if text, _ := doc.Lookup("conditions").StringValueOK(); text != "" {
				found[decodePause(doc).Name] = text
			}
			return true
		})
	})
	return found, err
}

// SetConditions implements [ability.ConditionStore].
func (s bulk) SetConditions(ctx context.Context, topics []string, text string) error {
	return s.db.run(ctx, "record conditions of branches", func(ctx context.Context, db *mongobase.DB) error {
		_, err := db.Control.UpdateMany(ctx, recordsOf(topics), bson.M{"$set": bson.M{"conditions": text}})
		return err
	})
}
