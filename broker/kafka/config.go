package kafka

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/endpoint"
)

// Config is how to reach a cluster and what to expect of it. The zero value of each
// field but URL is a documented default.
type Config struct {
	// URL is kafka://[user:password@]host[:port][,host2[:port]…]. The port is
	// 9092 where it is missing. Servers of the same cluster; others of it are
	// learned from them.
	URL string
	// URLFile holds the URL instead. Its user and password are read again for
	// each new connection, its hosts when those of before do not answer.
	URLFile string
	// TLS is how connections are encrypted. Default: they are not.
	TLS TLS
	// SASL is the login mechanism: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512, OAUTHBEARER or
	// AWS_MSK_IAM. Default PLAIN if the URL has a user, else no login.
	SASL string
	// TokenFile holds the token of OAUTHBEARER. It is read again for each login.
	TokenFile string
	// Token returns the token of OAUTHBEARER, instead of TokenFile. It is called for
	// each login, also concurrently, so it should cache the token.
	Token func(ctx context.Context) (string, error)
	// Extensions are the SASL extensions that OAUTHBEARER sends with the token, such
	// as Confluent Cloud's logicalCluster and identityPoolId. Default: none.
	Extensions map[string]string
	// AWSCredentials returns the credentials of AWS_MSK_IAM if the URL has none. It is
	// called for each login, also concurrently. Default: the access key in the
	// environment, else the container credentials endpoint that the environment names.
	AWSCredentials func(ctx context.Context) (AWSCredentials, error)
	// Login replaces SASL by any mechanism of franz-go, such as Kerberos.
	Login sasl.Mechanism
	// Dial makes TCP connections, for tunnels and proxies. Default: a plain dial.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	// Name is the client id in the server's logs, metrics and quotas. Default
	// "postrider".
	Name string
	// Partitioner is the client library whose choice of partition to imitate: java, sarama or
	// librdkafka, on which most Python, .NET, Node and PHP clients are built. Match the
	// topic's other producers, so that a key stays in one partition. Default "java".
	Partitioner string
	// Compression is the codec of batches: none, gzip, snappy, lz4 or zstd. Default "none".
	Compression string
	// BatchBytes is the size limit of a batch before compression. A larger event is sent
	// alone, subject to the topic's max.message.bytes. Default 1,000,000.
	BatchBytes int
	// MaxRequestBytes is the size of the largest request that the servers accept, as in their
	// socket.request.max.bytes. An event that does not fit even after compression fails
	// permanently. Default 100 MiB.
	MaxRequestBytes int
	// ConnectTimeout is the time limit for connecting to one server, TLS included, and for
	// getting AWS credentials or an OAuth token. Default 2s.
	ConnectTimeout time.Duration
	// RequestTimeout is how long a response may be overdue before the connection counts as
	// lost. Default 10s.
	RequestTimeout time.Duration
	// CreateTopic creates missing topics, and never alters an existing one. Without it no
	// topic is created, even if the cluster has auto.create.topics.enable.
	CreateTopic bool
	// Topic is the kind of topic to make.
	Topic Topic
	// Encoder makes the records. Routes to the broker should then have the format raw and
	// no destination. Default: a record has the key, payload and headers of its event.
	Encoder Encoder
}

// Topic is what CreateTopic makes.
type Topic struct {
	// Partitions is the number of partitions of a created topic. Default -1: the cluster's
	// default.
	Partitions int
	// ReplicationFactor is the number of replicas of a created topic, or -1 for the cluster's
	// default. Default: 3, or as many as the cluster allows, or its default if that is higher.
	ReplicationFactor int
	// Settings are topic settings, such as "retention.ms". Unless they say otherwise, unclean leader
	// elections are off, and min.insync.replicas is at least 2 with three replicas or more.
	Settings map[string]string
}

