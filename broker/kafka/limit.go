package kafka

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
)

// A server closes the connection at a request above its limit, without an answer. That
// would look like an outage and repeat for ever, so events share a request only up to the
// limit that the servers are believed to have. A larger event is sent alone, because the belief
// may be wrong: a dedicated cluster of Event Hubs takes 20 MiB under the usual host names.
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

// requestLimit returns the limit to assume until a server closes a connection.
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
	return errclass.TooLarge(relay.Permanent(relay.Hint(fmt.Errorf("publish to kafka, topic %q: the event needs a request of %d bytes, and the limit is %d", topic, size, limit),
		"make the event smaller, or raise the servers' "+limitSetting+" and the option max_request_bytes")))
}

const limitSetting = "socket.request.max.bytes"

// suspectSize follows a request whose connection was lost. If its size may be the cause, later
// requests get smaller, and an event that is too large by itself fails. The batches are not
// split, because the leader may have stored them under their sequence numbers.
//
// That event fails permanently if the server tells its limit. Otherwise the failure is ambiguous: the
// relay assumes an outage until the success of other events shows that this one is at fault.
func (c *call) suspectSize(ctx context.Context, sent []*part, size int) {
	if size <= minLimit {
		return
	}
	told, up := c.askLimit(ctx, sent[0].leader)
	if !up || size <= cmp.Or(told, c.b.cfg.MaxRequestBytes) {
		return
	}
	// A server that hides its limit probably takes the 1 MB that other clients send by default.
	limit := cmp.Or(told, eventHubsLimit)
	if size > limit {
		c.b.foundLimit.Store(int64(limit))
	}
	for _, p := range sent {
		p.moved = relay.Hint(p.moved, fmt.Sprintf("if this repeats, a request of %d bytes may be too large: set max_request_bytes to the server's limit", size))
	}
	p := sent[0]
	if size <= limit || len(sent) > 1 || len(p.batch.events) > 1 {
		return
	}
	p.batch.fault = relay.Ambiguous(p.moved)
	if told > 0 {
		p.batch.fault = oversized(p.name, size, told)
	}
}

// askLimit returns a node's request limit, or 0 if it is hidden, and whether the node answers.
func (c *call) askLimit(ctx context.Context, node int32) (limit int, up bool) {
	ctx, cancel := context.WithTimeout(ctx, c.b.cfg.ConnectTimeout)
	defer cancel()
	server, name := c.client.Broker(int(node)), strconv.Itoa(int(node))
	ping := kmsg.NewPtrMetadataRequest() // not every server knows DescribeConfigs
	ping.Topics = []kmsg.MetadataRequestTopic{}
	if _, err := ping.RequestWith(ctx, server); err != nil {
		return 0, false
	}
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: name, ConfigNames: []string{limitSetting}}}
	settings, _ := settingsOf(ctx, server, req)
	limit, _ = strconv.Atoi(settings[name][limitSetting])
	return limit, true
}
