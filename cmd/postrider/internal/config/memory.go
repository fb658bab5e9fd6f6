package config

import (
	"slices"
	"strings"
)

// connectionsMemory is room for the TLS connections and the goroutines of requests to many hosts.
// Without it, hosts that hang keep the garbage collector busy, which delays the other hosts' events.
const connectionsMemory = 32 << 20

// MemoryLimit returns the soft memory limit of a relay's process, in bytes.
func (c *Config) MemoryLimit() int64 {
	limit := int64(c.Relay.Memory) * 3 / 2
	for _, d := range c.Databases {
		limit += max(16<<20, 4*int64(d.Batch)<<10) // four batches of rows, a KiB each beside its payload
	}
	if slices.ContainsFunc(c.Targets(), c.eventsChooseURLs) {
		limit += connectionsMemory
	}
	return limit
}

func (c *Config) eventsChooseURLs(t Target) bool {
	isItsWebhook := func(b Broker) bool {
		return b.Name == t.Broker && slices.Contains([]string{"http", "https"}, b.scheme())
	}
	return strings.Contains(t.Destination, "{") && t.Destination != "{topic}" && slices.ContainsFunc(c.Brokers, isItsWebhook)
}
