package importer

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/cmd/postrider/internal/debezium/connect"
)

const (
	avroConverter = "io.confluent.connect.avro.AvroConverter"
	asAvro        = connect.Converter(config.ConverterAvro)
)

// avroSettings are those of the AvroConverters that a connector has.
type avroSettings struct {
	key, value config.AvroConverter
	// first is the router of the first table, or nil.
	first *config.Debezium
}

// knownAvroOptions are read, or do not change the records of an outbox. Its schemas have no maps,
// unions or Avro enums. Every other option is refused, such as use.schema.id, rule executors and schema
// ids in headers.
var knownAvroOptions = regexp.MustCompile(`^(schema\.registry\.(url|url\.randomize|ssl\..*)|(schema\.registry\.)?((basic|bearer)\.auth|http)\..*|` +
	`auto\.register\.schemas|use\.latest\.version|connect\.meta\.data|scrub\.invalid\.names|ignore\.default\.for\.nullables|` +
	`(key|value)\.subject\.name\.strategy|normalize\.schemas|(latest|id)\.compatibility\.strict|latest\.cache\..*|max\.retries|retries\..*|` +
	`schemas\.(enable|cache\..*)|max\.schemas\.per\.subject|enhanced\.avro\.schema\.support|generalized\.sum\.type\.support|` +
	`allow\.optional\.map\.keys|flatten\.singleton\.unions|avro\.(use\.logical\.type\.converters|remove\.java\.properties))$`)

// readAvro reads the converter that an option names, which can be a delegate. Its options
// auto.register.schemas and use.latest.version become the setting schema, as "register" and "latest".
func (c *Connector) readAvro(o options, name string) connect.Converter {
	part, _, _ := strings.Cut(o.prefix+name, ".")
	if part == "header" {
		o.unsupported(name)
		return connect.AsSimple
	}
	o = o.under(name)
	for _, option := range o.names() {
		if !knownAvroOptions.MatchString(option) { // its value may be a secret
			o.refuse("%s%s is not supported", o.prefix, option)
		}
	}
	if strategy := part + ".subject.name.strategy"; !slices.Contains([]string{"", "io.confluent.kafka.serializers.subject.TopicNameStrategy"}, o.class(strategy)) {
		o.unsupported(strategy)
	}
	o.oneOf("ignore.default.for.nullables", "false")
	settings := config.AvroConverter{
		Registry:     readRegistry(o, part),
		OmitMetadata: o.oneOf("connect.meta.data", "true", "false") == "false",
		ScrubNames:   o.flag("scrub.invalid.names"),
	}
	if o.oneOf("auto.register.schemas", "true", "false") == "true" {
		settings.Schema = config.RegisterSchema
	} else if o.flag("use.latest.version") {
		settings.Schema = config.LatestSchema
	}
	if part == "key" {
		c.avro.key = settings
	} else {
		c.avro.value = settings
	}
	return asAvro
}

// readRegistry copies no secret. It refers to environment variables in their place, and in place
// of a placeholder.
func readRegistry(o options, part string) (r config.Registry) {
	variable := func(setting string) string {
		name := strings.ToUpper(part + "_registry_" + setting)
		o.warn("the configuration reads the %s of the %s converter's schema registry from $%s", setting, part, name)
		return "${" + name + "}"
	}
	client := func(name string) string { return cmp.Or(o.raw("schema.registry."+name), o.raw(name)) }
	public := func(setting, value string) string {
		if placeholder.MatchString(value) || strings.ContainsAny(value, "@?#") {
			return variable(setting)
		}
		return value
	}
	if r.URL = public("url", o.raw("schema.registry.url")); r.URL == "" {
		o.unsupported("schema.registry.url")
	} else if !strings.HasPrefix(r.URL, "${") && !httpURLs.MatchString(r.URL) {
		o.refuse("%sschema.registry.url must be one or more http or https URLs", o.prefix)
	}
	switch source := strings.ToUpper(client("basic.auth.credentials.source")); {
	case client("bearer.auth.credentials.source")+client("bearer.auth.token") != "":
		issuer, bearer := client("bearer.auth.issuer.endpoint.url"), strings.ToUpper(client("bearer.auth.credentials.source"))
		if bearer == "OAUTHBEARER" && issuer != "" {
			r.OAuth = config.OAuth{
				TokenURL: public("token_url", issuer), AllowHTTPLogin: strings.HasPrefix(issuer, "http:"),
				ClientID: public("client_id", client("bearer.auth.client.id")), ClientSecret: variable("client_secret"),
				Scope: public("scope", client("bearer.auth.scope")),
			}
		} else {
			r.TokenFile = variable("token_file")
			o.warn("nothing renews the token in that file: if it expires, set %s_avro.registry.oauth instead", part)
		}
		r.LogicalCluster = public("logical_cluster", client("bearer.auth.logical.cluster"))
		r.IdentityPool = public("identity_pool", client("bearer.auth.identity.pool.id"))
	case source != "" && source != "URL":
		r.Username, r.Password = variable("username"), variable("password")
	}
	if len(o.under("schema.registry.ssl").names()) > 0 {
		o.warn("%sschema.registry.ssl.* is not imported: name PEM files in %s_avro.registry.tls", o.prefix, part)
	}
	return r
}

var httpURLs = regexp.MustCompile(`^\s*https?://[^,\s]+\s*(,\s*https?://[^,\s]+\s*)*$`)

// completeAvro adds the settings of the converters that a table's router uses.
func (c *Connector) completeAvro(s *config.Debezium) {
	if s.KeyConverter == config.ConverterAvro {
		s.KeyAvro = c.avro.key
	}
	if s.ValueConverter == config.ConverterAvro {
		s.ValueAvro = c.avro.value
	}
	if c.avro.first == nil {
		c.avro.first = new(*s)
	} else if s.KeyAvro != c.avro.first.KeyAvro || s.ValueAvro != c.avro.first.ValueAvro {
		c.refuse("delegate.converter.type: AvroConverter would encode only some of the tables, which is not supported: import them separately")
	}
}

// sendsSchemas reports whether a converter's output depends on the names and details of Connect's schemas.
func sendsSchemas(c connect.Converter) bool { return c == connect.AsJSONSchema || c == asAvro }
