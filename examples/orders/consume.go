package main

import (
	"context"
	"database/sql"
	"errors"

	broker "github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/kafka"
	"github.com/postrider/postrider/outbox"
)

// handler applies an event with the transaction that also holds its inbox row.
type handler func(ctx context.Context, tx *sql.Tx, e consumer.Event) error

// consume applies events of a Kafka topic until ctx ends.
func consume(ctx context.Context, url, topic, name string, db *sql.DB, apply handler) error {
	client, err := kafka.New(kafka.Config{Connect: broker.Config{URL: url}.ClientOptions, Group: name + "." + topic, Topics: []string{topic}})
	if err != nil {
		return err
	}
	db.SetMaxIdleConns(16) // one for each handler
	c, err := consumer.New(consumer.Config{Name: name, Client: client, Dialect: outbox.Postgres, Handler: consumer.SQL(db, apply)})
	if err != nil {
		return err
	}
	return errors.Join(c.Run(ctx), client.Close(context.WithoutCancel(ctx)))
}