// TLS names PEM files. They are read again for each new connection.
type TLS struct {
	// Require turns TLS on. Naming a certificate file does so too.
	Require bool
	// CAFile is the authority that signed the servers' certificates. Default:
	// those of the system.
	CAFile string
	// CertFile and KeyFile are the client's certificate. Default: none.
	CertFile, KeyFile string
}

// codecs are the compressions by name.
var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

func (c Config) withDefaults() Config {
	options.Default(&c.Name, "postrider")
	options.Default(&c.Partitioner, "java")
	options.Default(&c.Compression, "none")
	options.Default(&c.BatchBytes, 1_000_000)
	options.Default(&c.ConnectTimeout, 2*time.Second)
	options.Default(&c.RequestTimeout, 10*time.Second)
	options.Default(&c.Topic.Partitions, -1)
	return c
}

func (c Config) validate() error {
	problems := options.Problems{Broker: "kafka broker"}
	oneOf := func(option, value string, known []string) {
		if !slices.Contains(known, value) {
			problems.Addf("%s %q: not one of %s", option, value, strings.Join(known, ", "))
		}
	}
	problems.Add(endpoint.CheckURL(c.URL, c.URLFile, parseURL))
	if c.SASL != "" {
		oneOf("sasl", strings.ToUpper(c.SASL), slices.Sorted(maps.Keys(logins)))
	}
	c.validateOAuth(&problems)
	oneOf("partitioner", c.Partitioner, slices.Sorted(maps.Keys(partitioners)))
	oneOf("compression", c.Compression, slices.Sorted(maps.Keys(codecs)))
	problems.Add(c.TLS.files().Check())
	if c.BatchBytes < 0 || c.ConnectTimeout < 0 || c.Topic.Partitions < -1 || c.Topic.ReplicationFactor < -1 {
		problems.Addf("negative number or duration")
	}
	if c.MaxRequestBytes != 0 && c.MaxRequestBytes < minLimit {
		problems.Addf("max_request_bytes %d: less than %d", c.MaxRequestBytes, minLimit)
	}
	if c.RequestTimeout < 100*time.Millisecond || c.RequestTimeout > 15*time.Minute {
		problems.Addf("request_timeout %s: not between 100ms and 15m", c.RequestTimeout)
	}
	return problems.Err()
}

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"tls":        options.Bool(&c.TLS.Require),
		"sasl":       options.Text(&c.SASL),
		"token_file": options.Text(&c.TokenFile),
		// The extensions that OAUTHBEARER sends with the token, as a list of name=value.
		"sasl_extensions":    c.setExtensions,
		"name":               options.Text(&c.Name),
		"partitioner":        options.Text(&c.Partitioner),
		"compression":        options.Text(&c.Compression),
		"batch_bytes":        options.Number(&c.BatchBytes),
		"max_request_bytes":  options.Number(&c.MaxRequestBytes),
		"connect_timeout":    options.Duration(&c.ConnectTimeout),
		"request_timeout":    options.Duration(&c.RequestTimeout),
		"create_topic":       options.Bool(&c.CreateTopic),
		"partitions":         options.Number(&c.Topic.Partitions),
		"replication_factor": options.Number(&c.Topic.ReplicationFactor),
		// The settings of a created topic, such as "min.insync.replicas=2 retention.ms=604800000". By default,
		// min.insync.replicas is at least 2 with three replicas or more, and unclean leader elections are off.
		"topic_settings": func(v string) error {
			c.Topic.Settings = map[string]string{}
			for setting := range strings.FieldsSeq(v) { // values have commas: cleanup.policy=compact,delete
				name, value, ok := strings.Cut(setting, "=")
				if !ok {
					return errors.New("not of the form name=value name=value")
				}
				c.Topic.Settings[name] = value
			}
			return nil
		},
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL, which may carry options in its query
// ("kafka://localhost?create_topic=true"), and from options by name. Those given in
// both are taken from options. All mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	base, query, _ := strings.Cut(rawURL, "?")
	c := Config{URL: base}
	err := c.options().Read("kafka broker", query, options)
	return c, err
}
