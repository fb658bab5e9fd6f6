package main

import (
	"context"
	"database/sql"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/internal/db/mysql/mysqlurl"
)

// runMySQL relays until the first error.
func runMySQL(ctx context.Context, databaseURL, natsURL string) error {
	cfg, err := mysqlurl.Parse(databaseURL)
	if err != nil {
		return err
	}
	connector, err := mysqlurl.NewConnector(cfg)
	if err != nil {
		return err
	}
	db := sql.OpenDB(connector)
	conn, err := nats.Connect(natsURL)
	if err != nil {
		return err
	}
	js, err := jetstream.New(conn)
	for err == nil {
		var sent int
		if sent, err = relayRows(ctx, db, js); sent < batch {
			time.Sleep(pause)
		}
	}
	return err
}

// relayRows publishes one batch, waits for the acknowledgements and deletes the rows.
func relayRows(ctx context.Context, db *sql.DB, js jetstream.JetStream) (int, error) {
	rows, err := db.QueryContext(ctx, "SELECT id, topic, `key`, type, payload FROM outbox ORDER BY id LIMIT "+strconv.Itoa(batch))
	if err != nil {
		return 0, err
	}
	defer rows.Close() //nolint:errcheck // Err reports a failure
	var ids []string
	var acks []jetstream.PubAckFuture
	for rows.Next() {
		var id, topic, key, kind string
		var payload []byte
		if err := rows.Scan(&id, &topic, &key, &kind, &payload); err != nil {
			return 0, err
		}
		header := nats.Header{jetstream.MsgIDHeader: {id}, "key": {key}, "type": {kind}}
		ack, err := js.PublishMsgAsync(&nats.Msg{Subject: topic, Header: header, Data: payload})
		if err != nil {
			return 0, err
		}
		ids, acks = append(ids, id), append(acks, ack)
	}
	if err := rows.Err(); err != nil || len(ids) == 0 {
		return 0, err
	}
	if err := await(acks); err != nil {
		return 0, err
	}
	// A plan that scans the small table would wait for the writers' open transactions.
	_, err = db.ExecContext(ctx, "DELETE o FROM outbox o FORCE INDEX (PRIMARY) WHERE id IN ("+strings.Join(ids, ",")+")") //nolint:gosec // they are numbers
	return len(ids), err
}
