package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"log/slog"
	"os"

	"github.com/postrider/postrider/broker/aws/consumer/sqs"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// work writes one e-mail and the tickets for each booking, until ctx ends.
func work(ctx context.Context, log *slog.Logger, db *sql.DB) error {
	client, err := sqs.New(sqs.Config{Queue: os.Getenv("SQS_QUEUE")})
	if err != nil {
		return err
	}
	defer client.Close(context.WithoutCancel(ctx)) //nolint:errcheck // what is not handed back comes again by itself

	db.SetMaxIdleConns(16) // one for each handler
	c, err := consumer.New(consumer.Config{
		Name: "tickets", Client: client, Dialect: outbox.Postgres, Logger: log,
		Handler: consumer.SQL(db, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
			var m confirmed
			if err := json.Unmarshal(e.Payload, &m); err != nil || m.Booking == "" {
				return relay.Permanent(errors.New("not a confirmed booking"))
			}
			if err := issue(ctx, tx, e.ID, &m); err != nil {
				return err
			}
			log.Info("e-mail and tickets written", "message_id", e.ID, "booking_id", m.Booking, "correlation_id", m.Correlation)
			return nil
		}),
	})
	if err != nil {
		return err
	}
	return c.Run(ctx)
}

// issue need not know whether the booking was seen before: the consumer calls it once in
// all transactions that commit. Another program sends the e-mails.
func issue(ctx context.Context, tx *sql.Tx, message string, m *confirmed) error {
	if _, err := tx.ExecContext(ctx, `INSERT INTO emails (booking_id, message_id, address) VALUES ($1, $2, $3)`, m.Booking, message, m.Email); err != nil {
		return err
	}
	_, err := tx.ExecContext(ctx, `INSERT INTO tickets (booking_id, seat) SELECT $1, generate_series(1, $2::int)`, m.Booking, m.Seats)
	return err
}
