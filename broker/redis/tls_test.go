package redis_test

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// TestCluster_TLSRedirectToAnIPAddress: a node that a redirect names by its IP
// address may present a certificate for a host name of the URL. The certificate is
// verified all the same.
func TestCluster_TLSRedirectToAnIPAddress(t *testing.T) {
	t.Parallel()
	nodes := testenv.StartRedisTLSCluster(t)
	trusted := redis.TLS{CAFile: nodes[0].CAFile()}
	byName := strings.Replace(nodes[0].URL(), "127.0.0.1", "localhost", 1)
	events := manyStreams(30)

	b := newBroker(t, redis.Config{URL: byName, TLS: trusted})
	for i, err := range b.Publish(t.Context(), events) {
		if err != nil {
			t.Fatalf("%s: %v", events[i].Destination, err)
		}
	}
	for _, node := range nodes {
		if node.Do(t, "DBSIZE") == int64(0) {
			t.Errorf("node %s got no stream", node.Addr())
		}
	}
	if _, err := b.Check(t.Context()); err != nil {
		t.Errorf("check: %v", err)
	}

	// The URL has no name for which the certificate is valid.
	err := publishOne(t, newBroker(t, redis.Config{URL: nodes[0].URL(), TLS: trusted}), events[0])
	if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "host name") {
		t.Errorf("URL with an IP address: %v (hint %q), want unavailable with a hint", err, relay.HintOf(err))
	}

	// A node with the right name and a certificate of another authority gets no event.
	stranger := testenv.StartRedis(t, testenv.RedisConfig{TLS: true})
	nodes[1].Do(t, "CONFIG", "SET", "tls-key-file", strings.Replace(stranger.CAFile(), "ca.pem", "server-key.pem", 1),
		"tls-cert-file", strings.Replace(stranger.CAFile(), "ca.pem", "server.pem", 1))
	if n := failures(newBroker(t, redis.Config{URL: byName, TLS: trusted}).Publish(t.Context(), events)); n == 0 || n == len(events) {
		t.Errorf("%d of %d events failed, want those of one node", n, len(events))
	}
}
