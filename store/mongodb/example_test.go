package mongodb_test

import (
	"context"
	"log/slog"
	"os"
	"os/signal"

	"github.com/postrider/postrider/broker/file"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/mongodb"
)

// This creates the collections in MongoDB and relays their events to standard output.
func ExampleNew() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	store, err := mongodb.New(mongodb.Config{URL: "mongodb://localhost/shop"})
	if err != nil {
		panic(err)
	}
	defer store.Close()
	if err := store.Migrate(ctx); err != nil {
		panic(err)
	}
	broker, err := file.New(file.Config{Writer: os.Stdout})
	if err != nil {
		panic(err)
	}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "shop", Store: store}},
		Brokers:   map[string]relay.Broker{"default": broker},
		Routes:    []relay.Route{{Topic: "*"}},
		Logger:    slog.Default(),
	})
	if err != nil {
		panic(err)
	}
	if err := r.Run(ctx); err != nil {
		panic(err)
	}
}
