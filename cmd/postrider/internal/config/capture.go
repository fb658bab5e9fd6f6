package config

import (
	"cmp"
	"maps"
	"regexp"
	"slices"

	"github.com/postrider/postrider/wire"
)

// Capture is a table whose new rows a trigger copies into the outbox.
type Capture struct {
	Table   string   `yaml:"table" doc:"The table, as NAME or SCHEMA.NAME."`
	Pattern string   `yaml:"pattern" doc:"In place of table: a regular expression for SCHEMA.NAME, which ignores case and also selects later tables. An entry without columns only reports the tables that no other entry captures."`
	Schemas string   `yaml:"schemas" doc:"With pattern: a regular expression that the table's schema must match too."`
	Except  string   `yaml:"except" doc:"With pattern: a regular expression for the SCHEMA.NAME of the tables to leave out."`
	ID      string   `yaml:"id" doc:"The column with the event's id. If it holds no UUID, the event gets a new one."`
	Topic   string   `yaml:"topic" doc:"The column with the topic, or a constant such as =orders."`
	Key     string   `yaml:"key" doc:"The column with the key."`
	Type    string   `yaml:"type" doc:"The column with the event's type."`
	Payload string   `yaml:"payload" doc:"The column with the payload."`
	Headers []string `yaml:"headers" doc:"The columns that become headers of the same name."`
}

// OnlyReports says that the entry is a pattern that names no columns.
func (c Capture) OnlyReports() bool {
	return c.Pattern != "" && c.ID+c.Topic+c.Key+c.Type+c.Payload == "" && len(c.Headers) == 0
}

// Matcher compiles the entry's pattern.
func (c Capture) Matcher() (func(schema, name string) bool, error) {
	var compiled [3]*regexp.Regexp
	for i, expression := range []string{c.Pattern, cmp.Or(c.Schemas, ".*"), c.Except} {
		if _, err := regexp.Compile(expression); err != nil { // the group around it could hide a stray parenthesis
			return nil, err
		}
		var err error
		if compiled[i], err = regexp.Compile(`(?i)^(?:` + expression + `)$`); err != nil {
			return nil, err
		}
	}
	pattern, schemas, except := compiled[0], compiled[1], compiled[2]
	return func(schema, name string) bool {
		return schemas.MatchString(schema) && pattern.MatchString(schema+"."+name) && !except.MatchString(schema+"."+name)
	}, nil
}

// Debezium is Debezium's outbox event router with its converters.
type Debezium struct {
	inputs Inputs

	Tables          []string          `yaml:"tables" doc:"The captured tables that this router is for. The first router also takes all other events."`
	Reader          string            `yaml:"reader" doc:"The connector's replication slot in PostgreSQL, or its user in MySQL, for \"capture compare\"."`
	Columns         map[string]string `yaml:"columns" doc:"The type of each column, as TYPE [not null] [default 'TEXT']."`
	Renamed         map[string]string `yaml:"renamed" doc:"The present name of each column that waiting events have under a former name, as FORMER: PRESENT."`
	ID              string            `yaml:"id" doc:"The column for the header \"id\"."`
	Key             string            `yaml:"key" doc:"The column for the record's key."`
	Payload         string            `yaml:"payload" doc:"The column for the record's value."`
	RouteBy         string            `yaml:"route_by" doc:"The column from which the topic is made."`
	Topics          []TopicRule       `yaml:"topics" doc:"The rules that turn the value of route_by into the topic. They apply one after the other."`
	Headers         []string          `yaml:"headers" doc:"Further headers, each as COLUMN or COLUMN:NAME."`
	Constants       map[string]string `yaml:"constants" doc:"Further headers with a fixed text."`
	Envelope        []string          `yaml:"envelope" doc:"The fields beside the payload in the value, each as COLUMN or COLUMN:NAME."`
	EnvelopeName    string            `yaml:"envelope_name" doc:"The start of the name of the envelope's schema."`
	EnvelopeVersion string            `yaml:"envelope_version" doc:"The column with the version of the envelope's schema."`
	Partition       string            `yaml:"partition" doc:"The column with the partition. Default: by the key."`
	Timestamp       string            `yaml:"timestamp" doc:"The column with the record's timestamp. Default: the time of publishing."`
	ExpandJSON      bool              `yaml:"expand_json" default:"false" doc:"Treats a payload that is a JSON object as a struct instead of a string."`
	KeepNulls       bool              `yaml:"keep_nulls" default:"false" doc:"With expand_json: keeps the members that are null."`
	KeepEmptyArrays bool              `yaml:"keep_empty_arrays" default:"false" doc:"With expand_json: keeps the members that are empty arrays."`
	Tombstones      bool              `yaml:"tombstones" default:"false" doc:"Sends a null value for a payload that is NULL or blank."`
	KeyConverter    string            `yaml:"key_converter" default:"string" enum:"string,json,json_with_schema,bytes,avro" doc:"The encoding of the key."`
	ValueConverter  string            `yaml:"value_converter" default:"string" enum:"string,json,json_with_schema,bytes,avro" doc:"The encoding of the value."`
	HeaderConverter string            `yaml:"header_converter" default:"simple" enum:"simple,string,json,json_with_schema,bytes" doc:"The encoding of the headers."`

	KeyAvro   AvroConverter `yaml:"key_avro" doc:"The settings of the key converter avro."`
	ValueAvro AvroConverter `yaml:"value_avro" doc:"The settings of the value converter avro."`
}

