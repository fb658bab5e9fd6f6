// Package postrider embeds Postrider in a Go service. A [Service] creates the tables, writes
// events in the application's transactions, relays them to a broker and consumes them.
//
//	broker, err := nats.New(nats.Config{URL: natsURL, CreateStream: true})
//	svc, err := postrider.New(postgres.Pool(pool), postrider.Config{Broker: broker})
//	err = svc.Migrate(ctx)
//	go svc.Run(ctx)
//	err = svc.WriteJSON(ctx, tx, "orders", "42", "order.placed", order)
//
// This package imports no database driver and no broker client. The database comes from
// package database/postgres, database/mysql, database/sqlite or database/mongodb. The broker
// comes from a package below broker/, and a subscription's client from a package below consumer/.
//
// A Service only connects the packages outbox, relay and consumer. Use them directly for
// several databases in one relay, for an adopted table, or for one outbox per schema.
// docs/guides/embedding.md is the guide.
package postrider
