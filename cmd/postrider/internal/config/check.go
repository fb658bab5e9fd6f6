package config

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/conn/connstr"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/db/connpool"
	"github.com/postrider/postrider/internal/text/input"
)

// Known is what this build of the command has.
type Known struct {
	// Databases and Brokers are the URL schemes that it has adapters for.
	Databases, Brokers []string
	// Sources are the schemes of the brokers that it can read.
	Sources []string
	// Metrics are the names of the metrics with the labels of each.
	Metrics map[string][]string
	// Names checks the names of a database's tables against what this kind of
	// database allows. May be nil.
	Names func(scheme string, d Database) error
	// Columns finds what is wrong with the mapping of an existing table. May be nil.
	Columns func(tree any) []error
	// DatabaseURL checks a database's URL beyond its scheme, and its error shows
	// nothing of it. May be nil.
	DatabaseURL func(scheme, text string) error
	// Require returns an error if this kind of database lacks a feature. May be nil.
	Require func(scheme string, f Feature) error
}

// Feature is something that only some kinds of database support. Its value names it in errors.
type Feature string

// The features that settings ask for.
const (
	DirectURL       Feature = "direct_url"
	Doorbell        Feature = "doorbell: on"
	Tail            Feature = "read: tail"
	DefaultTail     Feature = "tailing by default"
	SchemaPatterns  Feature = "a pattern of schemas"
	AdoptedTables   Feature = "adopting an existing table"
	CapturedTables  Feature = "capturing a table"
	AWSIAM          Feature = "aws_iam"
	ConnectionLimit Feature = "max_connections"
	Truncation      Feature = "truncate_with_replicas"
)

// require reports whether a kind of database has a feature, and adds a problem if not.
func (k Known) require(scheme string, f Feature, path string, problems *Problems) bool {
	if scheme == "" || k.Require == nil {
		return true
	}
	err := k.Require(scheme, f)
	if err != nil {
		problems.add(path, "%v", err)
	}
	return err == nil
}

