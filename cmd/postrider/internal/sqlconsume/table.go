// Package sqlconsume stores the messages of "postrider consume" in a SQL database.
package sqlconsume

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/consume"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/sql/sqldialect"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

const (
	copiedColumns = "id, event_id, generation, topic, key, type, content_type, headers, payload, created_at, queued_at, attempts"
	copyToDead    = "INSERT INTO {{dead}} (" + copiedColumns + ", cause_class, cause) SELECT " + copiedColumns +
		", 'permanent', $1::text FROM {{outbox}} WHERE id = $2::bigint"
	deleteRow = "DELETE FROM {{outbox}} WHERE id = $1::bigint"
	countRows = "SELECT count(*) FROM (SELECT 1 AS one FROM {{outbox}} LIMIT $1::bigint) AS backlog"
)

// connections bounds the pool.
const connections = 8

type table struct {
	db      *sql.DB
	dialect *sqldialect.Dialect
	names   outbox.Names
	insert  string
	log     *slog.Logger
}

// New returns the outbox with the given names. It takes over the pool.
func New(db *sql.DB, dialect outbox.Dialect, names outbox.Names) consume.Table {
	db.SetMaxIdleConns(connections)
	db.SetConnMaxLifetime(time.Minute) // frees an idle server, and leaves a former primary
	d := sqldialect.For(dialect)
	return &table{db: db, dialect: d, names: names, insert: d.Static(names, insertRows(1))}
}

func (t *table) Close() error { return t.db.Close() }

func (t *table) Backlog(ctx context.Context, limit int) (events int, err error) {
	err = t.db.QueryRowContext(ctx, t.dialect.Static(t.names, countRows), int64(limit)).Scan(&events)
	return events, err
}

func (t *table) Configure(cfg *consumer.Config, maxPayload int) {
	t.log = cfg.Logger
	cfg.Dialect, cfg.Inbox.Names = t.dialect.Name, t.names
	cfg.Handler = consumer.SQL(t.db, func(ctx context.Context, tx *sql.Tx, e consumer.Event) error {
		err := t.store(ctx, tx, e, maxPayload)
		if err != nil && t.dialect.Classify(err) == sqldialect.Refused && !isDataException(err) {
			return relay.Unavailable(err) // a missing table or privilege is not the event's fault
		}
		return err
	})
	if t.dialect.SingleWriter {
		cfg.Concurrency, cfg.Trace = 1, yieldLock
		return
	}
	t.db.SetMaxOpenConns(connections)
	t.commitInGroups(cfg)
}

// yieldLock pauses after a transaction for as long as it took. Writers poll for the lock of a
// database file, so transactions without gaps would starve the relay and the application.
func yieldLock(ctx context.Context, _ consumer.Event) (context.Context, func(bool, error)) {
	began := time.Now()
	return ctx, func(bool, error) {
		select {
		case <-time.After(min(time.Since(began), 20*time.Millisecond)):
		case <-ctx.Done():
		}
	}
}

// isDataException recognizes SQLSTATE class 22, such as a character that the database's encoding lacks.
func isDataException(err error) bool {
	_, state := sqldialect.MySQLError(err)
	return strings.HasPrefix(state, "22") || strings.HasPrefix(sqldialect.SQLState(err), "22")
}

func (t *table) store(ctx context.Context, tx *sql.Tx, e consumer.Event, maxPayload int) error {
	maxStored, err := t.maxStored(ctx, tx, len(e.Payload))
	if err != nil {
		return fmt.Errorf("read the size limit of a statement: %w", err)
	}
	for _, row := range consume.Rows(e, maxPayload, maxStored) {
		if row.Cause == "" {
			_, err = tx.ExecContext(ctx, t.insert, arguments(row)...)
		} else {
			err = t.storeDead(ctx, tx, row)
		}
		if err != nil {
			return fmt.Errorf("store the event: %w", err)
		}
		if row.Cause != "" {
			t.log.Error("dead letter", "event", row.ID, "class", "permanent", "error", row.Cause)
		}
	}
	return nil
}

func arguments(row consume.Row) []any {
	headers, _ := json.Marshal(row.Headers) // a map of strings cannot fail
	var payload any
	if row.Payload != nil {
		payload = row.Payload
	}
	return []any{row.ID.String(), row.Topic, row.Key, sql.NullString{String: row.Type, Valid: row.Type != ""}, row.ContentType, string(headers), payload}
}

// storeDead passes a row through the outbox, which gives it a number.
func (t *table) storeDead(ctx context.Context, tx *sql.Tx, row consume.Row) error {
	number, err := t.insertNumbered(ctx, tx, row)
	if err != nil {
		return err
	}
	if _, err := tx.ExecContext(ctx, t.dialect.Static(t.names, copyToDead), row.Cause, number); err != nil {
		return err
	}
	_, err = tx.ExecContext(ctx, t.dialect.Static(t.names, deleteRow), number)
	return err
}

func (t *table) insertNumbered(ctx context.Context, tx *sql.Tx, row consume.Row) (number int64, err error) {
	if t.dialect.Returning != "" {
		err = tx.QueryRowContext(ctx, t.insert+t.dialect.Returning.Of("id"), arguments(row)...).Scan(&number)
		return number, err
	}
	result, err := tx.ExecContext(ctx, t.insert, arguments(row)...)
	if err != nil {
		return 0, err
	}
	return result.LastInsertId()
}