// Inputs is what the other settings say about the events that reach a router.
type Inputs struct {
	// Capture has the entries of the databases with a route to the router's broker.
	Capture []Capture
	// Headers are the names of the headers that those routes add.
	Headers []string
}

// Inputs returns what [Load] has found for the router.
func (d Debezium) Inputs() Inputs { return d.inputs }

// WithInputs returns the router for other inputs.
func (d Debezium) WithInputs(inputs Inputs) Debezium {
	d.inputs = inputs
	return d
}

// Feeds reports whether a route takes events of a database to a broker.
func (c *Config) Feeds(d Database, b Broker) bool {
	return slices.ContainsFunc(c.Targets(), func(t Target) bool { return t.Broker == b.Name && t.Route.Serves(d.Name) })
}

// completeRouters gives each router its inputs.
func (c *Config) completeRouters() {
	for _, b := range c.Brokers {
		var inputs Inputs
		for _, d := range c.Databases {
			if c.Feeds(d, b) {
				inputs.Capture = append(inputs.Capture, d.Capture...)
			}
		}
		for _, r := range c.Targets() {
			if r.Broker == b.Name {
				inputs.Headers = append(inputs.Headers, slices.Sorted(maps.Keys(r.Headers))...)
			}
		}
		for i, router := range b.Debezium {
			b.Debezium[i] = router.WithInputs(inputs)
		}
	}
}

// TopicRule renames a topic, as Kafka Connect's RegexRouter does.
type TopicRule struct {
	Regex       string `yaml:"regex" doc:"A regular expression. A topic that does not match it as a whole stays as it is."`
	Replacement string `yaml:"replacement" doc:"The new topic, in which $1 stands for the first group."`
	If          string `yaml:"if" doc:"Applies the rule only to topics that also match this expression."`
	Unless      string `yaml:"unless" doc:"Skips the rule for topics that match this expression."`
}

func (d *Database) checkCapture(scheme string, known Known, path string, problems *Problems) {
	if path += ".capture"; len(d.Capture) == 0 || !known.require(scheme, CapturedTables, path, problems) {
		return
	}
	if d.Columns != nil || d.IsPattern() {
		problems.add(path, "needs Postrider's own outbox in one schema, so it works neither with columns nor with a pattern of schemas")
	}
	for i, c := range d.Capture {
		if !c.OnlyReports() && (c.Table+c.Pattern == "" || c.Topic == "" || c.Topic == "=" || c.Payload == "") {
			problems.add(index(path, i), "needs table, topic and payload")
		}
		if c.Table != "" && c.Pattern+c.Schemas+c.Except != "" {
			problems.add(index(path, i), "has a table, so it can have no pattern, schemas or except")
		} else if _, err := c.Matcher(); err != nil {
			problems.add(index(path, i), "%.200v", err)
		}
		if slices.Contains(c.Headers, "") || len(c.Topic) > 256 {
			problems.add(index(path, i), "has an empty header, or a topic of more than 255 bytes")
		}
	}
}

// checkDebezium makes sure that the routers get the events as they were written.
func (c *Config) checkDebezium(problems *Problems) {
	for i, b := range c.Brokers {
		if len(b.Debezium) == 0 {
			continue
		}
		url, _ := b.Connect() // checkBrokers reports a URL that cannot be read
		if scheme, err := SchemeOf(url); err == nil && scheme != "kafka" {
			problems.add(index("brokers", i)+".debezium", "works only with Kafka")
		}
	}
	for _, r := range c.Targets() {
		encoded := slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Name == r.Broker && len(b.Debezium) > 0 })
		if encoded && (r.Format != wire.Raw || r.Destination != "") {
			problems.add(r.path, "needs format: raw and no destination, because the setting debezium of its broker makes the records")
		}
	}
}
