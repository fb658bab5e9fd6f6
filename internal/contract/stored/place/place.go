// Package place says where a broker is, and which places an outbox has delivered to.
//
// A place is a kind of broker with its hosts and ports, and Redis's database number or RabbitMQ's vhost.
// Two lists of hosts lead to the same place if they share a host. Logins, options, other paths and the
// names of brokers and topics play no part.
package place

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net"
	"slices"
	"strings"
)

// Handler is the kind of every function in an application that runs the relay.
const Handler = "handler"

// loopback stands for every name and address of the relay's own machine.
const loopback = "localhost"

// Place is where a route sends. The zero value is a broker that a Go program has not described.
type Place struct {
	Kind string `json:"kind,omitempty"`
	// Hosts has spaces between them. It is empty for a kind without hosts, and if each relay has its own address.
	Hosts string `json:"hosts,omitempty"`
	// Space is the database number or the vhost. It is empty for other kinds, and in a record of schema 8.
	Space string `json:"space,omitempty"`
}

// New returns the place with a list of HOST:PORT that has commas between them.
func New(kind, hosts string) Place {
	all := strings.Fields(strings.ReplaceAll(strings.ToLower(hosts), ",", " "))
	for i, address := range all {
		host, port, err := net.SplitHostPort(address)
		if err == nil && net.ParseIP(host).IsLoopback() {
			all[i] = net.JoinHostPort(loopback, port)
		}
	}
	return Place{Kind: kind, Hosts: strings.Join(all, " ")}
}

// usualSpaces has the kinds whose path selects a space, with the space of an empty path.
var usualSpaces = map[string]string{"redis": "0", "amqp": "/"}

// Within returns the place with the space that the unescaped path of its URL selects.
func (p Place) Within(path string) Place {
	if at := strings.LastIndexByte(path, '@'); at >= 0 { // the rest of a password that has a slash
		_, path, _ = strings.Cut(path[at:], "/")
	}
	if usual := usualSpaces[p.Kind]; usual != "" && p.Hosts != "" {
		p.Space = cmp.Or(strings.Trim(path, "/"), usual)
	}
	return p
}

// Via returns where a route with a destination sends. A webhook's destination can be a URL of its own. The
// URLs that events name are no places, and so need no confirmation.
func (p Place) Via(destination string) Place {
	if p.Kind == "http" && p.Hosts != "" && strings.Contains(destination, "://") {
		return New(p.Kind, HostsIn(destination))
	}
	return p
}

var usualPorts = map[string]string{
	"http": "80", "https": "443", "kafka": "9092", "nats": "4222", "tls": "4222", "amqp": "5672", "amqps": "5671", "amqp10": "5672",
	"amqp10s": "5671", "sb": "5671", "mqtt": "1883", "mqtts": "8883", "redis": "6379", "rediss": "6379",
	"sql+postgres": "5432", "sql+postgresql": "5432", "sql+mysql": "3306", "sql+mariadb": "3306",
}

// HostsIn returns the hosts of a URL as [New] takes them, and never a part of its login.
func HostsIn(url string) string {
	scheme, rest, _ := strings.Cut(url, "://")
	scheme = strings.ToLower(scheme)
	if !strings.HasPrefix(scheme, "http") { // the password of any other URL may have a slash
		rest = rest[strings.LastIndexByte(rest, '@')+1:]
	}
	rest = rest[:strings.IndexAny(rest+"/", "/?#")]
	hosts := strings.FieldsFunc(rest[strings.LastIndexByte(rest, '@')+1:], func(r rune) bool { return r == ',' || r == ' ' })
	for i, host := range hosts {
		if _, _, err := net.SplitHostPort(host); err != nil && usualPorts[scheme] != "" {
			hosts[i] = host + ":" + usualPorts[scheme]
		}
	}
	return strings.Join(hosts, ",")
}

// Share reports whether two lists of hosts, or of their hashes, have one in common.
func Share(a, b string) bool {
	theirs := strings.Fields(b)
	return slices.ContainsFunc(strings.Fields(a), func(host string) bool { return slices.Contains(theirs, host) })
}

// Hash returns a short hash of each host, with spaces between them.
func Hash(hosts []string) string {
	hashes := make([]string, len(hosts))
	for i, host := range hosts {
		hashes[i] = fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(host)))
	}
	return strings.Join(hashes, " ")
}

// name is the word that confirms a move to the place.
func (p Place) name() string {
	if first, _, _ := strings.Cut(p.Hosts, " "); first != "" {
		return first
	}
	return p.Kind
}

// String describes the place to people.
func (p Place) String() string {
	switch {
	case p.Kind == "":
		return "a broker of a Go program"
	case p.Kind == Handler:
		return "an application's handler"
	case p.Hosts == "":
		return p.Kind
	case p.Space != "" && p.Space != usualSpaces[p.Kind]:
		return p.Kind + " at " + p.name() + "/" + p.Space
	}
	return p.Kind + " at " + p.name()
}

// binds reports whether an outbox remembers the place. A terminal or a file is where one starts.
func (p Place) binds() bool { return p.Kind != "stdout" && p.Kind != "file" }

func (p Place) onLoopback() bool {
	return p.Hosts != "" && !slices.ContainsFunc(strings.Fields(p.Hosts), func(host string) bool { return !strings.HasPrefix(host, loopback+":") })
}

// is reports whether p stands in for a recorded place. Any broker may be the one of a Go program. Only a
// terminal, a file or a handler in place of such an undescribed broker needs a confirmation.
func (p Place) is(recorded Place) bool {
	if recorded.Kind == "" {
		return p.binds() && p.Kind != Handler
	}
	return p == recorded || p.isLike(recorded) && Share(p.Hosts, recorded.Hosts)
}

// isLike reports whether p differs from a recorded place at most in its hosts.
func (p Place) isLike(recorded Place) bool {
	return p.Kind == recorded.Kind && (p.Space == recorded.Space || recorded.Space == "")
}

// mayBe is like is, and gives p the benefit of what it does not say.
func (p Place) mayBe(recorded Place) bool {
	return p.is(recorded) || p.Kind == "" || p.Kind == recorded.Kind && p.Hosts == ""
}
