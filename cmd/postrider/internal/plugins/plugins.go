// Package plugins creates the stores, brokers and database connections that a
// configuration names.
//
// This file lists the databases and brokers that the command supports. To add one, add it
// to its list, and put its functions into a file database_<name>.go or broker_<name>.go.
package plugins

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/admin"
	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/broker/aws/eventbridge"
	"github.com/postrider/postrider/broker/aws/kinesis"
	"github.com/postrider/postrider/broker/aws/sns"
	"github.com/postrider/postrider/broker/aws/sqs"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/cmd/postrider/internal/adopt"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/db/postgres/schemachoice"
	"github.com/postrider/postrider/internal/operate/dbapi"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/adopted"
)

// Databases are the kinds of database.
var Databases = []Database{postgresDatabase, mysqlDatabase, sqliteDatabase, mongodbDatabase}

// brokers are the kinds of broker.
var brokers = []brokerKind{
	{schemes: "amqp amqps", create: adapter(rabbitmqConfig, rabbitmq.New), source: rabbitmqSource, keyless: true, scratch: scratchRabbitMQ},
	{schemes: "amqp10 amqp10s sb sb+emulator", create: adapter(amqp10Config, amqp10.New), source: amqp10Source, scratch: scratchAMQP10},
	{schemes: "eventbridge", create: adapter(awsConfig, eventbridge.New)},
	{schemes: "file", create: newFile, scratch: scratchFile},
	{schemes: "http https", create: newWebhook},
	{schemes: "kafka", create: adapter(kafkaConfig, kafka.New), source: kafkaSource, scratch: scratchKafka},
	{schemes: "kinesis", create: adapter(awsConfig, kinesis.New)},
	{schemes: "mqtt mqtts", create: adapter(mqttConfig, mqtt.New)},
	{schemes: "nats tls", create: adapter(natsConfig, nats.New), source: natsSource, keyless: true, scratch: scratchNATS},
	{schemes: "pubsub", create: adapter(pubsubConfig, pubsub.New), source: pubsubSource},
	{schemes: "redis rediss", create: adapter(redisConfig, redis.New), source: redisSource, keyless: true, scratch: scratchRedis},
	{schemes: "sns", create: adapter(awsConfig, sns.New)},
	{schemes: "sqs", create: adapter(awsConfig, sqs.New), source: sqsSource},
	{schemes: "stdout", create: newFile},
}

// brokerKind registers a kind of broker.
type brokerKind struct {
	// schemes are those of its URLs, separated by spaces.
	schemes string
	create  brokerPlugin
	// source lets "postrider consume" read it. It may be nil.
	source sourcePlugin
	// keyless says that the source's messages have no key of the broker's own.
	keyless bool
	// scratch gives "postrider bench" and "postrider verify" a destination of their own. It may be nil.
	scratch scratchPlugin
}

// Database registers a kind of database. It is all that the commands know about that kind.
type Database struct {
	// Name stands in errors.
	Name string
	// Schemes are those of its URLs. The first is also its value of --dialect.
	Schemes []string
	// CheckURL finds what is wrong with a URL, without connecting and without showing any of it.
	CheckURL func(url string) error
	// NewStore makes a relay's store. It does not connect.
	NewStore func(config.Database, StoreOptions) (relay.Store, error)
	// Open makes a command's connection. It need not connect before Ping.
	Open func(config.Database, OpenOptions) (dbapi.Conn, error)

	// The other fields are optional.

	// Tables is its word for tables, if it has another.
	Tables string
	// Features are the settings that it supports. The others are refused.
	Features []config.Feature
	// Refusals replace the general error for a feature that it lacks.
	Refusals map[config.Feature]string
	// CheckNames finds table names that the database does not allow.
	CheckNames func(outbox.Names) error
	// CheckSchema finds what is wrong with a URL and the setting schema together.
	CheckSchema func(url, schema string) error
	// Hint says what to do about an error, or "".
	Hint func(url string, err error) string
	// Grants returns the statements that give roles their privileges.
	Grants func(d config.Database, roles Roles, tail bool) ([]string, error)
	// QuickFetch is the time of a fetch that the read budget does not count while one relay has all lanes.
	QuickFetch time.Duration
	// PrintMigrations prints the migrations for another tool to apply.
	PrintMigrations func(w io.Writer, d config.Database, format outbox.Format, o dbapi.MigrateOptions) error
	// Attachment returns the script that attaches a schema to a hub.
	Attachment func(d config.Database, hub string) (string, error)
	// OpenPage gives the web page connections of its own, which release closes. Without it,
	// the page takes its backend from the relay's store.
	OpenPage func(config.Database, StoreOptions) (page admin.Outbox, release io.Closer, err error)
	// NewBroker makes the broker sql+<scheme>, which delivers into a database of this kind.
	NewBroker brokerPlugin

	// connections returns what delivery and wake-ups add to [PeakConnections]. It is nil without a server.
	connections func(config.Database) int
}

