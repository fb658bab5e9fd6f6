package connstr

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/postrider/postrider/internal/text/input"
)

// InboxParameters lists the parameters of a SQL inbox's URL that the broker itself reads.
const InboxParameters = "accept_drops apply connect_timeout consumer inbox max_conns record_only schema"

// serverSchemes are the brokers whose URLs name servers.
const serverSchemes = "nats tls kafka amqp amqps amqp10 amqp10s redis rediss mqtt mqtts"

// schemeAliases maps the schemes of other clients to Postrider's.
var schemeAliases = map[string]string{
	"nats+tls": "tls", "valkey": "redis", "valkeys": "rediss", "rabbitmq": "amqp", "pyamqp": "amqp",
	"mqtt+ssl": "mqtts", "mqtt+tls": "mqtts",
}

// schemesByPort names the broker that usually listens on a port.
var schemesByPort = map[string]string{
	"4222": "nats", "9092": "kafka", "9093": "kafka", "9094": "kafka", "29092": "kafka", "5672": "amqp", "5671": "amqps",
	"6379": "redis", "6380": "rediss", "1883": "mqtt", "8883": "mqtts",
}

var (
	brokerScheme = regexp.MustCompile(`^([A-Za-z][\w+.-]*):(//)?`)
	bareHosts    = regexp.MustCompile(`^(?:[\w.-]+|\[[\w:]+\])(?::(\d+))?(?:[,;\s]+(?:[\w.-]+|\[[\w:]+\])(?::\d+)?)*$`)
	nextURL      = regexp.MustCompile(`(?i)(?:\s*[,;]\s*|\s+)((?:nats\+)?tls|nats|kafka|amqps?|amqp10s?|rediss?|valkeys?|mqtts?)://`)

	errBrokerURL = errors.New("not a URL (write SCHEME://... or SCHEME:...)")
)

// Broker parses the URL of a broker. It joins a list of URLs into one URL with several hosts.
// A URL with an unknown scheme is returned, so that the caller can say which it supports.
func Broker(text string) (Parsed, error) {
	text = unwrap(text)
	if len(text) > 4 && strings.EqualFold(text[:4], "sql+") {
		return inbox(text[4:])
	}
	if serviceBusString.MatchString(text) {
		return serviceBus(text)
	}
	if serviceBusFields.MatchString(text) {
		return serviceBus("Endpoint=" + text)
	}
	if strings.EqualFold(text, "stdout") {
		text += ":"
	}
	m := brokerScheme.FindStringSubmatch(text)
	if m != nil && among(strings.ToLower(m[1]), "file stdout") {
		return Parsed{URL: strings.ToLower(m[1]) + text[len(m[1]):]}, nil
	}
	if hosts := bareHosts.FindStringSubmatch(text); hosts != nil {
		return Parsed{}, missingScheme(hosts[1])
	}
	switch {
	case m == nil || m[2] == "" && !among(strings.ToLower(m[1]), "sqs sns pubsub sqlite"):
		return Parsed{}, errBrokerURL
	case control.MatchString(nextURL.ReplaceAllString(text, "")):
		return Parsed{}, errControl
	}
	scheme, rest := canonicalScheme(m[1]), text[len(m[0]):]
	switch {
	case among(scheme, serverSchemes):
		return servers(scheme, rest)
	case kinds[scheme] != "":
		return Parsed{}, fmt.Errorf("this is the URL of a database (to deliver into a database, write sql+%s:...)", kinds[scheme])
	case among(scheme, "plaintext ssl sasl_ssl sasl_plaintext"):
		return Parsed{}, errors.New("this is the address of a Kafka listener (write kafka://HOST:PORT,HOST:PORT, and set TLS and SASL by the broker's options)")
	case m[2] == "" || !strings.Contains(rest, "@"):
		return Parsed{URL: scheme + text[len(m[1]):]}, nil
	case among(scheme, "http https"):
		return single(scheme, rest, atAnywhere)
	}
	return single(scheme, rest, atNowhere)
}

// ReadBroker returns the URL of a broker from a file that holds it.
func ReadBroker(file string) (string, error) {
	text, err := input.ReadSecret(file)
	if err != nil {
		return "", err
	}
	p, err := Broker(text)
	return p.URL, err
}

