//go:build unix

package testenv

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

// NATSCluster is a JetStream cluster of three servers. The servers do not tell clients
// about each other, so a client behind a [Proxy] cannot get past it.
type NATSCluster struct {
	// Nodes are the servers. A node that was killed can start again only while
	// another node runs.
	Nodes []*NATSServer
}

// StartNATSCluster starts a cluster for this test alone and returns when it can place
// a stream with three replicas.
func StartNATSCluster(t testing.TB) *NATSCluster {
	t.Helper()
	natsServers.need(t)
	ports, err := freePorts(3)
	if err != nil {
		t.Fatalf("NATS cluster: %v", err)
	}
	var routes []string
	for _, port := range ports {
		routes = append(routes, fmt.Sprintf("%q", "nats://"+loopback(port)))
	}
	c := &NATSCluster{}
	for i, port := range ports {
		name := fmt.Sprint("node-", i)
		n, err := newNATS(NATSConfig{Extra: fmt.Sprintf(
			"server_name: %q\ncluster { name: test, listen: %q, routes: [%s], no_advertise: true }",
			name, loopback(port), strings.Join(routes, ", "))})
		if err != nil {
			t.Fatalf("NATS cluster: %v", err)
		}
		n.name = name
		n.adopt(t, nil)
		// No node is healthy before a majority runs, so all start before the first wait.
		n.check("start", n.proc.start())
		c.Nodes = append(c.Nodes, n)
	}
	for _, n := range c.Nodes {
		n.check("start", n.proc.await(n.ready))
	}
	c.await(t, "a JetStream leader that knows all nodes", func(r jetStreamReport) bool { return r.Meta.complete() })
	return c
}

// URL names all nodes: nats://127.0.0.1:port,127.0.0.1:port,127.0.0.1:port.
func (c *NATSCluster) URL() string {
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.addr)
	}
	return "nats://" + strings.Join(addrs, ",")
}

// StreamLeader waits until a node leads the stream and returns that node.
func (c *NATSCluster) StreamLeader(t testing.TB, stream string) *NATSServer {
	t.Helper()
	return c.await(t, "a leader of stream "+stream, func(r jetStreamReport) bool {
		for _, account := range r.Accounts {
			for _, s := range account.Streams {
				if s.Name == stream && s.Cluster.Leader == r.node {
					return true
				}
			}
		}
		return false
	})
}

// await returns the first running node whose report satisfies a condition.
func (c *NATSCluster) await(t testing.TB, what string, is func(jetStreamReport) bool) *NATSServer {
	t.Helper()
	var last error
	for deadline := time.Now().Add(2 * grace); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		for _, n := range c.Nodes {
			if n.proc.pid == 0 {
				continue
			}
			r := jetStreamReport{node: n.name}
			page, err := httpGet(n.MonitorURL() + "/jsz?streams=true")
			if err == nil {
				err = json.Unmarshal(page, &r)
			}
			if err != nil {
				last = err
			} else if is(r) {
				return n
			}
		}
	}
	t.Fatalf("the NATS cluster lacks %s (last error: %v)", what, last)
	return nil
}

// jetStreamReport is the part of a node's monitoring page /jsz that names leaders.
type jetStreamReport struct {
	node     string
	Meta     raftGroup `json:"meta_cluster"`
	Accounts []struct {
		Streams []struct {
			Name    string    `json:"name"`
			Cluster raftGroup `json:"cluster"`
		} `json:"stream_detail"`
	} `json:"account_details"`
}

// raftGroup describes a Raft group. Only the group's leader lists the replicas.
type raftGroup struct {
	Leader   string `json:"leader"`
	Replicas []struct {
		Current bool `json:"current"`
		Offline bool `json:"offline"`
	} `json:"replicas"`
}

// complete reports whether both followers are online and up to date.
func (g raftGroup) complete() bool {
	for _, r := range g.Replicas {
		if !r.Current || r.Offline {
			return false
		}
	}
	return len(g.Replicas) == 2
}
