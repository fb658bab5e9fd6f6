package mongodb_test

import (
	"context"
	"os"
	"os/signal"

	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/postrider/postrider"
	"github.com/postrider/postrider/broker/file"
	"github.com/postrider/postrider/database/mongodb"
)

// This relays the events of a MongoDB database to standard output.
func ExampleDatabase() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	url := "mongodb://localhost/shop?replicaSet=rs0"
	client, err := mongo.Connect(options.Client().ApplyURI(url))
	if err != nil {
		panic(err)
	}
	defer client.Disconnect(context.Background()) //nolint:errcheck // nothing is left to send
	broker, err := file.New(file.Config{Writer: os.Stdout})
	if err != nil {
		panic(err)
	}
	svc, err := postrider.New(mongodb.Database(client.Database("shop"), url), postrider.Config{Broker: broker})
	if err != nil {
		panic(err)
	}
	if err := svc.Migrate(ctx); err != nil {
		panic(err)
	}
	if err := svc.Run(ctx); err != nil {
		panic(err)
	}
}
