package redis

import (
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"

	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/relay"
)

// router knows where streams are written. Without a cluster that is one server,
// its home. In a cluster the home is any node, and the owners of slots are
// learned from redirects.
type router struct {
	mu     sync.Mutex
	master string
	slots  map[uint16]string // nil until a redirect shows a cluster
	nodes  map[string]bool   // every node that a redirect has named
}

// redirect is a cluster's answer that another node has the stream. The command
// was not executed.
type redirect struct {
	addr   string
	asking bool // for this one command: the slot is moving
	hops   int
}

func (redirect) Error() string { return "redirected" }

// maxHops bounds how often one event is sent on within a call: nodes that have
// not agreed yet may point at each other.
const maxHops = 5

// redirect notes where an event is sent on to. An error is the event's outcome.
func (b *Broker) redirect(c *call, i int32, to redirect) error {
	to.hops = c.sentOn[i].hops + 1
	if to.hops > maxHops {
		err := fmt.Errorf("publish to redis, topic %q: redirected %d times", c.events[i].Topic, maxHops)
		return relay.Unavailable(relay.Hint(err, "the cluster's nodes do not agree on who has the stream: see CLUSTER SLOTS on each"))
	}
	b.router.learn(c.events[i].Destination, to)
	if c.sentOn == nil {
		c.sentOn = make(map[int32]redirect)
	}
	c.sentOn[i] = to
	return nil
}

func (r *router) learn(stream string, to redirect) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.slots == nil {
		r.slots, r.nodes = make(map[uint16]string), make(map[string]bool)
	}
	r.nodes[to.addr] = true
	if !to.asking {
		r.slots[slot(stream)] = to.addr
	}
}

func (r *router) clustered() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.slots != nil
}

func (r *router) home() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.master
}

func (r *router) settle(addr string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.master = addr
}

// owner is the node of a cluster that a stream is written to, "" where that is
// not known.
func (r *router) owner(stream string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.slots[slot(stream)]
}

// lost forgets a server: whoever took its place is asked for.
func (r *router) lost(addr string) {
	failover.Leave(addr)
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.slots, func(_ uint16, owner string) bool { return owner == addr })
	if r.master == addr {
		r.master = ""
	}
}

// candidates adds the nodes that redirects have named to hosts.
func (r *router) candidates(hosts []string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Clone(hosts)
	for _, node := range slices.Sorted(maps.Keys(r.nodes)) {
		if !slices.Contains(all, node) {
			all = append(all, node)
		}
	}
	return all
}

// sibling completes the address of a redirect: a node that does not know its own
// name leaves the host out.
func (l *link) sibling(addr string) string {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host != "" && host != "?" {
		return addr
	}
	own, _, _ := net.SplitHostPort(l.addr)
	return net.JoinHostPort(own, port)
}

// slot is the hash slot of a key in a cluster: CRC-16 (XMODEM) of the key, or of
// the text in its first braces, modulo 16,384.
func slot(key string) uint16 {
	if _, after, ok := strings.Cut(key, "{"); ok {
		if tag, _, ok := strings.Cut(after, "}"); ok && tag != "" {
			key = tag
		}
	}
	var crc uint16
	for i := range len(key) {
		crc ^= uint16(key[i]) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
	}
	return crc % 16384
}
