package config

import (
	"cmp"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/auth/oauthclient"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/wire"
)

// Avro says how a route encodes its payloads. It has no default tags, so that it stays zero in
// a route without it.
type Avro struct {
	Registry      Registry `yaml:"registry" doc:"The schema registry."`
	Subject       string   `yaml:"subject" doc:"The schema's subject, as a template that can use {destination}, {topic} and {type}. Default: {destination}-value."`
	Version       int      `yaml:"version" doc:"Pins a version of the subject. Default 0: the newest version that a payload fits."`
	Refresh       Duration `yaml:"refresh" doc:"How long a schema is cached, at least 1s. Default 1m."`
	UnknownFields string   `yaml:"unknown_fields" enum:"reject,ignore" doc:"What a JSON member that is not in the schema does to its event. Default: reject."`
}

// AvroSource says how a consumer decodes its messages.
type AvroSource struct {
	Registry Registry `yaml:"registry" doc:"The schema registry."`
}

// Registry is a schema registry with Confluent's API.
type Registry struct {
	URL            string `yaml:"url" doc:"The base URL of its Confluent-compatible API, or several separated by commas."`
	Username       string `yaml:"username" doc:"The user or API key for basic authentication."`
	Password       string `yaml:"password" doc:"The password or API secret."`
	PasswordFile   string `yaml:"password_file" doc:"A file that holds the password."`
	TokenFile      string `yaml:"token_file" doc:"A file that holds a bearer token."`
	OAuth          OAuth  `yaml:"oauth" doc:"Gets and renews the bearer token with the client credentials grant, instead of token_file."`
	LogicalCluster string `yaml:"logical_cluster" doc:"With a bearer token, for Confluent Cloud: the registry's id, such as lsrc-abc123."`
	IdentityPool   string `yaml:"identity_pool" doc:"With a bearer token, for Confluent Cloud: the identity pool's id, such as pool-abc1."`
	IgnoreRules    string `yaml:"ignore_rules" doc:"The names of the schemas' rules that may be skipped, separated by commas. Any other rule makes its schema unusable."`
	TLS            TLS    `yaml:"tls" doc:"The PEM files of the connection."`
}

// OAuth is a registry's OAuth client. Its settings have the names of a broker's options.
type OAuth struct {
	TokenURL         string `yaml:"token_url" doc:"The token endpoint."`
	TokenCAFile      string `yaml:"token_ca_file" doc:"The CA certificates of the token endpoint. Default: the system's."`
	ClientID         string `yaml:"client_id" doc:"The client id."`
	ClientSecret     string `yaml:"client_secret" doc:"The client secret."`
	ClientSecretFile string `yaml:"client_secret_file" doc:"A file that holds the client secret."`
	Scope            string `yaml:"scope" doc:"The scopes to request, separated by spaces."`
	Audience         string `yaml:"audience" doc:"The audience of the token request."`
	Resource         string `yaml:"resource" doc:"The resources of the token request (RFC 8707), separated by spaces."`
	AllowHTTPLogin   bool   `yaml:"allow_http_login" doc:"Allows a token_url with plain HTTP, which exposes the client secret to the network."`
}

// IsSet reports whether any of its settings is given.
func (o OAuth) IsSet() bool { return o != OAuth{} }

// NewSource checks the settings, and returns a source of tokens.
func (o OAuth) NewSource() (*oauthclient.Source, error) {
	return oauthclient.New(oauthclient.Config{
		TokenURL: o.TokenURL, CAFile: o.TokenCAFile, AllowHTTP: o.AllowHTTPLogin,
		ClientID: o.ClientID, Secret: o.ClientSecret, SecretFile: o.ClientSecretFile,
		Scopes: strings.Fields(o.Scope), Audience: o.Audience, Resources: strings.Fields(o.Resource),
	})
}

// SubjectOf fills in the subject's template.
func (a Avro) SubjectOf(destination, topic, eventType string) string {
	subject := strings.ReplaceAll(a.Subject, "{destination}", destination)
	return strings.ReplaceAll(strings.ReplaceAll(subject, "{topic}", topic), "{type}", eventType)
}

// IsSet reports whether a registry is named.
func (r Registry) IsSet() bool { return r.URL != "" }

// Servers returns the registry's URLs.
func (r Registry) Servers() []string { return commaSeparated(r.URL) }

// Ignores reports whether a rule may be skipped.
func (r Registry) Ignores(rule string) bool {
	return rule != "" && slices.Contains(commaSeparated(r.IgnoreRules), rule)
}

func commaSeparated(list string) []string {
	items := strings.Split(list, ",")
	for i := range items {
		items[i] = strings.TrimSpace(items[i])
	}
	return items
}

