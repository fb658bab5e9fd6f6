package config

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/text/input"
)

// Consumer is what one "postrider consume" reads, and where it delivers.
type Consumer struct {
	Name     string   `yaml:"name" doc:"A unique name of up to 200 bytes. It names the consumer's tables and its group at the broker, so never change it."`
	Database string   `yaml:"database" doc:"The name of the database that stores the events. Default: the only one."`
	From     Endpoint `yaml:"from" doc:"The broker to read."`
	Handler
	Start      string   `yaml:"start" default:"beginning" doc:"Where a new consumer starts in Kafka, JetStream or Redis: beginning, end, a time, or a duration before now."`
	IDFrom     string   `yaml:"id_from" doc:"Where a message's id is: header:NAME, json:PATH or position. Default: the id of its format, or else the broker's."`
	KeyFrom    string   `yaml:"key_from" doc:"What orders messages: header:NAME, json:PATH, subject or none. Default: the broker's key, or else the partitionkey or the subject."`
	TypeFrom   string   `yaml:"type_from" doc:"Where a message's type is: header:NAME or json:PATH. Default: the CloudEvents type, or else the topic."`
	Timeout    Duration `yaml:"timeout" default:"30s" doc:"The time limit of one request. It replaces relay.publish_timeout."`
	MaxBacklog int      `yaml:"max_backlog" default:"100000" doc:"The number of stored, undelivered events at which the consumer stops reading. With branches, it stops when every handler has that many."`
	MaxStored  int      `yaml:"max_stored" doc:"With branches: the number of undelivered copies, for all branches together, at which the consumer stops reading. Default: ten times max_backlog, and at least 1,000,000."`

	InboxRetention Duration `yaml:"inbox_retention" doc:"How long the consumer recognizes a redelivered message, at least 1h. Default: a week beyond the oldest message of Kafka, JetStream or Redis, and forever for other sources."`

	Avro AvroSource `yaml:"avro" doc:"For Kafka: decodes Avro values to JSON, with schemas from a registry."`

	Disposal
	Branches []ConsumerBranch `yaml:"branches" doc:"Gives each event to every branch whose conditions it meets, as a route's branches do. A branch also accepts the consumer's settings from \"to\" to \"retry\", which default to the consumer's values, and \"drop\" and \"formerly\"."`
}

// StoredLimit returns MaxStored or its default, which a flag can still change.
func (c Consumer) StoredLimit() int {
	if c.MaxStored > 0 {
		return c.MaxStored
	}
	return max(10*min(c.MaxBacklog, math.MaxInt/20), 1_000_000)
}

// Handler says where and how a consumer or one of its branches delivers events.
type Handler struct {
	To          Endpoint `yaml:"to" doc:"The HTTP handler, SQL function or broker that gets the events."`
	Destination string   `yaml:"destination" doc:"If \"to\" is a broker: the subject, topic or queue there. Default: the one that the event came from."`
	MaxAttempts int      `yaml:"max_attempts" doc:"The number of rejections before on_failure applies. 0 means no limit. Default: 110, which lasts about a day with the default waits."`
	OnFailure   string   `yaml:"on_failure" enum:"block,dead_letter" doc:"Whether a failed event stops its key until an operator acts, or becomes a dead letter. Default: a dead letter, but an event that exceeds the handler's size limit stops its key."`
	Retry       Retry    `yaml:"retry" doc:"The exponential backoff for a rejected event."`

	attemptsSet bool // MaxAttempts has a value, which may be 0
}

// Endpoint is a [Broker] without a name.
type Endpoint struct {
	URL     string         `yaml:"url" url:"true" doc:"The URL, as for a broker. This or url_file is required."`
	URLFile string         `yaml:"url_file" doc:"A file that holds the URL."`
	TLS     TLS            `yaml:"tls" doc:"The PEM files of the connection."`
	Options map[string]any `yaml:"options" doc:"Options, which override those in the URL's query."`
}