// The features that a database has by a function in its registration or a method of its
// connection, and not by its list.
const (
	GrantsCommand  config.Feature = `"postrider grants"`
	PrintCommand   config.Feature = `"postrider migrate print"`
	InboxCommand   config.Feature = `"postrider inbox"`
	ConsumeCommand config.Feature = `"postrider consume"`
)

// Require returns an error unless the database lists a feature.
func (d Database) Require(f config.Feature) error {
	if slices.Contains(d.Features, f) {
		return nil
	}
	return d.Unsupported(f)
}

// Unsupported returns the error for a feature that the database lacks.
func (d Database) Unsupported(f config.Feature) error {
	return errors.New(cmp.Or(d.Refusals[f], fmt.Sprintf("Postrider does not support %s with %s", f, d.Name)))
}

// OpenIntake opens the outbox that "postrider consume" fills. It does not connect.
func (d Database) OpenIntake(cfg config.Database, o OpenOptions) (dbapi.Intake, error) {
	o.LongLived = true
	conn, err := d.Open(cfg, o)
	if err != nil {
		return nil, err
	}
	intake, ok := conn.(dbapi.Intake)
	if !ok {
		return nil, errors.Join(d.Unsupported(ConsumeCommand), conn.Close())
	}
	return intake, nil
}

// HintFor says what to do about an error, or "".
func (d Database) HintFor(url string, err error) string {
	if d.Hint == nil {
		return relay.HintOf(err)
	}
	return d.Hint(url, err)
}

// Roles name who gets privileges. An empty name gets none.
type Roles struct{ Writer, Handler, Relay, Monitor string }

// OpenOptions say how a command connects.
type OpenOptions struct {
	StoreOptions
	// URL is the database's URL, as it was just read.
	URL string
	// Names are those of Postrider's tables. Empty fields stand for the defaults.
	Names outbox.Names
	// Create allows making the file of an embedded database.
	Create bool
	// LongLived asks for a connection that follows a rotated password and a failover.
	LongLived bool
	// Pool may be nil. A database that has no use for it connects by itself.
	Pool *SharedPool
}

// Adopter is a connection that can examine the existing table that its configuration names.
type Adopter interface {
	// Describe reads the table's definition.
	Describe(ctx context.Context) (*adopt.Table, error)
	// Survey adds what the rows show.
	Survey(ctx context.Context, table *adopt.Table, answers adopt.Answers, sample bool) error
	// TryProposal makes sure that a relay could read the table, and counts its rows.
	TryProposal(ctx context.Context, table *adopt.Table, p adopt.Proposal, prefix string) (adopted.Preview, error)
}

