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
	"amqp":           newRabbitMQ,
	"amqps":          newRabbitMQ,
	"file":           newFile,
	"http":           newWebhook,
	"https":          newWebhook,
	"kafka":          newKafka,
	"mqtt":           newMQTT,
	"mqtts":          newMQTT,
	"nats":           newNATS,
	"pubsub":         newPubSub,
	"redis":          newRedis,
	"rediss":         newRedis,
	"sns":            newSNS,
	"sql+mysql":      newSQLInbox,
	"sql+postgres":   newSQLInbox,
	"sql+postgresql": newSQLInbox,
	"sql+sqlite":     newSQLInbox,
	"sqs":            newSQS,
	"stdout":         newFile,
	"tls":            newNATS,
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
	// Pool connects for the store of an existing table, and reads the URL for each
	// new connection. nil where there is no such store.
	Pool func(read func() (string, error)) (*sql.DB, error)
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
	scheme, err := config.SchemeOf(text)
	if err != nil {
		return nil, err
	}
	plugin, ok := Databases[scheme]
	if !ok {
		return nil, fmt.Errorf("no adapter for %s: in this build", scheme)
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
	scheme, err := config.SchemeOf(text)
	if err != nil {
		return nil, err
	}
	plugin, ok := brokerPlugins[scheme]
	if !ok {
		return nil, fmt.Errorf("no adapter for %s: in this build", scheme)
	}
	options, err := b.AllOptions()
	if err != nil {
		return nil, err
	}
	return plugin(b, options, stdout)
}

// ConnectTimeout bounds how long a command waits for a database.
const ConnectTimeout = 10 * time.Second

// silenceLimit is how long a relay's pool waits for an answer before it replaces the
// connection. Most calls have an earlier deadline of their own.
const silenceLimit = 2 * time.Minute

// NamesOf returns the names of Postrider's tables in a database. With an adopted table,
// d.Table names that table, so only the prefix applies.
func NamesOf(d config.Database) outbox.Names {
	if d.Columns != nil {
		return outbox.Names{Schema: d.Schema, Prefix: d.Prefix}
	}
	return outbox.Names{Schema: d.Schema, Table: d.Table, Prefix: d.Prefix}
}
