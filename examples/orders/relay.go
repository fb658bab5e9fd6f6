package main

import (
	"context"
	"database/sql"
	"time"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
	"github.com/postrider/postrider/store/postgres"
)

// openStore opens the shop's outbox for a relay with that publish timeout; 0 is the default.
func openStore(url string, t Table, timeout time.Duration) (relay.Store, error) {
	mine, err := postgres.New(postgres.Config{URL: url, Names: own()})
	if err != nil {
		return nil, err
	}
	db, err := sql.Open("pgx", url)
	if err != nil {
		return nil, err
	}
	return adopted.New(adopted.Config{
		Own: mine, DB: db, Dialect: outbox.Postgres, Names: own(), Database: "shop", Table: "outbox", Mapping: t.Mapping,
		PublishTimeout: timeout,
	})
}

// publish moves events to a Kafka topic until ctx ends. read is how it notices them.
func publish(ctx context.Context, url string, t Table, read string, broker relay.Broker, topic string) error {
	store, err := openStore(url, t, 0)
	if err != nil {
		return err
	}
	defer store.Close() //nolint:errcheck // nothing is left to be said
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{{Name: "shop", Store: store, Read: read}},
		Brokers:   map[string]relay.Broker{"default": broker},
		Routes:    []relay.Route{{Destination: topic}},
	})
	if err != nil {
		return err
	}
	return r.Run(ctx)
}