// StoreOptions are what a store has to know of the relay and of the program.
type StoreOptions struct {
	PublishTimeout, Lease time.Duration
	// Remember is told each URL that was read, so that its password is removed
	// from whatever is printed. May be nil.
	Remember func(url string, err error)
	// Delivers says that the store is a relay's. Application is nil unless a library runs that relay.
	Delivers    bool
	Application *schemachoice.Application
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
func DatabaseOf(url string) (Database, error) { return lookUp(databasesByScheme(), url) }

// KindOf returns the kind of a configured database, and reads its url_file to do so.
func KindOf(d config.Database) (Database, error) {
	url, err := d.Connect()
	if err != nil {
		return Database{}, err
	}
	return DatabaseOf(url)
}

// kindAndOptions looks a configured broker up among the kinds, and reads its options.
func kindAndOptions(kinds map[string]brokerKind, b config.Broker) (brokerKind, map[string]string, error) {
	url, err := b.Connect()
	if err != nil {
		return brokerKind{}, nil, err
	}
	kind, err := lookUp(kinds, url)
	if err != nil {
		return brokerKind{}, nil, err
	}
	options, err := b.AllOptions()
	return kind, options, err
}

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

func databasesByScheme() map[string]Database {
	all := map[string]Database{}
	for _, d := range Databases {
		for _, scheme := range d.Schemes {
			all[scheme] = d
		}
	}
	return all
}

// brokersByScheme includes the databases that can be a broker.
func brokersByScheme() map[string]brokerKind {
	all := map[string]brokerKind{}
	for _, kind := range brokers {
		for scheme := range strings.FieldsSeq(kind.schemes) {
			all[scheme] = kind
		}
	}
	for scheme, d := range databasesByScheme() {
		if d.NewBroker != nil {
			all["sql+"+scheme] = brokerKind{create: d.NewBroker}
		}
	}
	return all
}

// sourcesByScheme are the brokers that "postrider consume" can read.
func sourcesByScheme() map[string]brokerKind {
	all := brokersByScheme()
	maps.DeleteFunc(all, func(_ string, kind brokerKind) bool { return kind.source == nil })
	return all
}

// DatabaseOfDialect returns the kind of database that a value of --dialect names. For an
// unknown value, PrintMigrations returns the error, with or without tail mode.
func DatabaseOfDialect(name string) Database {
	if d, ok := databasesByScheme()[name]; ok && d.Schemes[0] == name {
		return d
	}
	return Database{Name: name, Features: []config.Feature{config.Tail}, PrintMigrations: SQLDriver{dialect: outbox.Dialect(name)}.printMigrations}
}

// Known returns what the check of a configuration needs to know about the plugins.
func Known() config.Known {
	databases := databasesByScheme()
	return config.Known{
		Databases: slices.Sorted(maps.Keys(databases)),
		Brokers:   slices.Sorted(maps.Keys(brokersByScheme())),
		Sources:   slices.Sorted(maps.Keys(sourcesByScheme())),
		DatabaseURL: func(scheme, text string) error {
			d := databases[scheme]
			if d.Require(config.AWSIAM) != nil {
				return checkUnsigned(d.CheckURL)(text) // refuses aws_iam
			}
			return d.CheckURL(text)
		},
		Require: func(scheme string, f config.Feature) error { return databases[scheme].Require(f) },
		Names: func(scheme string, d config.Database) error {
			if check := databases[scheme].CheckSchema; check != nil {
				url, _ := d.Connect() // a URL that cannot be read is reported where it is used
				if err := check(url, d.Schema); err != nil {
					return err
				}
			}
			if check := databases[scheme].CheckNames; check != nil {
				return check(NamesOf(d))
			}
			return nil
		},
		Columns: func(tree any) []error {
			_, err := adopted.ParseMapping(tree)
			return config.SplitErrors(err)
		},
	}
}

// NewStore makes the store of a database.
func NewStore(d config.Database, s StoreOptions) (relay.Store, error) {
	plugin, err := KindOf(d)
	if err != nil {
		return nil, err
	}
	return plugin.NewStore(d, s)
}

// NewBroker makes a broker.
func NewBroker(b config.Broker, stdout io.Writer) (relay.Broker, error) {
	kind, options, err := kindAndOptions(brokersByScheme(), b)
	if err != nil {
		return nil, err
	}
	return kind.create(b, options, stdout)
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
		return outbox.Names{Schema: d.Schema, Prefix: d.Prefix, Inbox: d.Inbox}
	}
	return outbox.Names{Schema: d.Schema, Table: d.Table, Prefix: d.Prefix, Inbox: d.Inbox}
}
