package sqlinbox

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/postrider/postrider/broker/internal/options"
	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/outbox"
)

// Config says which database takes the events, and what applies them there. The
// zero value of each field but URL is a documented default.
type Config struct {
	// URL is sql+postgres://[user:password@]host[:port]/database, with the
	// parameters of PostgreSQL's own URLs; sql+mysql://… for MySQL and MariaDB, with
	// ssl-mode, ssl-ca, ssl-cert, ssl-key, socket, enable-cleartext-plugin and
	// connect_timeout (seconds, default 3); or sql+sqlite:FILE.
	URL string
	// URLFile holds the URL instead. It is read again for each new connection to
	// a server.
	URLFile string
	// URLSource supplies the URL of each new connection to a server, for passwords that
	// expire. URL or URLFile is still required: it selects the kind of database.
	// Default: connections use URL or URLFile.
	URLSource URLSource
	// TLS is needed for a private authority or a client certificate; not for SQLite.
	// The URL's sslmode (MySQL: ssl-mode) says what is checked; with TLS.CAFile it is
	// verify-full (VERIFY_IDENTITY) unless the URL says otherwise.
	TLS TLS
	// Apply is the function (PostgreSQL, MySQL), or the table or view (SQLite), that an
	// event is given to. Default "apply_event".
	Apply string
	// RecordOnly records each event's id in the inbox and calls no function. A trigger on the
	// inbox table can react to it.
	RecordOnly bool
	// Consumer is the name under which the inbox records events. Two brokers or branches that send
	// the same events to one database need different names, or each skips what the other has
	// applied. Default "postrider", but for "postrider consume" the consumer's name.
	Consumer string
	// Schema is the schema of the inbox table and the function. Default "public" in
	// PostgreSQL, the URL's database in MySQL and "main" in SQLite.
	Schema string
	// Inbox is the inbox's table. Default "inbox".
	Inbox string
	// MaxConns is how many events are applied at the same time, each on a
	// connection of its own; SQLite has one writer. With a distant PostgreSQL, more
	// wait in the connections' pipelines. Default 8.
	MaxConns int
	// AcceptDrops also sends events to a STRICT function, which PostgreSQL does not call for a tombstone.
	// Default false: they wait in the outbox.
	AcceptDrops bool
}

// URLSource supplies connection URLs, in the form of [Config.URL].
type URLSource interface {
	// URL is called before each new connection, also concurrently.
	URL(ctx context.Context) (string, error)
}

// TLS names PEM files. They are read again for each new connection.
type TLS struct {
	// CAFile is the authority that signed the server's certificate. Default: as
	// the URL's sslrootcert or ssl-ca.
	CAFile string
	// CertFile and KeyFile are the client's certificate. Default: none.
	CertFile, KeyFile string
}

const defaultApply = "apply_event"

func (c Config) withDefaults() Config {
	options.Default(&c.Apply, defaultApply)
	options.Default(&c.Consumer, "postrider")
	options.Default(&c.Inbox, "inbox")
	options.Default(&c.MaxConns, 8)
	return c
}

// open makes the pool of the URL's kind of database. It does not connect.
func (c Config) open() (target, error) {
	url, err := c.url()
	if err != nil {
		return target{}, fmt.Errorf("sql inbox: %w", err)
	}
	scheme, _, _ := strings.Cut(url, ":")
	kind, known := databases[scheme]
	if !known {
		return target{}, errURL
	}
	if err := c.validate(kind); err != nil {
		return target{}, err
	}
	return kind.open(c, url)
}

// database is a kind of database that can hold the inbox.
type database struct {
	dialect outbox.Dialect
	open    func(c Config, url string) (target, error)
	// forbidden are the characters that Config.Apply must not contain.
	forbidden string
	// local says that the database is a file, which has no TLS.
	local bool
}

// databases are the supported databases by their URL schemes.
var databases = map[string]database{
	"sql+postgres":   {dialect: outbox.Postgres, open: Config.openPostgres},
	"sql+postgresql": {dialect: outbox.Postgres, open: Config.openPostgres},
	"sql+mysql":      {dialect: outbox.MySQL, open: Config.openMySQL, forbidden: "`?"},
	"sql+sqlite":     {dialect: outbox.SQLite, open: Config.openSQLite, local: true},
}

var errURL = errors.New("sql inbox: url: not of the form sql+postgres://[user:password@]host[:port]/database, sql+mysql://… or sql+sqlite:FILE")