// Broker returns the endpoint as the broker "default".
func (e Endpoint) Broker() Broker {
	return Broker{Name: "default", URL: e.URL, URLFile: e.URLFile, TLS: e.TLS, Options: e.Options}
}

// SetURL applies a flag, which holds a URL or @FILE. An empty flag changes nothing.
func (e *Endpoint) SetURL(flag string) {
	if flag != "" {
		e.URL, e.URLFile = urlOrFile(flag)
	}
}

// IsSet reports whether the endpoint has a URL.
func (e Endpoint) IsSet() bool { return e.URL != "" || e.URLFile != "" }

// DefaultConsumer returns a consumer with the default settings.
func DefaultConsumer() Consumer { return defaults[Consumer]() }

// secretVariable holds the secret that signs a consumer's requests, unless an option names one.
const secretVariable = "POSTRIDER_WEBHOOK_SECRET"

var (
	plainName = regexp.MustCompile(`^[a-z0-9]{1,32}$`)
	notPlain  = regexp.MustCompile(`[^a-z0-9]+`)
)

// Prefix returns the prefix of the consumer's tables. A name with an underscore gets a hash
// too, or the outbox of "billing_dead" would be the dead letters of "billing".
func (c Consumer) Prefix() string {
	if plainName.MatchString(c.Name) {
		return "consume_" + c.Name
	}
	sum := sha256.Sum256([]byte(c.Name))
	return fmt.Sprintf("consume_%.24s_%x", notPlain.ReplaceAllString(strings.ToLower(c.Name), "_"), sum[:6])
}

// selectConsumer returns the consumer that the flags name, with the flags applied, or nil. It
// adds a consumer that the file does not have.
func (c *Config) selectConsumer(s Sources, problems *Problems) *Consumer {
	if s.Consumer == "" && s.ConsumerFlags == nil {
		return nil
	}
	if s.Table+s.Prefix != "" {
		problems.add("consumers", "--table and --prefix do not apply: a consumer's name selects its tables")
	}
	if s.Consumer == "" && len(c.Consumers) != 1 {
		problems.add("consumers", "the configuration has %d (name the consumer with --name)", len(c.Consumers))
		return nil
	}
	named := func(one Consumer) bool { return s.Consumer == "" || one.Name == s.Consumer }
	if s.ConsumerFlags == nil && !slices.ContainsFunc(c.Consumers, named) {
		s.Consumer = cmp.Or(strings.TrimPrefix(s.Consumer, "consume:"), s.Consumer) // as metrics and alerts name it
	}
	i := slices.IndexFunc(c.Consumers, named)
	if i < 0 {
		i, c.Consumers = len(c.Consumers), append(c.Consumers, DefaultConsumer())
		c.Consumers[i].Name = s.Consumer
	}
	if s.ConsumerFlags != nil {
		s.ConsumerFlags(&c.Consumers[i])
	}
	return &c.Consumers[i]
}

// checkConsumers accepts missing endpoints, because flags can supply them and only
// "postrider consume" needs them.
func (c *Config) checkConsumers(known Known, problems *Problems) {
	seen := map[string]bool{}
	for i := range c.Consumers {
		one, path := &c.Consumers[i], index("consumers", i)
		switch name := one.Name; {
		case name == "" || len(name) > 200 || !utf8.ValidString(name) || strings.ContainsFunc(name, unicode.IsControl):
			problems.add(path+".name", "must be 1 to 200 bytes of UTF-8 without control characters")
		case strings.Contains(name, "://"):
			problems.add(path+".name", "is a URL, not a name")
		case seen[name]:
			problems.add(path+".name", "%q is used twice", name)
		}
		seen[one.Name] = true
		if one.Database != "" && !slices.ContainsFunc(c.Databases, func(d Database) bool { return d.Name == one.Database }) {
			problems.add(path+".database", "no database is named %q", printable(one.Database))
		}
		if one.From.IsSet() {
			one.From.Broker().check(known.Sources, path+".from", problems)
		}
		one.checkHandlers(known, path, problems)
		if _, err := one.StartTime(time.Now()); err != nil {
			problems.add(path+".start", "%v", err)
		}
		checkSelector(one.IDFrom, path+".id_from", problems, "position")
		checkSelector(one.KeyFrom, path+".key_from", problems, "subject", "none")
		checkSelector(one.TypeFrom, path+".type_from", problems)
		positive(one.Timeout, path+".timeout", problems)
		if one.MaxBacklog <= 0 {
			problems.add(path+".max_backlog", "must be above 0")
		}
		if one.MaxStored < 0 {
			problems.add(path+".max_stored", "negative number")
		}
		if one.InboxRetention != 0 && time.Duration(one.InboxRetention) < time.Hour {
			problems.add(path+".inbox_retention", "must be at least 1h")
		}
	}
}

