package admin_test

import (
	"context"
	"database/sql"
	"errors"
	"net/http"
	"os"
	"os/signal"
	"sync"

	_ "github.com/jackc/pgx/v5/stdlib" // the application's choice of a driver

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/postgres"
)

// An application that embeds the relay serves the page at http://localhost:8080/outbox/.
// For other machines, set Authorize or TokenFile.
func ExampleHandler() {
	check := func(err error) {
		if err != nil {
			panic(err)
		}
	}
	db, err := sql.Open("pgx", os.Getenv("DATABASE_URL"))
	check(err)
	store, err := postgres.New(postgres.Config{URL: os.Getenv("DATABASE_URL")})
	check(err)
	broker, err := nats.New(nats.Config{URL: os.Getenv("NATS_URL")})
	check(err)
	shop := relay.Database{Name: "shop", Store: store}
	r, err := relay.New(relay.Config{
		Databases: []relay.Database{shop}, Brokers: map[string]relay.Broker{"default": broker}, Routes: []relay.Route{{}},
	})
	check(err)

	page := admin.Handler(r, admin.Config{
		BasePath: "/outbox",
		Outboxes: []admin.Outbox{{Database: shop, DB: db, Dialect: outbox.Postgres}},
		Actions:  true,
		Payloads: true,
		Redact: func(c *admin.Content) error {
			if c.Topic == "payments" {
				return errors.New("not for operators")
			}
			delete(c.Headers, "customer-email")
			return nil
		},
	})
	mux := http.NewServeMux()
	mux.Handle("/outbox/", page)
	go func() { check(http.ListenAndServe("localhost:8080", mux)) }()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	var running sync.WaitGroup
	running.Go(func() { page.Run(ctx) })
	running.Go(func() { check(r.Run(ctx)) })
	running.Wait()
}
