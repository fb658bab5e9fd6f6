package redis

import (
	"strings"
	"time"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/endpoint"
)

// Config is how to reach a server and what to expect of it. The zero value of
// each field but URL is a documented default.
type Config struct {
	// URL is redis://[user:password@]host[:port][,host2[:port]…][/database], or
	// rediss://… for TLS. Several hosts are a master and its replicas, nodes of a
	// cluster, or with SentinelMaster the sentinels.
	URL string
	// URLFile holds the URL instead. It is read again for each new connection.
	URLFile string
	// TLS is needed for a private authority or a client certificate. It requires rediss://.
	TLS TLS
	// PasswordFile holds the password of the URL's user. It is read again for
	// each new connection.
	PasswordFile string
	// Name is shown in the server's list of clients. Default "postrider".
	Name string
	// SentinelMaster is the master's name in Sentinel. The URL must then list the sentinels.
	// Default: Sentinel is not used.
	SentinelMaster string
	// SentinelUser is the user at the sentinels. The URL's login applies only to the master.
	// Default: none.
	SentinelUser string
	// SentinelPasswordFile holds the password for the sentinels. Default: none.
	SentinelPasswordFile string
	// ConnectTimeout is the time limit for connecting to one server, TLS included, and for one
	// query to a sentinel. Default 2s.
	ConnectTimeout time.Duration
	// MaxEventBytes is the size of payload and headers above which an event is refused. Match
	// the server's proto-max-bulk-len, because the server disconnects a client that exceeds
	// it. Default 512 MiB.
	MaxEventBytes int
	// MaxLen trims each stream to about this many entries on every write. This can lose
	// events, because Redis also drops unread entries. Default 0: no trimming.
	MaxLen int64
	// WaitReplicas is how many replicas must have an event before it counts as
	// accepted, within WaitTimeout. Default 0: the master alone.
	WaitReplicas int
	// WaitTimeout is the time limit for the replicas. Keep it well below the relay's publish
	// timeout. Default 1s.
	WaitTimeout time.Duration
	// AcceptDrops also sends events to a server that evicts streams when it is full.
	// Default false: they wait in the outbox.
	AcceptDrops bool
}

// TLS names PEM files. They are read again for each new connection.
type TLS struct {
	// CAFile is the authority that signed the server's certificate. Default:
	// those of the system.
	CAFile string
	// CertFile and KeyFile are the client's certificate. Default: none.
	CertFile, KeyFile string
}

func (c Config) withDefaults() Config {
	options.Default(&c.Name, "postrider")
	options.Default(&c.ConnectTimeout, 2*time.Second)
	options.Default(&c.MaxEventBytes, 512<<20)
	options.Default(&c.WaitTimeout, time.Second)
	return c
}

func (c Config) validate() error {
	problems := options.Problems{Broker: "redis broker"}
	problems.Add(endpoint.CheckURL(c.URL, c.URLFile, c.parseURL))
	problems.Add(endpoint.TLS(c.TLS).Check())
	if c.SentinelMaster == "" && (c.SentinelUser != "" || c.SentinelPasswordFile != "") {
		problems.Addf("sentinel_user and sentinel_password_file: only with sentinel_master")
	}
	if c.ConnectTimeout < 0 || c.MaxEventBytes < 0 || c.MaxLen < 0 || c.WaitReplicas < 0 || c.WaitTimeout < 0 {
		problems.Addf("negative number or duration")
	}
	return problems.Err()
}

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"accept_drops":           options.Bool(&c.AcceptDrops),
		"password_file":          options.Text(&c.PasswordFile),
		"name":                   options.Text(&c.Name),
		"sentinel_master":        options.Text(&c.SentinelMaster),
		"sentinel_user":          options.Text(&c.SentinelUser),
		"sentinel_password_file": options.Text(&c.SentinelPasswordFile),
		"connect_timeout":        options.Duration(&c.ConnectTimeout),
		"max_event_bytes":        options.Number(&c.MaxEventBytes),
		"max_len":                options.Number(&c.MaxLen),
		"wait_replicas":          options.Number(&c.WaitReplicas),
		"wait_timeout":           options.Duration(&c.WaitTimeout),
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL, which may carry options in its query
// ("redis://localhost?wait_replicas=1"), and from options by name. Those given
// in both are taken from options. All mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	base, query, _ := strings.Cut(rawURL, "?")
	c := Config{URL: base}
	err := c.options().Read("redis broker", query, options)
	return c, err
}
