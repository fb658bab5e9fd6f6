package mongoinbox_test

import (
	"context"
	"os"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/memory"
	"github.com/postrider/postrider/mongoinbox"
)

// This counts each event of a key once. Replace the queue with the client of your broker.
func ExampleHandler() {
	ctx := context.Background()
	client, err := mongo.Connect(options.Client().ApplyURI(os.Getenv("DATABASE_URL")))
	if err != nil {
		panic(err)
	}
	defer client.Disconnect(ctx) //nolint:errcheck // nothing is left to send
	db := client.Database("billing")
	c, err := consumer.New(consumer.Config{
		Name: "billing", Client: memory.New(0).Open(),
		Handler: mongoinbox.Handler(db, func(ctx context.Context, _ *mongo.Session, e consumer.Event) error {
			_, err := db.Collection("accounts").UpdateByID(ctx, e.Key, bson.M{"$inc": bson.M{"orders": 1}})
			return err
		}),
	})
	if err != nil {
		panic(err)
	}
	if err := c.Run(ctx); err != nil {
		panic(err)
	}
}
