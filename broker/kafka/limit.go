package kafka

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/postrider/postrider/relay"
)

// A server closes the connection at a request above its limit, without an answer. That
// would look like an outage and repeat for ever, so no such request is sent.
const (
	kafkaLimit     = 100 << 20 // the default of socket.request.max.bytes
	eventHubsLimit = 1_046_528
	// minLimit leaves room for the requests that carry no events.
	minLimit = 1 << 10
	// fullRequest is the size above which a request gets no further batch.
	fullRequest = 32 << 20
)

// eventHubsDomains are those of Event Hubs namespaces in each of Azure's clouds.
var eventHubsDomains = []string{".servicebus.windows.net", ".servicebus.usgovcloudapi.net", ".servicebus.chinacloudapi.cn"}

// requestLimit returns the size of the largest request that the servers accept.
func (c *Config) requestLimit(servers []string) int {
	switch {
	case c.MaxRequestBytes > 0:
		return c.MaxRequestBytes
	case slices.ContainsFunc(servers, isEventHubs):
		return eventHubsLimit
	}
	return kafkaLimit
}

func isEventHubs(server string) bool {
	host, _, _ := net.SplitHostPort(server) // parseURL gives each server a port
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	return slices.ContainsFunc(eventHubsDomains, func(domain string) bool { return strings.HasSuffix(host, domain) })
}

// requestOverhead is an upper bound, for all protocol versions, of a produce request
// without batches.
func (c *call) requestOverhead() int { return 32 + len(c.b.cfg.Name) }

// overhead is an upper bound of what a request needs for the part, besides its batch.
func (p *part) overhead() int { return 24 + len(p.topic) }

func oversized(topic string, size, limit int) error {
	return relay.Permanent(relay.Hint(fmt.Errorf("publish to kafka, topic %q: the event needs a request of %d bytes, and the limit is %d", topic, size, limit),
		"make the event smaller, or raise max_request_bytes if the servers accept larger requests"))
}
