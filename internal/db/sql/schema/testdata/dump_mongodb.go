// This program is the MongoDB part of record.sh. It applies the delivered events to the inbox of
// the database whose URL it is given, and prints each collection as a line of extended JSON.
package main

import (
	"context"
	"fmt"
	"log"
	"net/url"
	"os"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider/mongoinbox"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

func main() {
	ctx := context.Background()
	client := must(mongo.Connect(options.Client().ApplyURI(os.Args[1])))
	db := client.Database(must(url.Parse(os.Args[1])).Path[1:])

	in, session := must(mongoinbox.New(db, inbox.Config{})), must(client.StartSession())
	for _, event := range all(db.Collection("outbox_delivered").Find(ctx, bson.M{})) {
		_, id := event.Lookup("event_id").Binary()
		must(session.WithTransaction(ctx, func(ctx context.Context) (any, error) {
			return in.Process(ctx, "billing", inbox.Message{ID: outbox.ID(id).String()}, func(context.Context) error { return nil })
		}))
	}

	for _, spec := range must(db.ListCollectionSpecifications(ctx, bson.M{"name": bson.M{"$ne": "system.views"}})) {
		line := bson.M{"name": spec.Name, "options": spec.Options}
		if spec.Type != "view" {
			line["indexes"] = all(db.Collection(spec.Name).Indexes().List(ctx))
			line["documents"] = all(db.Collection(spec.Name).Find(ctx, bson.M{}))
		}
		fmt.Printf("%s\n", must(bson.MarshalExtJSON(line, true, false)))
	}
}

func all(cursor *mongo.Cursor, err error) (documents []bson.Raw) {
	err = must(cursor, err).All(context.Background(), &documents)
	return must(documents, err)
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
