package redis_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// TestSentinel_Failover: the sentinels say where the master is, and after a
// failover where the new one is.
func TestSentinel_Failover(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	replica := master.Replica(t)
	sentinel := master.Sentinel(t)
	db, b := relaying(t, redis.Config{
		URL: "redis://" + testenv.UnusedAddr(t) + "," + sentinel.Addr(), SentinelMaster: testenv.SentinelMaster, WaitReplicas: 1,
	})
	insert(db, 0, 300)
	delivered(t, db, 300)
	// The old master takes events for some seconds more, and nobody confirms them.
	failed := b.failed.Load()
	sentinel.Failover(t, replica)
	insert(db, 300, 300)
	adaptertest.WaitFor(t, "failed call", func() bool { return b.failed.Load() > failed })
	replica.Replica(t)
	delivered(t, db, 600)
	checkStream(t, replica.Client(t), db)

	unknown := newBroker(t, redis.Config{URL: sentinel.URL(), SentinelMaster: "nobody"})
	if err := publishOne(t, unknown, event("e", "s", nil)); !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "sentinel_master") {
		t.Errorf("a master that the sentinel does not know: %v (hint %q)", err, relay.HintOf(err))
	}
}

// TestCluster: streams on all nodes are found from one, also while their slots
// move, and order is kept.
func TestCluster(t *testing.T) {
	t.Parallel()
	nodes := testenv.StartRedisCluster(t)
	b := newBroker(t, redis.Config{URL: nodes[0].URL()})
	const streams = 30
	publish := func(round int) {
		t.Helper()
		var events []relay.Event
		for seq := range 10 {
			for n := range streams {
				e := event(fmt.Sprintf("%d/%d", n, 10*round+seq), fmt.Sprint("stream-", n), nil)
				e.Key = fmt.Sprint(n)
				events = append(events, e)
			}
		}
		for i, err := range b.Publish(t.Context(), events) {
			if err != nil {
				t.Fatalf("event %s: %v", events[i].Identity, err)
			}
		}
	}
	publish(0)

	// One slot on its way from its node to another: its stream has gone, and only
	// who asks finds it there.
	const moving = "stream-0"
	slot := nodes[0].Do(t, "CLUSTER", "KEYSLOT", moving)
	from, to := owner(t, nodes, moving)
	fromID, toID := from.Do(t, "CLUSTER", "MYID"), to.Do(t, "CLUSTER", "MYID")
	to.Do(t, "CLUSTER", "SETSLOT", slot, "IMPORTING", fromID)
	from.Do(t, "CLUSTER", "SETSLOT", slot, "MIGRATING", toID)
	host, port, _ := strings.Cut(to.Addr(), ":")
	from.Do(t, "MIGRATE", host, port, moving, 0, 10000)
	publish(1)
	for _, n := range nodes {
		n.Do(t, "CLUSTER", "SETSLOT", slot, "NODE", toID)
	}
	publish(2)

	// A node that crashes takes its streams along until it is back.
	nodes[2].Kill()
	errs := b.Publish(t.Context(), manyStreams(streams))
	if n := failures(errs); n == 0 || n == streams {
		t.Errorf("%d of %d streams without a node", n, streams)
	}
	nodes[2].Start()
	adaptertest.WaitFor(t, "whole cluster", func() bool { return failures(b.Publish(t.Context(), manyStreams(streams))) == 0 })

	for n := range streams {
		name := fmt.Sprint("stream-", n)
		node, _ := owner(t, nodes, name)
		for i, r := range read(t, node.Client(t), name)[:30] {
			if want := fmt.Sprintf("%d/%d", n, i); r.ID != want {
				t.Fatalf("%s: entry %d is %s, want %s", name, i, r.ID, want)
			}
		}
	}
}

// owner is the node that has a stream, and one that has not.
func owner(t *testing.T, nodes []*testenv.RedisServer, stream string) (has, other *testenv.RedisServer) {
	t.Helper()
	for _, n := range nodes {
		if n.Client(t).XLen(t.Context(), stream).Err() == nil {
			has = n
		} else {
			other = n
		}
	}
	if has == nil {
		t.Fatalf("no node has %s", stream)
	}
	return has, other
}

func manyStreams(n int) (events []relay.Event) {
	for i := range n {
		events = append(events, event("later", fmt.Sprint("stream-", i), nil))
	}
	return events
}

func failures(errs []error) (n int) {
	for _, err := range errs {
		if err != nil {
			n++
		}
	}
	return n
}

func TestSeveralHosts_ANodeThatRefusesIsLeftWhateverItSays(t *testing.T) {
	t.Parallel()
	healthy := answering(t, func() string { return "+1-1" })
	b := newBroker(t, redis.Config{URL: "redis://" + refusing(t, "ERR something new") + "," + healthy})
	adaptertest.WaitFor(t, "the other node accepts", func() bool { return publishOne(t, b, event("e", "s", nil)) == nil })
}

func TestCluster_OutlivesTheOnlyNodeOfTheURL(t *testing.T) {
	t.Parallel()
	nodes := testenv.StartRedisCluster(t)
	master, _ := owner(t, nodes, "s") // so no redirect names another node
	seed := testenv.Proxy(t, master.Addr())
	cfg := redis.Config{URL: "redis://" + seed.Addr()}
	b := newBroker(t, cfg)
	testutil.Must(t, publishOne(t, b, event("before", "s", nil)))
	seed.Refuse()
	adaptertest.WaitFor(t, "a member accepts", func() bool { return publishOne(t, b, event("after", "s", nil)) == nil })
	client, err := cfg.Connect(t.Context(), "s")
	testutil.Must(t, err)
	testutil.Must(t, client.Close())
}