func (c Config) validate(kind database) error {
	problems := options.Problems{Broker: "sql inbox"}
	problems.Add(c.names().Validate(kind.dialect))
	if !storable(c.Apply) || strings.ContainsAny(c.Apply, kind.forbidden) {
		problems.Addf("apply: not a name")
	}
	if c.RecordOnly && c.Apply != defaultApply {
		problems.Addf("apply and record_only: only one of them")
	}
	if !storable(c.Consumer) || len(c.Consumer) > 255 {
		problems.Addf("consumer: not a name of at most 255 bytes")
	}
	if c.MaxConns < 0 {
		problems.Addf("max_conns: %d is negative", c.MaxConns)
	}
	problems.Add(endpoint.TLS(c.TLS).Check())
	if kind.local && c.TLS != (TLS{}) {
		problems.Addf("tls: a file has no connection to protect")
	}
	return problems.Err()
}

func (c Config) names() outbox.Names { return outbox.Names{Schema: c.Schema, Inbox: c.Inbox} }

// connectionURL returns the URL for a new connection.
func (c Config) connectionURL(ctx context.Context) (string, error) {
	if c.URLSource != nil {
		return c.URLSource.URL(ctx)
	}
	return c.url()
}

// url reads the URL, from its file if there is one.
func (c Config) url() (string, error) {
	if c.URL != "" && c.URLFile != "" {
		return "", errors.New("url and url_file: only one of them")
	}
	text, err := endpoint.Secret("url_file", c.URLFile, c.URL)
	if err != nil {
		return "", err
	}
	return standardURL(text)
}

// standardURL rewrites the connection string of another client that follows "sql+". It returns
// any other text as it is, and the caller refuses that.
func standardURL(text string) (string, error) {
	if !strings.HasPrefix(strings.ToLower(input.Clean(text)), "sql+") {
		return text, nil
	}
	p, err := connstr.Broker(text)
	if err != nil {
		return "", fmt.Errorf("url: %w", err)
	}
	return p.URL, nil
}

// options are those of a configuration file and of a URL's query, by name.
func (c *Config) options() options.Set {
	return options.Set{
		"accept_drops": options.Bool(&c.AcceptDrops),
		"apply":        options.Text(&c.Apply),
		"consumer":     options.Text(&c.Consumer),
		"schema":       options.Text(&c.Schema),
		"inbox":        options.Text(&c.Inbox),
		"max_conns":    options.Number(&c.MaxConns),
		"record_only":  options.Bool(&c.RecordOnly),
	}
}

// Options returns the names of the options that Parse knows.
func Options() []string { return new(Config).options().Names() }

// Parse makes a Config from a URL, which may carry options in its query beside
// the database's own parameters ("sql+postgres://b/bank?apply=credit&sslmode=require"),
// and from options by name. Those given in both are taken from options. All
// mistakes are reported at once.
func Parse(rawURL string, options map[string]string) (Config, error) {
	rawURL, err := standardURL(rawURL)
	if err != nil {
		return Config{}, fmt.Errorf("sql inbox: %w", err)
	}
	base, query, err := split(rawURL)
	if err != nil {
		return Config{}, err
	}
	c := Config{URL: base}
	err = c.options().Read("sql inbox", query.Encode(), options)
	return c, err
}

// serverURL returns a server's own URL, and its query with the TLS files under the given names.
func (c Config) serverURL(text, ca, cert, key string) (*url.URL, url.Values, error) {
	base, _, err := split(strings.TrimPrefix(text, "sql+"))
	if err != nil {
		return nil, nil, err
	}
	u, err := url.Parse(base)
	if err != nil {
		return nil, nil, errURL
	}
	query := u.Query()
	for name, file := range map[string]string{ca: c.TLS.CAFile, cert: c.TLS.CertFile, key: c.TLS.KeyFile} {
		if file != "" {
			query.Set(name, file)
		}
	}
	return u, query, nil
}

// split takes our options out of a URL's query. What is left is the database's.
func split(rawURL string) (base string, ours url.Values, err error) {
	base, query, _ := strings.Cut(rawURL, "?")
	values, err := url.ParseQuery(query)
	if err != nil {
		return "", nil, errors.New("sql inbox: the query of the url is malformed") // its text may hold a secret
	}
	ours = url.Values{}
	for _, name := range Options() {
		if values.Has(name) {
			ours[name] = values[name]
			delete(values, name)
		}
	}
	if len(values) > 0 {
		base += "?" + encode(values)
	}
	return base, ours, nil
}

// encode writes a space as %20, because pgx reads a + literally.
func encode(query url.Values) string { return strings.ReplaceAll(query.Encode(), "+", "%20") }
