package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/sqlite"
)

// The story is over before anybody could open a browser, and leaves nothing to act on. So
// the page comes after it, on the same database, with a relay in this process.

// showPage serves the page until ctx is done, or until nobody has opened it for c.Page.
func showPage(ctx context.Context, c Config, db *database, file string, server *streamServer) error {
	store, err := sqlite.New(sqlite.Config{URL: file, PublishTimeout: publishTimeout})
	if err != nil {
		return err
	}
	defer store.Close() //nolint:errcheck // the demo ends
	broker, err := nats.New(nats.Config{URL: server.url})
	if err != nil {
		return err
	}
	defer broker.Close(ctx) //nolint:errcheck // likewise
	app := relay.Database{Name: "app", Store: store}
	r, err := relay.New(relayConfig(app, broker))
	if err != nil {
		return err
	}
	page := admin.Handler(r, admin.Config{
		Outboxes: []admin.Outbox{{Database: app, DB: db.DB, Dialect: outbox.SQLite}},
		Actions:  true, Payloads: true, PlainKeys: true,
		BrokerURLs: map[string]string{"default": server.url},
	})
	writer, err := outbox.NewWriter(outbox.SQLite, outbox.Config{})
	if err != nil {
		return err
	}

	ctx, end := context.WithCancelCause(ctx)
	var running sync.WaitGroup
	running.Go(func() { end(r.Run(ctx)) })
	running.Go(func() { page.Run(ctx) })
	if err = causeTrouble(ctx, db, writer, store, server.js); err == nil {
		running.Go(func() { end(keepWriting(ctx, db, writer)) })
		err = serve(ctx, page, c.Out, c.Page)
	}
	end(err)
	running.Wait()
	if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
		return err
	}
	return nil
}

// causeTrouble has a stream refuse some events as too large, and then lifts its limit, so
// that a retry succeeds.
func causeTrouble(ctx context.Context, db *database, w *outbox.Writer, store storeapi.Reporter, js jetstream.JetStream) error {
	narrow := jetstream.StreamConfig{Name: "DOCUMENTS", Subjects: []string{"invoices", "reports"}, MaxMsgSize: 1024}
	if _, err := js.CreateStream(ctx, narrow); err != nil {
		return err
	}
	small, large := []byte(`{"invoice":17}`), []byte(`{"text":"`+strings.Repeat("and so on ", 120)+`"}`)
	report := outbox.Event{Topic: "reports", Type: "report.made", Payload: large}
	invoice := func(typ string, payload []byte) outbox.Event {
		return outbox.Event{Topic: "invoices", Key: "invoice-17", Type: typ, Payload: payload}
	}
	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // after Commit it does nothing
	err = w.Write(ctx, tx, invoice("invoice.opened", small), invoice("invoice.sent", large), invoice("invoice.paid", small), report, report, report)
	if err == nil {
		err = tx.Commit()
	}
	for counts := (relay.Report{}); err == nil && (counts.BlockedKeys == 0 || counts.DeadEvents < 3); {
		err = pause(ctx)
		counts, _ = store.Report(ctx) // it fails until the relay has opened the store
	}
	if err != nil {
		return err
	}
	narrow.MaxMsgSize = -1
	_, err = js.UpdateStream(ctx, narrow)
	return err
}

func keepWriting(ctx context.Context, db *database, w *outbox.Writer) error {
	for i := 0; pause(ctx) == nil; i++ {
		if err := writeOne(ctx, db, w, outbox.NewID(), accountName(i), true); err != nil {
			return err
		}
	}
	return nil
}

func pause(ctx context.Context) error {
	xtime.Sleep(ctx, 100*time.Millisecond)
	return ctx.Err()
}

// serve gives up on a page that nobody opens: a script may have a terminal too.
func serve(ctx context.Context, page http.Handler, out io.Writer, wait time.Duration) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return relay.Hint(fmt.Errorf("web page: %w", err), "--no-ui goes without it")
	}
	unvisited := time.NewTimer(wait)
	server := &http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		unvisited.Stop()
		page.ServeHTTP(w, r)
	})}
	defer server.Close() //nolint:errcheck // the demo ends
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	fmt.Fprintf(out, "a stream refused four events as too large; its limit is lifted now, so retry them:\n\n    http://%s/\n\n", listener.Addr())
	fmt.Fprintf(out, "Ctrl-C ends the demo; so does not opening the page within %v\n", wait)
	select {
	case err = <-failed:
	case <-unvisited.C:
	case <-ctx.Done():
	}
	return err
}
