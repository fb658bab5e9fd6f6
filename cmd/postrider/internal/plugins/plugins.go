// Package plugins creates the stores, brokers and database connections that a
// configuration names.
//
// This file lists the databases and brokers that the command supports. To add one, add a
// line to a map, and put its functions into a file database_<name>.go or broker_<name>.go.
package plugins

import (
	"database/sql"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/postrider/postrider/broker/aws/sns"
	"github.com/postrider/postrider/broker/aws/sqs"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
)

// Databases are the databases by the scheme of their URL.
var Databases = map[string]Database{
	"mysql":      {outbox.MySQL, checkMySQL, openMySQL, newMySQL, poolMySQL, mysqlHint},
	"postgres":   {outbox.Postgres, checkPostgres, openPostgres, newPostgres, poolPostgres, postgresHint},
	"postgresql": {outbox.Postgres, checkPostgres, openPostgres, newPostgres, poolPostgres, postgresHint},
	"sqlite":     {outbox.SQLite, checkSQLite, OpenSQLite, newSQLite, poolSQLite, sqliteHint},
}

// brokerPlugins are the brokers by the scheme of their URL.
var brokerPlugins = map[string]brokerPlugin{
	"amqp":           adapter(rabbitmqConfig, rabbitmq.New),
	"amqps":          adapter(rabbitmqConfig, rabbitmq.New),
	"file":           newFile,
	"http":           newWebhook,
	"https":          newWebhook,
	"kafka":          adapter(kafkaConfig, kafka.New),
	"mqtt":           newMQTT,
	"mqtts":          newMQTT,
	"nats":           adapter(natsConfig, nats.New),
	"pubsub":         newPubSub,
	"redis":          adapter(redisConfig, redis.New),
	"rediss":         adapter(redisConfig, redis.New),
	"sns":            adapter(awsConfig, sns.New),
	"sql+mysql":      newSQLInbox,
	"sql+postgres":   newSQLInbox,
	"sql+postgresql": newSQLInbox,
	"sql+sqlite":     newSQLInbox,
	"sqs":            adapter(awsConfig, sqs.New),
	"stdout":         newFile,
	"tls":            adapter(natsConfig, nats.New),
}

// Database is what the command needs of a kind of database.
type Database struct {
	Dialect outbox.Dialect
	// check finds what is wrong with a URL, without showing any of it.
	check func(url string) error
	// Open connects without a store, for the commands that look or migrate.
	Open func(url string, create bool) (*sql.DB, error)
	// store makes a relay's store. It does not connect.
	store func(config.Database, StoreOptions) (relay.Store, error)
	// Pool opens a long-lived pool. It calls read for each new connection, because a
	// password may have been rotated. It replaces a connection that gives no answer for limit.
	Pool func(read func() (string, error), limit time.Duration) (*sql.DB, error)
	// Hint says what to do about an error, or "".
	Hint func(url string, err error) string
}

// StoreOptions are what a store has to know of the relay and of the program.
type StoreOptions struct {
	PublishTimeout, Lease time.Duration
	// Remember is told each URL that was read, so that its password is removed
	// from whatever is printed. May be nil.
	Remember func(url string, err error)
}

// ReadURL reads a URL for a new connection.
func (s StoreOptions) ReadURL(read func() (string, error)) (string, error) {
	text, err := read()
	if s.Remember != nil {
		s.Remember(text, err)
	}
	return text, err
}

// brokerPlugin makes a broker of a kind. It does not connect.
type brokerPlugin func(b config.Broker, options map[string]string, stdout io.Writer) (relay.Broker, error)

// adapter returns a plugin that passes the result of configure to an adapter's constructor.
func adapter[C any, B relay.Broker](configure func(config.Broker, map[string]string) (C, error), create func(C) (B, error)) brokerPlugin {
	return func(b config.Broker, options map[string]string, _ io.Writer) (relay.Broker, error) {
		cfg, err := configure(b, options)
		if err != nil {
			return nil, err
		}
		return create(cfg)
	}
}

// inlineURL returns a broker's URL, or "" if the adapter reads it from url_file.
func inlineURL(b config.Broker) string {
	if b.URLFile != "" {
		return ""
	}
	text, _ := b.Connect() // only reading url_file can fail
	return text
}

// DatabaseOf returns the kind of database that a URL names.
func DatabaseOf(url string) (Database, error) { return lookUp(Databases, url) }

// lookUp returns the plugin for the scheme of a URL.
func lookUp[P any](plugins map[string]P, url string) (plugin P, err error) {
	scheme, err := config.SchemeOf(url)
	if err != nil {
		return plugin, err
	}
	plugin, ok := plugins[scheme]
	if !ok { // url_file has changed since the configuration was checked
		return plugin, fmt.Errorf("no adapter for %s: in this build", scheme)
	}
	return plugin, nil
}

// DatabaseSchemes returns the URL schemes of the databases, sorted.
func DatabaseSchemes() []string { return slices.Sorted(maps.Keys(Databases)) }

// BrokerSchemes returns the URL schemes of the brokers, sorted.
func BrokerSchemes() []string { return slices.Sorted(maps.Keys(brokerPlugins)) }

// NewStore makes the store of a database.
func NewStore(d config.Database, s StoreOptions) (relay.Store, error) {
	text, err := d.Connect()
	if err != nil {
		return nil, err
	}
	plugin, err := lookUp(Databases, text)
	if err != nil {
		return nil, err
	}
	store, err := plugin.store(d, s)
	if err != nil || d.Columns == nil {
		return store, err
	}
	return adopt(d, s, plugin, store)
}

// NewBroker makes a broker.
func NewBroker(b config.Broker, stdout io.Writer) (relay.Broker, error) {
	text, err := b.Connect()
	if err != nil {
		return nil, err
	}
	plugin, err := lookUp(brokerPlugins, text)
	if err != nil {
		return nil, err
	}
	options, err := b.AllOptions()
	if err != nil {
		return nil, err
	}
	return plugin(b, options, stdout)
}

// ConnectTimeout bounds how long a command waits for a database.
const ConnectTimeout = 10 * time.Second

// SilenceLimit is how long a relay's pool waits for an answer before it replaces the
// connection. Most calls have an earlier deadline of their own.
const SilenceLimit = 2 * time.Minute

// NamesOf returns the names of Postrider's tables in a database. With an adopted table,
// d.Table names that table, so only the prefix applies.
func NamesOf(d config.Database) outbox.Names {
	if d.Columns != nil {
		return outbox.Names{Schema: d.Schema, Prefix: d.Prefix}
	}
	return outbox.Names{Schema: d.Schema, Table: d.Table, Prefix: d.Prefix}
}