// registries returns the registries of all routes, consumers and brokers, set or not.
func (c *Config) registries() (all []*Registry) {
	for _, s := range c.sendings() {
		all = append(all, &s.Avro.Registry)
	}
	for i := range c.Consumers {
		all = append(all, &c.Consumers[i].Avro.Registry)
	}
	for _, b := range c.Brokers {
		all = append(all, b.Registries()...)
	}
	return all
}

func (r *Registry) redact() {
	servers := r.Servers()
	for i, server := range servers {
		if strings.Contains(server, "@") { // the check allows no other place for a secret
			servers[i] = RedactURL(server)
		}
	}
	if r.URL = strings.Join(servers, ","); r.Password != "" {
		r.Password = mask
	}
	if r.OAuth.ClientSecret != "" {
		r.OAuth.ClientSecret = mask
	}
}

// checkAvro also fills in the defaults of the routes that use Avro.
func (c *Config) checkAvro(problems *Problems) {
	for _, r := range c.Targets() {
		path := r.path + ".avro"
		if r.Avro == (Avro{}) {
			continue
		}
		r.Avro.complete(path, problems)
		if r.Format == wire.Structured {
			problems.add(path, "cannot be combined with the format structured, whose messages are JSON")
		}
		if slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Name == r.Broker && b.isOtherThanKafka() }) {
			problems.add(path, "needs a Kafka broker")
		}
		if slices.ContainsFunc(c.Brokers, func(b Broker) bool { return b.Name == r.Broker && len(b.Debezium) > 0 }) {
			problems.add(path, "cannot be combined with its broker's debezium setting")
		}
	}
	for i, b := range c.Brokers {
		b.checkAvroConverters(index("brokers", i), problems)
	}
	for i, one := range c.Consumers {
		if path := index("consumers", i) + ".avro"; one.Avro != (AvroSource{}) {
			if one.Avro.Registry.check(path+".registry", problems); one.From.Broker().isOtherThanKafka() {
				problems.add(path, "needs a Kafka source")
			}
		}
	}
}

func (b Broker) isOtherThanKafka() bool { return b.scheme() != "" && b.scheme() != "kafka" }

func (a *Avro) complete(path string, problems *Problems) {
	a.Subject, a.UnknownFields = cmp.Or(a.Subject, "{destination}-value"), cmp.Or(a.UnknownFields, "reject")
	a.Refresh = cmp.Or(a.Refresh, Duration(time.Minute))
	a.Registry.check(path+".registry", problems)
	if strings.ContainsAny(a.SubjectOf("x", "x", "x"), "{}") {
		problems.add(path+".subject", "unknown token (there are {destination}, {topic} and {type})")
	}
	if a.Version < 0 {
		problems.add(path+".version", "negative number (leave it out for the latest version)")
	}
	if a.Refresh < Duration(time.Second) {
		problems.add(path+".refresh", "must be at least 1s")
	}
}

func (r Registry) check(path string, problems *Problems) {
	if !r.IsSet() {
		problems.add(path+".url", "missing")
		return
	}
	for _, server := range r.Servers() {
		u, err := url.Parse(server)
		if err != nil || !isWebhook(u.Scheme) || u.Host == "" || strings.ContainsAny(server, "?#") || strings.Contains(u.Path, "@") {
			problems.add(path+".url", "must be http[s]://HOST[:PORT][/PATH] (give credentials as username and password)")
			break
		}
		if err := endpoint.TLS(r.TLS).RefusePlain(u.Scheme == "https", "tls", "https"); err != nil {
			problems.add(path, "%v", err)
		}
	}
	switch hasPassword := r.Password+r.PasswordFile != ""; {
	case r.Password != "" && r.PasswordFile != "", r.TokenFile != "" && hasPassword:
		problems.add(path, "only one of password, password_file and token_file can be set")
	case r.OAuth.IsSet() && (hasPassword || r.TokenFile != ""):
		problems.add(path, "oauth cannot be combined with a password or token_file")
	case hasPassword != (r.Username != ""):
		problems.add(path, "username goes together with password or password_file")
	}
	if ids := r.LogicalCluster + r.IdentityPool; ids != "" && r.TokenFile == "" && !r.OAuth.IsSet() {
		problems.add(path, "logical_cluster and identity_pool need token_file or oauth")
	} else if strings.ContainsFunc(ids, func(c rune) bool { return c < ' ' || c > '~' }) {
		problems.add(path, "logical_cluster and identity_pool must be printable ASCII")
	}
	if _, err := r.OAuth.NewSource(); err != nil && r.OAuth.IsSet() {
		for _, err := range SplitErrors(err) {
			problems.add(path+".oauth", "%v", err)
		}
	}
	checkFile(r.PasswordFile, path+".password_file", problems)
	checkFile(r.TokenFile, path+".token_file", problems)
	r.TLS.check(path, problems)
}
