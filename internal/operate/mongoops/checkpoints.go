package mongoops

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/db/mongodb/mongobase"
	"github.com/postrider/postrider/internal/operate"
)

// checkpointDoc is a document among the counters, whose value counts its changes.
type checkpointDoc struct {
	Key   string `bson:"_id"`
	Value int64  `bson:"value"`
	Text  string `bson:"checkpoint"`
}

// Checkpoints implements [operate.Checkpoints].
func (m monitor) Checkpoints(ctx context.Context) (map[string]string, error) {
	docs, err := with(ctx, m.source, "checkpoints", func(db *mongobase.DB) ([]checkpointDoc, error) {
		cursor, err := db.Counter.Find(ctx, bson.M{"checkpoint": bson.M{"$exists": true}})
		return mongobase.All[checkpointDoc](ctx, cursor, err)
	})
	texts := map[string]string{}
	for _, d := range docs {
		texts[strings.TrimPrefix(d.Key, operate.CheckpointPrefix)] = d.Text
	}
	return texts, unsupported(err)
}

// UpdateCheckpoint implements [operate.Checkpoints]. After a change by another relay the upsert
// finds no document, and its insert meets the key.
func (m monitor) UpdateCheckpoint(ctx context.Context, broker string, change func(string, time.Time) string) error {
	key := operate.CheckpointPrefix + broker
	return unsupported(m.source(ctx, func(ctx context.Context, db *mongobase.DB) error {
		for {
			now, err := db.Now(ctx)
			if err != nil {
				return err
			}
			var old checkpointDoc
			if err := db.Counter.FindOne(ctx, bson.M{"_id": key}).Decode(&old); err != nil && !errors.Is(err, mongo.ErrNoDocuments) {
				return err
			}
			text := change(old.Text, now)
			if text == old.Text {
				return nil
			}
			_, err = db.Counter.ReplaceOne(ctx, bson.M{"_id": key, "value": old.Value}, checkpointDoc{key, old.Value + 1, text}, options.Replace().SetUpsert(true))
			if !mongo.IsDuplicateKeyError(err) {
				return err
			}
		}
	}))
}

// unsupported marks the errors that last until an operator grants a privilege.
func unsupported(err error) error {
	if Lacks(err) {
		return errclass.Hint(fmt.Errorf("%w: %w", errors.ErrUnsupported, err), operate.CheckpointHint)
	}
	return err
}

// Lacks reports whether an error is about a missing privilege.
func Lacks(err error) bool { return mongobase.Code(err) == mongobase.CodeUnauthorized }