func canonicalScheme(scheme string) string {
	scheme = strings.ToLower(scheme)
	if alias, ok := schemeAliases[scheme]; ok {
		return alias
	}
	return scheme
}

func missingScheme(port string) error {
	if scheme, ok := schemesByPort[port]; ok {
		return fmt.Errorf("not a URL: the scheme is missing (for this port, probably %s://HOST:%s,HOST:%[2]s)", scheme, port)
	}
	return errors.New("not a URL: the scheme is missing (put nats://, kafka://, amqp://, redis://, mqtt:// or https:// before the first host)")
}

func inbox(text string) (Parsed, error) {
	p, err := parseDatabase(text, InboxParameters)
	if err != nil {
		return p, err
	}
	if p.Schema != "" && !strings.Contains(p.URL, "?schema=") && !strings.Contains(p.URL, "&schema=") {
		separator := "?"
		if strings.Contains(p.URL, "?") {
			separator = "&"
		}
		p.URL += separator + "schema=" + escape(p.Schema, "")
		p.Redacted += separator + "schema=" + escape(p.Schema, "")
	}
	p.URL, p.Redacted = "sql+"+p.URL, "sql+"+p.Redacted
	return p, nil
}

func single(scheme, rest string, rule atRule) (Parsed, error) {
	a, err := splitAddress(rest, rule)
	if err != nil {
		return Parsed{}, err
	}
	p := a.parsed(scheme)
	if a.doubtful {
		if rule == atAnywhere { // a webhook's path and query are never printed
			rest = a.login.String() + a.hosts + "@"
		}
		p.Fragments, p.Notes = append(p.Fragments, doubtfulWords(rest)...), append(p.Notes, doubtNote)
	}
	return p, nil
}

// servers reads a URL that may be followed by more URLs of the same cluster.
func servers(scheme, rest string) (Parsed, error) {
	parts := nextURL.Split(rest, -1)
	if len(parts) == 1 {
		return single(scheme, rest, atNowhere)
	}
	for _, m := range nextURL.FindAllStringSubmatch(rest, -1) {
		if canonicalScheme(m[1]) != scheme {
			return Parsed{}, errors.New("the URLs in the list have different schemes (use one scheme, so that all servers or none use TLS)")
		}
	}
	var all address
	for i, part := range parts {
		a, err := splitAddress(part, atNowhere)
		if a.path == "/" {
			a.path = ""
		}
		switch {
		case err != nil || a.doubtful || a.hosts == "", hasPassword(all.query): // the next URL may be part of it
			return Parsed{}, errAddress
		case i == 0:
			all = a
			continue
		case a.login != login{} && a.login != all.login:
			return Parsed{}, errors.New("the URLs in the list have different credentials (put one login before the first host, and " + encodingHint + ")")
		case a.path != "" && all.path != "" && a.path != all.path:
			return Parsed{}, errors.New("the URLs in the list have different paths")
		case a.path != "":
			all.path = a.path
		}
		all.hosts += "," + a.hosts
		all.atInPath = all.atInPath || a.atInPath
		if a.query != all.query {
			all.query = strings.Trim(all.query+"&"+a.query, "&")
		}
	}
	return all.parsed(scheme), nil
}

// parsed writes the address as a broker's URL.
func (a address) parsed(scheme string) Parsed {
	p := Parsed{URL: scheme + "://" + a.login.String() + a.hosts + a.path}
	if a.atInPath {
		p.Notes = []string{pathNote}
	}
	if a.query != "" {
		p.URL += "?" + a.query
	}
	afterPassword := false
	for _, pair := range pairs(a.query) {
		if afterPassword { // it may be the rest of that password
			p.Fragments = append(p.Fragments, words(pair)...)
		}
		name, _, _ := strings.Cut(pair, "=")
		afterPassword = afterPassword || isPasswordName(name) && !among(scheme, "http https")
	}
	return p
}

func hasPassword(query string) bool {
	return slices.ContainsFunc(pairs(query), func(pair string) bool {
		name, _, _ := strings.Cut(pair, "=")
		return isPasswordName(name)
	})
}
