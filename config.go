package postrider

import (
	"cmp"
	"errors"
	"log/slog"
	"slices"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/contract/advice"
	"github.com/postrider/postrider/internal/receive/local"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Config configures a [Service]. The zero value is a service that runs no relay.
type Config struct {
	// Broker receives every event that does not go to a local handler, addressed by its topic, in
	// the CloudEvents format. [Service.Run] closes it. With neither Broker nor Local, the service
	// runs no relay, and another process must relay the events that it writes.
	Broker relay.Broker
	// Local makes the relay deliver to the handlers of [Service.Local]. It is their name in the
	// inbox and among the relays. Keep it across deployments, and give it to no other consumer of
	// this database: the service prunes the inbox's entries of that name. Default: no local handlers.
	Local string
	// LocalTopics are the topics that go to the local handlers, where * matches any text. Other
	// topics go to Broker, or wait for a route. Default: all topics if there is no Broker.
	LocalTopics []string
	// LocalOptions, if set, can change how the local handlers run. These fields have other defaults
	// than a consumer's:
	//
	//   - Concurrency is 32.
	//   - Limit allows transactions on half of the pool's connections, or 16 if it has no maximum.
	//   - Timeout is 30s, or 5s with competing claims. It is also the relay's PublishTimeout. On
	//     SQLite, the relay's Lease is by default at least twice as long.
	//   - MaxAttempts is 110, which lasts about a day. The waits double up to 15 minutes.
	//
	// Client, Messages, Memory, MaxCrashes and IgnorePositions have no effect.
	LocalOptions func(*consumer.Config)
	// Name is the name of the database in logs, in metrics and in the source of events.
	// Default "default", as in the postrider command.
	Name string
	// Names are the names of the tables. Default outbox and inbox.
	//
	// On PostgreSQL the tables are in Names.Schema, by default "public", whatever the pool's
	// search_path is. If Names.Schema is empty and the pool's current schema is not "public",
	// Migrate and Run return an error. That check borrows a connection of the pool for one query.
	Names outbox.Names
	// Logger receives the errors and state changes of the relay and the consumers. To log
	// nothing, pass slog.New(slog.DiscardHandler). Default slog.Default().
	Logger *slog.Logger
	// Writer, if set, can change the writer's configuration before it is used.
	Writer func(*outbox.Config)
	// Relay, if set, can change the relay's configuration before it is used. That configuration
	// has one database, Broker under the name "default", and one route for all topics. Run also
	// closes the brokers that this function adds.
	//
	// The local handlers are the broker "local", and LocalTopics are the first routes. Unless there
	// is a broker "default", a route that names no broker leads to the handlers.
	Relay func(*relay.Config)
}

func (c Config) validate() error {
	if c.Local == "" && (len(c.LocalTopics) > 0 || c.LocalOptions != nil) {
		return errors.New("the local handlers have settings but no name (hint: set Config.Local)")
	}
	if slices.Contains(c.LocalTopics, "") {
		return errors.New(`a topic in Config.LocalTopics is empty (hint: "*" matches all topics)`)
	}
	return nil
}

func (c Config) withDefaults() Config {
	c.Name = cmp.Or(c.Name, "default")
	if c.Logger == nil {
		c.Logger = slog.Default()
	}
	return c
}

func (c Config) writerConfig() outbox.Config {
	cfg := outbox.Config{Names: c.Names}
	if c.Writer != nil {
		c.Writer(&cfg)
	}
	return cfg
}

// relayConfig takes nil for handlers if Local is not set.
func (c Config) relayConfig(store relay.Store, handlers relay.Broker) relay.Config {
	cfg := relay.Config{
		Databases: []relay.Database{{Name: c.Name, Store: store}},
		Brokers:   map[string]relay.Broker{},
		Logger:    advice.Logger(c.Logger, c.scope().Steps),
	}
	if c.Broker != nil {
		cfg.Brokers["default"] = c.Broker
	}
	if handlers != nil {
		cfg.Brokers[local.BrokerName] = handlers
		cfg.Targets = map[string]relay.Target{local.BrokerName: {Handler: c.Local}}
	}
	for _, topic := range c.LocalTopics {
		cfg.Routes = append(cfg.Routes, relay.Route{Topic: topic, Broker: local.BrokerName})
	}
	if c.Broker != nil || len(c.LocalTopics) == 0 {
		cfg.Routes = append(cfg.Routes, relay.Route{})
	}
	if c.Relay != nil {
		c.Relay(&cfg)
	}
	return cfg
}

// scope returns the flags with which an operator's command selects the service's outbox.
func (c Config) scope() advice.Scope {
	return advice.Scope{Database: advice.URLPlaceholder, Schema: c.Names.Schema, Table: c.Names.Table, Prefix: c.Names.Prefix}
}
