// Package importer translates a Debezium outbox connector into Postrider's configuration.
//
// [Read] checks what the options show by themselves. [Connector.Plan] then follows each table of
// the database through the connector's transforms. Whatever would change the records and has no
// equivalent is refused by name. So is whatever withholds some of a table's rows. Options that only
// concern how the log is read are ignored.
//
// Examples of what is refused are custom partitioners and interceptors, masked columns, and regular
// expressions with lookaround.
package importer

import (
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connectorfile"
	"github.com/postrider/postrider/outbox"
)

// Connector is a connector whose options have been checked.
type Connector struct {
	options
	source
	server             bool
	key, value, header converter
	transforms         []transform
	// jsonSettings are the options of each JsonConverter.
	jsonSettings []options
	avro         avroSettings
}

// source is what depends on the connector's class.
type source struct {
	dialect outbox.Dialect
	// schemaFilter is the subject of the lists that select schemas.
	schemaFilter string
	// readerOption names the connector in the database.
	readerOption, defaultReader string
	types                       map[string]string
	// hasStandIn reports whether Debezium gives a column with a computed default a zero value as its default.
	hasStandIn func(columnType string, notNull bool) bool
}

var sources = map[string]source{"PostgresConnector": postgresSource, "MySqlConnector": mysqlSource, "MariaDbConnector": mysqlSource}

// Read checks a connector's options. worker is nil if its file was not given. The error is a [Refusal].
func Read(file connectorfile.Connector, workerFile connectorfile.Options) (*Connector, error) {
	c := &Connector{options: options{report: &report{}, all: file.Options}, server: file.Server}
	class, known := c.class("connector.class"), false
	if c.source, known = sources[class]; !known {
		if c.unsupported("connector.class"); class == "MongoDbConnector" {
			c.refuse("MongoDB's outbox router cannot be imported, because MongoDB has no triggers: see docs/databases/mongodb.md")
		}
		return nil, c.err()
	}
	worker := options{report: c.report, all: workerFile}
	c.key, c.value, c.header = c.converterOf("key", worker), c.converterOf("value", worker), c.converterOf("header", worker)
	c.transforms = readTransforms(c.options)
	for _, name := range c.names() {
		if changesColumns.MatchString(name) {
			shown, _, _ := strings.Cut(name, ".with.salt.")
			c.refuse("%s changes the values of columns, which is not supported", shown)
		}
	}
	c.checkStream()
	checkProducer(worker.under("producer"))
	checkProducer(c.under("producer.override"))
	if c.raw("exactly.once.support") == "required" || worker.raw("exactly.once.source.support") == "enabled" {
		c.warn("the connector may use Kafka's transactions for exactly-once delivery, but the relay delivers at least once")
	}
	return c, c.err()
}

var changesColumns = regexp.MustCompile(`^(converters|post\.processors|column\.(mask|truncate)\..*)$`)

func checkProducer(o options) {
	for _, name := range o.names() {
		switch name {
		case "partitioner.class", "interceptor.classes", "key.serializer", "value.serializer":
			if !slices.Contains([]string{"DefaultPartitioner", "StringSerializer", "ByteArraySerializer", monitoring}, o.class(name)) {
				o.unsupported(name)
			}
		case "partitioner.ignore.keys":
			o.oneOf(name, "false")
		}
	}
}

// monitoring is an interceptor that leaves the records alone.
const monitoring = "io.confluent.monitoring.clients.interceptor.MonitoringProducerInterceptor"

// converter has the encodings of bytes and of all other data, which differ with a delegate.
type converter struct{ bytes, other connect.Converter }

// converterOf follows Kafka Connect: a converter takes its settings from the file that names its class.
func (c *Connector) converterOf(part string, worker options) converter {
	name := part + ".converter"
	if c.raw(name) != "" {
		return c.readConverter(c.options, name)
	}
	if len(c.under(name).names()) > 0 {
		c.warn("%s.* is ignored, as in Kafka Connect, because the connector does not set %[1]s itself", name)
	}
	switch {
	case worker.raw(name) != "":
		return c.readConverter(worker, name)
	case part == "header":
		return converter{connect.AsSimple, connect.AsSimple}
	}
	c.warn("%s is not set, so JsonConverter with schemas is assumed: give the worker's file with --worker", name)
	return converter{connect.AsJSONSchema, connect.AsJSONSchema}
}

// readConverter takes JsonConverter with or without schemas, and BinaryDataConverter with its delegate.
func (c *Connector) readConverter(o options, name string) converter {
	as, settings := connect.AsString, o.under(name)
	switch class := strings.TrimSuffix(o.class(name), "Converter"); {
	case class == "String":
		settings.oneOf("converter.encoding", "utf-8", "utf8")
	case class == "Json":
		c.jsonSettings = append(c.jsonSettings, settings)
		if as = connect.AsJSON; settings.oneOf("schemas.enable", "true", "false") == "true" {
			as = connect.AsJSONSchema
		}
	case o.raw(name) == avroConverter:
		as = c.readAvro(o, name)
	case class == "SimpleHeader" && name == "header.converter":
		as = connect.AsSimple
	case class == "ByteArray", class == "BinaryData", class == "ByteBuffer":
		if as = connect.AsBytes; settings.raw("delegate.converter.type") != "" {
			return converter{as, c.readConverter(settings, "delegate.converter.type").other}
		}
	default:
		o.unsupported(name)
	}
	return converter{as, as}
}

// brokerOptions creates missing topics, because the connector or the cluster did that before.
func (c *Connector) brokerOptions() map[string]any {
	result, creation := map[string]any{}, c.under("topic.creation.default")
	if codec := c.raw("producer.override.compression.type"); slices.Contains([]string{"gzip", "snappy", "lz4", "zstd"}, codec) {
		result["compression"] = codec
	}
	hasPlaceholder := func(name string) bool { return placeholder.MatchString(creation.raw(name)) }
	if c.raw("topic.creation.groups") != "" || slices.ContainsFunc(creation.names(), hasPlaceholder) {
		c.warn("topic.creation has groups or placeholders, so the relay will create no topic: create new topics yourself")
		return result
	}
	result["create_topic"] = true
	var settings []string
	for _, name := range creation.names() {
		switch value := strings.ReplaceAll(creation.raw(name), " ", ""); name {
		case "partitions", "replication.factor":
			result[strings.ReplaceAll(name, ".", "_")] = value
		case "include", "exclude":
		default:
			settings = append(settings, name+"="+value)
			result["topic_settings"] = strings.Join(settings, " ")
		}
	}
	return result
}
