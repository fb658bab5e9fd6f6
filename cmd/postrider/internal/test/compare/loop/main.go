// Command loop is the relay that a team writes by hand, as a baseline for the comparison. It has
// no retries, no history, and no order among several instances.
//
//	loop DATABASE-URL NATS-URL
package main

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

const (
	batch = 1000
	pause = 100 * time.Millisecond
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: loop DATABASE-URL NATS-URL")
		os.Exit(2)
	}
	run := runPostgres
	switch scheme, _, _ := strings.Cut(os.Args[1], ":"); scheme {
	case "mysql":
		run = runMySQL
	case "mongodb":
		run = runMongoDB
	}
	fmt.Fprintln(os.Stderr, run(context.Background(), os.Args[1], os.Args[2]))
	os.Exit(1)
}

// runPostgres relays until the first error.
func runPostgres(ctx context.Context, databaseURL, natsURL string) error {
	db, err := pgx.Connect(ctx, databaseURL)
	if err != nil {
		return err
	}
	// A plan that was made for the empty table would scan all of it, until autovacuum has analyzed it.
	if _, err := db.Exec(ctx, "SET enable_seqscan = off"); err != nil {
		return err
	}
	conn, err := nats.Connect(natsURL)
	if err != nil {
		return err
	}
	js, err := jetstream.New(conn)
	for err == nil {
		var sent int
		err = pgx.BeginFunc(ctx, db, func(tx pgx.Tx) (err error) {
			sent, err = relay(ctx, tx, js)
			return err
		})
		if sent < batch {
			time.Sleep(pause)
		}
	}
	return err
}

// relay publishes one batch, waits for the acknowledgements and deletes the rows.
func relay(ctx context.Context, tx pgx.Tx, js jetstream.JetStream) (int, error) {
	rows, _ := tx.Query(ctx, // ForEachRow returns the error
		"SELECT id, topic, key, type, payload FROM outbox ORDER BY id LIMIT "+strconv.Itoa(batch)+" FOR UPDATE SKIP LOCKED")
	var (
		id               int64
		topic, key, kind string
		payload          []byte
		ids              []int64
		acks             []jetstream.PubAckFuture
	)
	_, err := pgx.ForEachRow(rows, []any{&id, &topic, &key, &kind, &payload}, func() error {
		header := nats.Header{jetstream.MsgIDHeader: {strconv.FormatInt(id, 10)}, "key": {key}, "type": {kind}}
		ack, err := js.PublishMsgAsync(&nats.Msg{Subject: topic, Header: header, Data: payload})
		ids, acks = append(ids, id), append(acks, ack)
		return err
	})
	if err != nil || len(ids) == 0 {
		return 0, err
	}
	if err := await(acks); err != nil {
		return 0, err
	}
	_, err = tx.Exec(ctx, "DELETE FROM outbox WHERE id = ANY($1)", ids)
	return len(ids), err
}

func await(acks []jetstream.PubAckFuture) error {
	for _, ack := range acks {
		select {
		case <-ack.Ok():
		case err := <-ack.Err():
			return err
		}
	}
	return nil
}
