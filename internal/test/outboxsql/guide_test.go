package outboxsql

import (
	"context"
	"database/sql"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/webhook"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/outboxtest"
)

func TestGuide_AssertsAndDeliversUncommittedEvents(t *testing.T) {
	t.Parallel()
	const secret = "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA"
	events := []outbox.Event{
		{Topic: "orders", Type: "order.placed", Payload: []byte(`{"cents":999}`), ContentType: outbox.ContentTypeJSON},
		{Topic: "é", Key: " %41\n", Type: "ü", Payload: []byte{255}, ContentType: "a/b", SchemaVersion: 2, SubjectVersion: 1 << 62},
		{Topic: "orders", Type: "order.erased"},
	}
	w, err := outbox.NewWriter(outbox.SQLite, outbox.Config{})
	must(t, err)
	tx, err := migratedFile(t).BeginTx(t.Context(), nil)
	must(t, err)
	must(t, w.Write(t.Context(), tx, events...))

	client, err := webhook.New(webhook.Config{Secret: secret})
	must(t, err)
	var applied []outbox.Event
	c, err := consumer.New(consumer.Config{
		Name: "billing", Client: client, Dialect: outbox.SQLite,
		Handler: consumer.SQL(migratedFile(t), func(_ context.Context, _ *sql.Tx, e consumer.Event) error {
			applied = append(applied, outbox.Event{
				Topic: e.Headers["postrider-topic"], Key: e.Key, Type: e.Type, Payload: e.Payload,
				ContentType: e.ContentType, SchemaVersion: e.SchemaVersion, SubjectVersion: e.SubjectVersion,
			})
			return nil
		}),
	})
	must(t, err)
	stopped := make(chan error, 1)
	go func() { stopped <- c.Run(t.Context()) }()
	t.Cleanup(func() { must(t, <-stopped) })
	requests := 0
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests++
		client.ServeHTTP(w, r)
	})

	outboxtest.RequireWritten(t, tx, outboxtest.Type("order.placed"), outboxtest.JSON(`{"cents": 999}`))
	outboxtest.RequireNotWritten(t, tx, outboxtest.Type("order.paid"))
	outboxtest.Deliver(t, outboxtest.Written(t, tx), handler, outboxtest.DeliverOptions{Secret: secret, Twice: true})

	must(t, tx.Rollback())
	if requests != 2*len(events) || !reflect.DeepEqual(applied, events) {
		t.Errorf("%d requests applied\n%+v, want\n%+v", requests, applied, events)
	}
}

func migratedFile(t *testing.T) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", filepath.Join(t.TempDir(), "app.db"))
	must(t, err)
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { must(t, db.Close()) })
	var script strings.Builder
	must(t, outbox.Print(&script, outbox.FormatSQL, outbox.SQLite, outbox.Names{}, outbox.MigrationOptions{}))
	_, err = db.ExecContext(t.Context(), script.String())
	must(t, err)
	return db
}