var selector = regexp.MustCompile(`^(header:\S+|json:[^.\s][^.]*(\.[^.]+)*)$`)

func checkSelector(text, path string, problems *Problems, words ...string) {
	if text != "" && !slices.Contains(words, text) && (!selector.MatchString(text) || strings.HasPrefix(text, "json:$.")) {
		problems.add(path, "must be %s or json:PATH, as in json:order.id", strings.Join(append(words, "header:NAME"), ", "))
	}
}

// StartTime returns the time from which a new consumer reads, which is zero for the beginning.
func (c Consumer) StartTime(now time.Time) (time.Time, error) {
	switch c.Start {
	case "", "beginning":
		return time.Time{}, nil
	case "end":
		return now, nil
	}
	t, err := input.Time(c.Start, now, input.Past)
	if err != nil || t.After(now) {
		return t, errors.New("must be beginning, end, a past time (2026-01-31 15:04:05) or a duration (7d)")
	}
	return t, nil
}

// OfConsumer returns the configuration as "--consumer" gives it, but without the consumer's handlers.
func (c *Config) OfConsumer(one Consumer, only string) (*Config, error) {
	narrow := *c
	narrow.Databases = slices.Clone(c.Databases)
	one.Handler, one.Branches, one.Disposal = Handler{}, nil, Disposal{}
	return &narrow, narrow.narrowTo(one, only, "")
}

// narrowTo replaces the application's outboxes, brokers and routes with those of a consumer.
// Every command then works on the consumer as on any outbox.
func (c *Config) narrowTo(one Consumer, only, secret string) error {
	if name := cmp.Or(one.Database, only); name != "" {
		if c.Databases = slices.DeleteFunc(c.Databases, func(d Database) bool { return d.Name != name }); len(c.Databases) == 0 {
			return fmt.Errorf("no database is named %q", printable(name))
		}
	}
	if len(c.Databases) > 1 {
		return errors.New("the configuration has several databases (set the consumer's database, or name one with --only)")
	}
	for i := range c.Databases {
		d := &c.Databases[i]
		if d.IsPattern() {
			return errors.New("a consumer's tables need one schema, not a pattern (name it with --schema)")
		}
		d.Prefix, d.Table, d.Columns, d.Where, d.Hub = one.Prefix(), "", nil, "", ""
		d.Capture, d.Floors = nil, false
		d.Read, d.Claim, d.WhenFull, d.OnError = "poll", "lanes", "again", "stop"
	}
	c.Relay.PublishTimeout, c.Relay.publishTimeoutSet = one.Timeout, true
	c.Consumers, c.Brokers, c.Routes = []Consumer{one}, nil, nil
	if !one.HasDestinations() {
		return nil
	}
	brokers, route, err := one.relayed(secret)
	c.Brokers, c.Routes = brokers, []Route{route}
	return err
}

// scheme returns "" for a URL that is not valid.
func (b Broker) scheme() string {
	text, _ := b.Connect()
	scheme, _ := SchemeOf(text)
	return scheme
}
