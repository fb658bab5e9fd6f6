//go:build unix

package testenv

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// Replica starts a replica of the server, private to the test, and returns when
// it has a copy of the data and follows.
func (r *RedisServer) Replica(t testing.TB) *RedisServer {
	t.Helper()
	host, port, _ := net.SplitHostPort(r.addr)
	cfg := r.cfg
	cfg.ca = r.ca
	cfg.Extra += fmt.Sprintf("\nreplicaof %s %s", host, port)
	if cfg.Password != "" {
		cfg.Extra += "\nmasterauth " + cfg.Password
	}
	if cfg.User != "" {
		cfg.Extra += "\nmasteruser " + cfg.User
	}
	replica := StartRedis(t, cfg)
	replica.await(t, "a connected replica", "INFO replication", "master_link_status:up")
	return replica
}

// Promote makes a replica a master of its own. What the old master had not
// copied by then is lost.
func (r *RedisServer) Promote(t testing.TB) {
	t.Helper()
	r.Do(t, "REPLICAOF", "NO", "ONE")
}

// SentinelMaster is the name by which sentinels of tests know their master.
const SentinelMaster = "test-master"

// Sentinel starts a sentinel for the server, private to the test, and returns
// when it knows the server's replicas. It fails over when told to, by
// Failover: on a loaded machine every server looks dead for a while.
func (r *RedisServer) Sentinel(t testing.TB) *RedisServer {
	t.Helper()
	return r.SentinelVia(t, r.addr)
}

// SentinelVia is Sentinel for a server behind a proxy: the sentinel monitors addr and
// names it to clients.
func (r *RedisServer) SentinelVia(t testing.TB, addr string) *RedisServer {
	t.Helper()
	s, err := newRedis(RedisConfig{})
	if err != nil {
		t.Fatalf("sentinel: %v", err)
	}
	host, port, _ := net.SplitHostPort(addr)
	_, own, _ := net.SplitHostPort(s.addr)
	file := filepath.Join(s.proc.dir, "redis.conf")
	err = writeFile(file, fmt.Sprintf(`bind 127.0.0.1
port %[1]s
sentinel monitor %[2]s %[3]s %[4]s 1
sentinel down-after-milliseconds %[2]s 3600000
`, own, SentinelMaster, host, port), 0o600)
	if err != nil {
		t.Fatalf("sentinel: %v", err)
	}
	s.proc.args = append(s.proc.args, "--sentinel")
	s.name, s.quit = "Redis Sentinel", syscall.SIGTERM
	s.adopt(t, nil)
	s.Start()
	_, replicas, _ := strings.Cut(fmt.Sprint(r.Do(t, "INFO", "replication")), "connected_slaves:")
	replicas, _, _ = strings.Cut(replicas, "\r\n")
	s.await(t, "all replicas", "INFO sentinel", "status=ok,address="+addr+",slaves="+replicas)
	return s
}

// Failover makes a sentinel promote the only replica, and returns when it names
// that as the master. What was the master learns of it some seconds later.
func (r *RedisServer) Failover(t testing.TB, to *RedisServer) {
	t.Helper()
	r.BeginFailover(t)
	r.await(t, "new master", "INFO sentinel", "status=ok,address="+to.addr)
}

// BeginFailover makes a sentinel start a planned failover and returns at once.
func (r *RedisServer) BeginFailover(t testing.TB) {
	t.Helper()
	for deadline := time.Now().Add(2 * grace); ; time.Sleep(20 * time.Millisecond) {
		_, err := r.do("SENTINEL", "FAILOVER", SentinelMaster)
		if err == nil {
			return
		}
		if time.Now().After(deadline) { // it waits for fresh news of the replica
			t.Fatalf("failover: %v", err)
		}
	}
}

// StartRedisCluster starts a cluster of three masters without replicas for this
// test and returns when all of them agree that it is complete.
func StartRedisCluster(t testing.TB) []*RedisServer {
	t.Helper()
	return startRedisCluster(t, RedisConfig{})
}

// StartRedisTLSCluster is StartRedisCluster with TLS, set up like a hosted cluster:
// the nodes name each other by IP address, and their shared certificate is valid only
// for a host name, localhost.
func StartRedisTLSCluster(t testing.TB) []*RedisServer {
	t.Helper()
	dir, err := newDir("redis-ca")
	if err != nil {
		t.Fatalf("certificates: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	ca, err := newAuthority(dir)
	if err == nil {
		err = ca.issue(4, "server", nil)
	}
	if err != nil {
		t.Fatalf("certificates: %v", err)
	}
	return startRedisCluster(t, RedisConfig{TLS: true, ca: ca, Extra: "tls-cluster yes\n"})
}

func startRedisCluster(t testing.TB, base RedisConfig) []*RedisServer {
	t.Helper()
	var nodes []*RedisServer
	for range 3 {
		bus, err := freePort() // by default the port plus 10,000, which may be taken
		if err != nil {
			t.Fatal(err)
		}
		cfg := base
		cfg.AppendOnly = true
		cfg.Extra += fmt.Sprintf("cluster-enabled yes\ncluster-port %d\ncluster-node-timeout 60000", bus)
		nodes = append(nodes, StartRedis(t, cfg))
		host, port, _ := net.SplitHostPort(nodes[0].addr)
		if len(nodes) > 1 {
			nodes[len(nodes)-1].Do(t, "CLUSTER", "MEET", host, port, busPort(nodes[0]))
		}
	}
	const slots = 16384
	for i, n := range nodes {
		n.Do(t, "CLUSTER", "ADDSLOTSRANGE", slots*i/len(nodes), slots*(i+1)/len(nodes)-1)
	}
	for _, n := range nodes {
		n.await(t, "a complete cluster", "CLUSTER INFO", "cluster_state:ok", "cluster_known_nodes:3", "cluster_slots_ok:16384")
	}
	return nodes
}

func busPort(r *RedisServer) string {
	_, after, _ := strings.Cut(r.cfg.Extra, "cluster-port ")
	port, _, _ := strings.Cut(after, "\n")
	return port
}

// await waits until the answer to a command holds every text.
func (r *RedisServer) await(t testing.TB, what, command string, texts ...string) {
	t.Helper()
	var args []any
	for word := range strings.FieldsSeq(command) {
		args = append(args, word)
	}
	answer := ""
	for deadline := time.Now().Add(2 * grace); time.Now().Before(deadline); time.Sleep(20 * time.Millisecond) {
		answer = fmt.Sprint(r.Do(t, args...))
		missing := false
		for _, text := range texts {
			missing = missing || !strings.Contains(answer, text)
		}
		if !missing {
			return
		}
	}
	t.Fatalf("%s has no %s:\n%s", r.name, what, answer)
}
