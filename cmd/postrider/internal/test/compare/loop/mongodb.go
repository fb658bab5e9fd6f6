package main

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
)

// runMongoDB relays until the first error.
func runMongoDB(ctx context.Context, databaseURL, natsURL string) error {
	address, err := url.Parse(databaseURL)
	if err != nil {
		return err
	}
	client, err := mongo.Connect(options.Client().ApplyURI(databaseURL))
	if err != nil {
		return err
	}
	outbox := client.Database(strings.TrimPrefix(address.Path, "/")).Collection("outbox")
	conn, err := nats.Connect(natsURL)
	if err != nil {
		return err
	}
	js, err := jetstream.New(conn)
	for err == nil {
		var sent int
		if sent, err = relayDocuments(ctx, outbox, js); sent < batch {
			time.Sleep(pause)
		}
	}
	return err
}

// relayDocuments publishes one batch, waits for the acknowledgements and deletes the documents.
func relayDocuments(ctx context.Context, outbox *mongo.Collection, js jetstream.JetStream) (int, error) {
	cursor, err := outbox.Find(ctx, bson.M{}, options.Find().SetSort(bson.M{"_id": 1}).SetLimit(batch).SetBatchSize(batch))
	if err != nil {
		return 0, err
	}
	var events []struct {
		ID               bson.ObjectID `bson:"_id"`
		Topic, Key, Type string
		Payload          []byte
	}
	if err := cursor.All(ctx, &events); err != nil || len(events) == 0 {
		return 0, err
	}
	ids, acks := make([]bson.ObjectID, len(events)), make([]jetstream.PubAckFuture, len(events))
	for i, e := range events {
		header := nats.Header{jetstream.MsgIDHeader: {e.ID.Hex()}, "key": {e.Key}, "type": {e.Type}}
		ids[i] = e.ID
		if acks[i], err = js.PublishMsgAsync(&nats.Msg{Subject: e.Topic, Header: header, Data: e.Payload}); err != nil {
			return 0, err
		}
	}
	if err := await(acks); err != nil {
		return 0, err
	}
	_, err = outbox.DeleteMany(ctx, bson.M{"_id": bson.M{"$in": ids}})
	return len(ids), err
}
