package mongooutbox_test

import (
	"context"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/mongooutbox"
	"github.com/postrider/postrider/outbox"
)

// This changes an order and announces the change, in one transaction.
func ExampleWriter_Write() {
	ctx := context.Background()
	client, err := mongo.Connect(options.Client().ApplyURI("mongodb://localhost/?replicaSet=rs0&w=majority"))
	if err != nil {
		panic(err)
	}
	defer client.Disconnect(ctx) //nolint:errcheck // nothing is left to send
	db := client.Database("shop")
	writer, err := mongooutbox.NewWriter(db, outbox.Config{})
	if err != nil {
		panic(err)
	}
	session, err := client.StartSession()
	if err != nil {
		panic(err)
	}
	defer session.EndSession(ctx)
	_, err = session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
		pay := bson.M{"$set": bson.M{"state": "paid"}, "$inc": bson.M{"version": 1}}
		if _, err := db.Collection("orders").UpdateByID(ctx, "o-17", pay); err != nil {
			return nil, err
		}
		return nil, writer.Write(ctx, outbox.Event{Topic: "orders", Key: "o-17", Type: "order.paid", Payload: []byte(`{"id":"o-17"}`)})
	})
	if err != nil {
		panic(err)
	}
}