// namePattern is what names may be made of: they stand in metrics, in log lines
// and in the source of events.
var namePattern = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]*$`)

// check finds what the decoder cannot see: names that do not fit each other,
// URLs, and numbers that do not go together.
func (c *Config) check(known Known, problems *Problems) {
	c.checkDatabases(known, problems)
	c.checkBrokers(known, problems)
	c.completeRoutes(problems)
	c.checkRoutes(problems)
	c.completeRouters()
	c.checkDebezium(problems)
	c.checkConsumers(known, problems)
	c.checkAvro(problems)
	c.checkRelay(problems)
	c.checkAdmin(problems)
	c.checkMetrics(known, problems)
}

// AdoptedConnections is the size of the pool that an adopted table has beside its store.
const AdoptedConnections = 3

func (d Database) checkConnections(scheme string, known Known, path string, problems *Problems) {
	if d.MaxConnections == 0 || !known.require(scheme, ConnectionLimit, path, problems) {
		return
	}
	least := connpool.Least
	if d.Columns != nil {
		least += AdoptedConnections
	}
	if err := connpool.CheckLimit(d.MaxConnections, least); err != nil {
		problems.add(path, "%v", err)
	}
}

func (c *Config) checkDatabases(known Known, problems *Problems) {
	seen := map[string]bool{}
	for i := range c.Databases {
		d, path := &c.Databases[i], index("databases", i)
		checkName(d.Name, path, seen, problems)
		scheme := checkURL(d.URL, d.URLFile, "url", path, known.Databases, d.urlCheck(known), problems)
		if d.DirectURL != "" || d.DirectURLFile != "" {
			direct := checkURL(d.DirectURL, d.DirectURLFile, "direct_url", path, known.Databases, d.urlCheck(known), problems)
			if scheme != "" && direct != "" && scheme != direct {
				problems.add(path+".direct_url", "another kind of database than url")
			}
			known.require(scheme, DirectURL, path+".direct_url", problems)
		}
		if d.TruncateWithReplicas {
			known.require(scheme, Truncation, path+".truncate_with_replicas", problems)
		}
		if d.Doorbell == "on" {
			known.require(scheme, Doorbell, path+".doorbell", problems)
		}
		if d.Columns != nil {
			known.require(scheme, AdoptedTables, path+".columns", problems)
		}
		d.completeRead(scheme != "" && known.Require != nil && known.Require(scheme, DefaultTail) == nil)
		if d.Read == "tail" {
			known.require(scheme, Tail, path+".read", problems)
		}
		if d.Read == "tail" && d.Claim == "competing" {
			problems.add(path+".read", "tail needs claim: lanes")
		}
		if d.Claim != "competing" {
			onlyCompeting(d.WhenFull == "wait", path+".when_full", problems)
			onlyCompeting(d.OnError == "continue", path+".on_error", problems)
		}
		positive(d.PollInterval, path+".poll_interval", problems)
		positive(d.SweepInterval, path+".sweep_interval", problems)
		if d.Prefix == "" {
			problems.add(path+".prefix", "empty")
		}
		d.checkConnections(scheme, known, path+".max_connections", problems)
		d.checkTable(known, path, problems)
		d.checkCapture(scheme, known, path, problems)
		c.checkSchemas(i, scheme, known, problems)
		if scheme != "" && known.Names != nil {
			if err := known.Names(scheme, *d); err != nil {
				problems.add(path, "%v", err)
			}
		}
	}
}

// checkTable checks what is said of an outbox table that is not ours.
func (d *Database) checkTable(known Known, path string, problems *Problems) {
	if d.Columns == nil {
		if d.Where != "" {
			problems.add(path+".where", "has an effect only with columns, for a table that is not ours")
		}
		if d.Floors {
			problems.add(path+".floors", "has an effect only with columns: Postrider's own table gets floors without it")
		}
		return
	}
	if d.Floors && d.Claim == "competing" {
		problems.add(path+".floors", "has no effect with claim: competing")
	}
	if d.Table == "" {
		problems.add(path+".table", "missing: columns are those of an existing table")
	}
	if d.Table == d.Prefix {
		problems.add(path+".prefix", "%s is the existing table: our own tables beside it need another prefix, such as postrider", printable(d.Prefix))
	}
	if known.Columns != nil {
		for _, err := range known.Columns(d.Columns) {
			problems.add(path+".columns", "%v", err)
		}
	}
}

func onlyCompeting(set bool, path string, problems *Problems) {
	if set {
		problems.add(path, "has an effect only with claim: competing")
	}
}

func (c *Config) checkBrokers(known Known, problems *Problems) {
	seen := map[string]bool{}
	for i := range c.Brokers {
		b, path := &c.Brokers[i], index("brokers", i)
		checkName(b.Name, path, seen, problems)
		b.check(known.Brokers, path, problems)
		if !c.choosesHTTPS(*b) {
			b.checkPlainWebhook(path, problems)
		}
	}
}

// choosesHTTPS reports whether a route or an event can send a webhook broker to a URL with TLS.
func (c *Config) choosesHTTPS(b Broker) bool {
	options, _ := b.AllOptions() // making the broker reports the error
	if eventURLs, _ := input.Bool(options["event_urls"]); eventURLs {
		return true
	}
	return slices.ContainsFunc(c.Targets(), func(t Target) bool {
		return cmp.Or(t.Broker, b.Name) == b.Name && strings.HasPrefix(t.Destination, "https://")
	})
}

// checkPlainWebhook reports at the start what the broker, which does not know its routes, would
// report for each event.
func (b Broker) checkPlainWebhook(path string, problems *Problems) {
	if err := endpoint.TLS(b.TLS).RefusePlain(b.scheme() != "http", "tls", "https"); err != nil {
		problems.add(path, "%v", err)
	}
}

func (b Broker) check(schemes []string, path string, problems *Problems) {
	scheme := checkURL(b.URL, b.URLFile, "url", path, schemes, nil, problems)
	if local := scheme == "file" || scheme == "stdout"; local && b.TLS != (TLS{}) {
		problems.add(path+".tls", "%s: has no connection to protect", scheme)
	}
	b.TLS.check(path, problems)
}

// check takes the path of the section that holds the TLS settings.
func (t TLS) check(path string, problems *Problems) {
	if (t.CertFile == "") != (t.KeyFile == "") {
		problems.add(path+".tls", "cert_file and key_file go together")
	}
	for _, f := range []struct{ name, file string }{
		{"ca_file", t.CAFile}, {"cert_file", t.CertFile}, {"key_file", t.KeyFile},
	} {
		checkFile(f.file, path+".tls."+f.name, problems)
	}
}

func checkName(name, path string, seen map[string]bool, problems *Problems) {
	switch {
	case !namePattern.MatchString(name):
		problems.add(path+".name", "must be letters, digits, dots, hyphens and underscores")
	case seen[name]:
		problems.add(path+".name", "%q is used twice", name)
	}
	seen[name] = true
}

// checkURL checks a URL or the file that holds it, and returns its scheme, or
// "" where there is a problem.
func checkURL(url, file, field, path string, schemes []string, further func(scheme, text string) error, problems *Problems) string {
	path += "." + field
	switch {
	case url != "" && file != "":
		problems.add(path, "given twice, as %s and as %s_file", field, field)
		return ""
	case url == "" && file == "":
		problems.add(path, "missing (or give %s_file)", field)
		return ""
	case file != "":
		path += "_file"
	}
	parse := connstr.Database
	if !strings.HasPrefix(path, "databases") {
		parse = connstr.Broker
	}
	parsed, err := parseURL(parse, url, file)
	if err != nil {
		problems.add(path, "%s", reason(err))
		return ""
	}
	url = parsed.URL
	scheme, err := SchemeOf(url)
	switch {
	case err != nil:
		problems.add(path, "%v", err)
	case slices.Contains(schemes, scheme):
		if further == nil {
			return scheme
		}
		if err = further(scheme, url); err == nil {
			return scheme
		}
		problems.add(path, "%v", err)
	default:
		problems.add(path, "no adapter for %s: in this build (it has %s)", printable(scheme), strings.Join(schemes, ", "))
	}
	return ""
}

func (c *Config) checkRelay(problems *Problems) {
	r := c.Relay
	positive(r.PublishTimeout, "relay.publish_timeout", problems)
	positive(r.DrainTimeout, "relay.drain_timeout", problems)
	if r.Lease < 2*r.PublishTimeout && slices.ContainsFunc(c.Databases, func(d Database) bool { return d.Claim == "competing" }) {
		problems.add("relay.lease", "%v is shorter than twice relay.publish_timeout (%v), which competing claims need", r.Lease, r.PublishTimeout)
	} else if r.Lease < min(2*r.PublishTimeout, Duration(time.Second)) {
		problems.add("relay.lease", "%v is too short to be renewed in time (use at least 1s)", r.Lease)
	}
	if r.Memory < 1<<20 {
		problems.add("relay.memory", "less than 1MiB")
	}
}

func positive(d Duration, path string, problems *Problems) {
	if d <= 0 {
		problems.add(path, "must be above 0s")
	}
}

func (c *Config) checkAdmin(problems *Problems) {
	a := c.Admin
	a.checkTokens(problems)
	if a.BasePath != "" && (a.BasePath != strings.TrimSuffix(path.Clean("/"+a.BasePath), "/") || strings.ContainsAny(a.BasePath, "{}?# \t")) {
		problems.add("admin.base_path", "must begin with a slash and not end with one, and be a plain path such as /ops/outbox")
	}
	positive(a.StallAfter, "admin.stall_after", problems)
	if a.Listen == "off" {
		return
	}
	host, _, err := net.SplitHostPort(a.Listen)
	if err != nil {
		problems.add("admin.listen", "must be HOST:PORT or off")
		return
	}
	if IsLoopback(host) {
		return
	}
	if a.TokenFile == "" && a.ReadTokenFile == "" {
		problems.add("admin.token_file", "missing: admin.listen is not a loopback address, so others could reach it")
	}
	if !a.InsecureHTTP {
		problems.add("admin.insecure_http", "must be true: admin.listen is not a loopback address, and the token travels unencrypted")
	}
}

func (a Admin) checkTokens(problems *Problems) {
	checkFile(a.TokenFile, "admin.token_file", problems)
	checkFile(a.ReadTokenFile, "admin.read_token_file", problems)
	switch {
	case a.ReadTokenFile == "":
	case a.TokenFile != "":
		full, err := readSecret(a.TokenFile)
		if reader, _ := readSecret(a.ReadTokenFile); err == nil && reader == full {
			problems.add("admin.read_token_file", "holds the same token as admin.token_file (give each its own)")
		}
	case a.Actions || a.Payloads == "show":
		problems.add("admin.token_file", "missing: the read-only token allows neither admin.actions nor admin.payloads")
	}
}

// IsLoopback reports whether only this machine reaches the host. A name other
// than localhost is not trusted to stay one.
func IsLoopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

func checkFile(name, path string, problems *Problems) {
	if name == "" {
		return
	}
	if IsConnectionString(name) {
		problems.add(path, "is a URL, not the name of a file")
		return
	}
	if err := canRead(name); err != nil {
		problems.add(path, "%s", reason(err))
	}
}

// canRead does not read a file, which may be a pipe.
func canRead(name string) error {
	if strings.HasPrefix(name, input.FromVariable) {
		_, err := input.ReadBytes(name)
		return err
	}
	f, err := os.Open(name)
	if err != nil {
		return err
	}
	return cmp.Or(f.Close(), input.CheckSize(name))
}

var (
	metricName = regexp.MustCompile(`^[a-zA-Z_:][a-zA-Z0-9_:]*$`)
	labelName  = regexp.MustCompile(`^[a-zA-Z_][a-zA-Z0-9_]*$`)
)

func (c *Config) checkMetrics(known Known, problems *Problems) {
	if c.Metrics.MaxLabelValues == 0 {
		problems.add("metrics.max_label_values", "must be above 0")
	}
	for _, name := range slices.Sorted(maps.Keys(c.Metrics.Aliases)) {
		alias := c.Metrics.Aliases[name]
		path := "metrics.aliases." + printable(name)
		if !metricName.MatchString(name) {
			problems.add(path, "not a name of a metric")
		}
		if _, taken := known.Metrics[name]; taken {
			problems.add(path, "is one of our own metrics")
		}
		labels, ok := known.Metrics[alias.Name]
		if !ok {
			problems.add(path+".name", "%s is none of our metrics", printable(fmt.Sprintf("%q", alias.Name)))
			continue
		}
		for _, theirs := range slices.Sorted(maps.Keys(alias.Labels)) {
			ours := alias.Labels[theirs]
			if !labelName.MatchString(theirs) {
				problems.add(path+".labels."+printable(theirs), "not a name of a label")
			}
			if !slices.Contains(labels, ours) {
				problems.add(path+".labels."+printable(theirs), "%s has no such label (it has %s)", alias.Name, strings.Join(labels, ", "))
			}
		}
	}
}
