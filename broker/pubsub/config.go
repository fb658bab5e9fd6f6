package pubsub

import (
	"regexp"
	"strings"
	"time"

	"github.com/postrider/postrider/broker/internal/options"
)

// Config is how to reach a project's topics. The zero value of each field but URL
// is a documented default.
type Config struct {
	// URL is pubsub://PROJECT.
	URL string
	// CredentialsFile is the JSON file of a service account or a workload identity. Default:
	// GOOGLE_APPLICATION_CREDENTIALS, the gcloud login or the machine's account.
	CredentialsFile string
	// Endpoint is the host:port of a regional endpoint. Pub/Sub keeps order only within a
	// region, so relays in several regions need the same endpoint. Default: the global
	// endpoint, which selects the nearest region.
	Endpoint string
	// Emulator is the host:port of an emulator, which is used without TLS or a login. Default:
	// PUBSUB_EMULATOR_HOST from the environment.
	Emulator string
	// MaxRequests is the maximum number of unanswered requests. Default 100.
	MaxRequests int
	// ConnectTimeout is the time limit for connecting, TLS included. Default 3s.
	ConnectTimeout time.Duration
	// KeepAlive is how long a connection may be silent, at least 10s. If a request is waiting,
	// the server is then pinged and has a third of this time to answer. An unused connection
	// is closed before a NAT or a firewall forgets it. Default 1m.
	KeepAlive time.Duration
	// AcceptDrops also sends events to a topic that has neither a subscription nor retention.
	// Default false: they wait in the outbox.
	AcceptDrops bool
}

func (c Config) withDefaults() Config {
	options.Default(&c.MaxRequests, 100)
	options.Default(&c.ConnectTimeout, 3*time.Second)
	options.Default(&c.KeepAlive, time.Minute)
	return c
}

// projectID also takes the old form "example.com:project".
var projectID = regexp.MustCompile(`^([a-z0-9.-]+:)?[a-z0-9][a-z0-9-]*$`)

func (c Config) validate() error {
	problems := options.Problems{Broker: "pubsub broker"}
	if !projectID.MatchString(c.project()) {
		problems.Addf("url: not of the form pubsub://PROJECT")
	}
	if c.Endpoint != "" && c.Emulator != "" {
		problems.Addf("endpoint and emulator: only one of them")
	}
	for name, address := range map[string]string{"endpoint": c.Endpoint, "emulator": c.Emulator} {
		if strings.ContainsAny(address, "/ @") {
			problems.Addf("%s: not of the form host:port", name)
		}
	}
	if c.MaxRequests < 0 {
		problems.Addf("max_requests: %d is negative", c.MaxRequests)
	}
	if c.ConnectTimeout < 0 {
		problems.Addf("connect_timeout: %s is negative", c.ConnectTimeout)
	}
	if c.KeepAlive < 10*time.Second {
		problems.Addf("keep_alive: %s is below 10s, the least that gRPC allows", c.KeepAlive)
	}
	return problems.Err()
}

// Project returns the project that URL names, or the mistakes of the configuration.
func (c Config) Project() (string, error) {
	if err := c.withDefaults().validate(); err != nil {
		return "", err
	}
	return c.project(), nil
}

func (c Config) project() string {
	project, _ := strings.CutPrefix(c.URL, "pubsub://")
	if project == c.URL {
		return ""
	}
	return strings.TrimSuffix(project, "/")
}

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"accept_drops":     options.Bool(&c.AcceptDrops),
		"credentials_file": options.Text(&c.CredentialsFile),
		"endpoint":         options.Text(&c.Endpoint),
		"emulator":         options.Text(&c.Emulator),
		"max_requests":     options.Number(&c.MaxRequests),
		"connect_timeout":  options.Duration(&c.ConnectTimeout),
		"keep_alive":       options.Duration(&c.KeepAlive),
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL, which may carry options in its query
// ("pubsub://shop?emulator=localhost:8085"), and from options by name. Those given
// in both are taken from options. All mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	base, query, _ := strings.Cut(rawURL, "?")
	c := Config{URL: base}
	err := c.options().Read("pubsub broker", query, options)
	return c, err
}
