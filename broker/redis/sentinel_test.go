package redis_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

// viaSentinels is the configuration of a broker that asks these sentinels.
func viaSentinels(addrs ...string) redis.Config {
	return redis.Config{URL: "redis://" + strings.Join(addrs, ","), SentinelMaster: testenv.SentinelMaster}
}

// names reports whether a sentinel gives clients this server as the master.
func names(t *testing.T, sentinel, server *testenv.RedisServer) bool {
	t.Helper()
	addr := sentinel.Do(t, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", testenv.SentinelMaster).([]any)
	return net.JoinHostPort(addr[0].(string), addr[1].(string)) == server.Addr()
}

func mustPublish(t *testing.T, b relay.Broker, id string) {
	t.Helper()
	if err := publishOne(t, b, event(id, "s", nil)); err != nil {
		t.Fatalf("event %s: %v", id, err)
	}
}

func ids(t *testing.T, server *testenv.RedisServer) (ids []string) {
	t.Helper()
	for _, r := range read(t, server.Client(t), "s") {
		ids = append(ids, r.ID)
	}
	return ids
}

// TestSentinel_PlannedFailoverUnderLoad: the old master accepts writes for seconds
// after a planned failover. No event counts as delivered because of such a write,
// even without wait_replicas. The sentinel that leads the failover is the last one
// in the URL.
func TestSentinel_PlannedFailoverUnderLoad(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	replica := master.Replica(t)
	other, leader := master.Sentinel(t), master.Sentinel(t)
	db, _ := relaying(t, viaSentinels(other.Addr(), leader.Addr()))
	insert(db, 0, 10)
	delivered(t, db, 10)
	adaptertest.WaitFor(t, "replicated events", func() bool { return replica.Do(t, "XLEN", "orders") == int64(10) })

	leader.BeginFailover(t)
	n := 10
	adaptertest.WaitFor(t, "new master", func() bool {
		done := names(t, leader, replica)
		insert(db, n, 5)
		n += 5
		return done
	})
	delivered(t, db, n)
	checkStream(t, replica.Client(t), db)
}

// TestSentinel_WaitsForThePromotion: between the start of a failover and the
// promotion nothing is accepted, and retries add no entries to the old master.
func TestSentinel_WaitsForThePromotion(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	replica := master.Replica(t)
	other, leader := master.Sentinel(t), master.Sentinel(t)
	b := newBroker(t, viaSentinels(other.Addr(), leader.Addr()))
	mustPublish(t, b, "before")

	// The replica answers the sentinel but refuses the promotion.
	replica.Do(t, "ACL", "SETUSER", "default", "-slaveof", "-replicaof")
	leader.BeginFailover(t)
	for range 5 {
		if err := publishOne(t, b, event("during", "s", nil)); !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "failover") {
			t.Fatalf("during the failover: %v, want unavailable because of the failover", err)
		}
	}
	if got := ids(t, master); len(got) > 2 {
		t.Errorf("the old master holds %v, want at most one entry of the refused event", got)
	}

	replica.Do(t, "ACL", "SETUSER", "default", "+@all")
	replica.Promote(t)
	adaptertest.WaitFor(t, "accepted event", func() bool { return publishOne(t, b, event("after", "s", nil)) == nil })
	if got := ids(t, replica); !slices.Contains(got, "after") {
		t.Errorf("the new master holds %v, without the accepted event", got)
	}
}

// TestSentinel_NewestConfigurationWins: a sentinel that missed a failover still
// names the old master. Its place in the URL does not matter.
func TestSentinel_NewestConfigurationWins(t *testing.T) {
	t.Parallel()
	old := testenv.StartRedis(t, testenv.RedisConfig{})
	stale := old.Sentinel(t)
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	promoted := master.Replica(t)
	current := master.Sentinel(t)
	current.Failover(t, promoted)
	mustPublish(t, newBroker(t, viaSentinels(stale.Addr(), current.Addr())), "1")
	mustPublish(t, newBroker(t, viaSentinels(current.Addr(), stale.Addr())), "2")
	if got := ids(t, promoted); fmt.Sprint(got) != "[1 2]" {
		t.Errorf("the current master holds %v, want both events", got)
	}
}

// TestSentinel_Outage: one sentinel is enough. Without any, the relay cannot tell
// whether its server is still the master, so it waits.
func TestSentinel_Outage(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	first, second := master.Sentinel(t), master.Sentinel(t)
	b := newBroker(t, viaSentinels(first.Addr(), second.Addr()))
	mustPublish(t, b, "two sentinels")
	first.Kill()
	mustPublish(t, b, "one sentinel")
	second.Kill()
	if err := publishOne(t, b, event("no sentinel", "s", nil)); !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "sentinel") || relay.HintOf(err) == "" {
		t.Errorf("no sentinel: %v (hint %q), want unavailable with a hint", err, relay.HintOf(err))
	}
	first.Start()
	adaptertest.WaitFor(t, "accepted event", func() bool { return publishOne(t, b, event("again", "s", nil)) == nil })
}

// TestSentinel_ReusesItsConnection: neither a working sentinel nor a failing one
// gets a connection for each call.
func TestSentinel_ReusesItsConnection(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	sentinel := master.Sentinel(t)
	failing := testenv.StartRedis(t, testenv.RedisConfig{}) // not a sentinel
	b := newBroker(t, viaSentinels(failing.Addr(), sentinel.Addr()))
	before, beforeFailing, start := connections(t, sentinel), connections(t, failing), time.Now()
	for i := range 200 {
		mustPublish(t, b, fmt.Sprint(i))
	}
	if n := connections(t, sentinel) - before - 1; n != 1 {
		t.Errorf("%d connections to the sentinel, want 1", n)
	}
	if n, most := connections(t, failing)-beforeFailing-1, 1+int(time.Since(start).Seconds()); n > most {
		t.Errorf("%d connections to the failing host, want at most one a second (%d)", n, most)
	}
}

// TestSentinel_UserWhoMayOnlyAskForTheAddress: such a user can publish and follows
// a failover, and Check names the missing permission.
func TestSentinel_UserWhoMayOnlyAskForTheAddress(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{})
	replica := master.Replica(t)
	sentinel := master.Sentinel(t)
	sentinel.Do(t, "ACL", "SETUSER", "relay", "on", ">"+secret, "+sentinel|get-master-addr-by-name")
	cfg := viaSentinels(sentinel.Addr())
	cfg.SentinelUser, cfg.SentinelPasswordFile = "relay", adaptertest.TempFile(t, secret)
	const missing = "refuses SENTINEL MASTER"
	if got := findings(t, cfg, "in memory only", "before its replicas", missing); !slices.Contains(got, missing) {
		t.Errorf("found %q, want the missing permission", got)
	}
	b := newBroker(t, cfg)
	mustPublish(t, b, "before")
	sentinel.Failover(t, replica)
	adaptertest.WaitFor(t, "accepted event", func() bool { return publishOne(t, b, event("after", "s", nil)) == nil })
	if got := ids(t, replica); !slices.Contains(got, "after") {
		t.Errorf("the new master holds %v, without the accepted event", got)
	}
}

// TestCheck_Sentinels: Check names sentinels that the relay cannot ask.
func TestCheck_Sentinels(t *testing.T) {
	t.Parallel()
	master := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true, Extra: "appendfsync always"})
	first, second := master.Sentinel(t), master.Sentinel(t)
	adaptertest.WaitFor(t, "second sentinel", func() bool { return strings.Contains(first.Do(t, "INFO", "sentinel").(string), "sentinels=2") })
	dead := testenv.UnusedAddr(t)
	known := []string{"names 1 of 2 sentinels", dead + " does not answer"}
	for _, c := range []struct{ hosts, want []string }{
		{[]string{first.Addr(), second.Addr()}, nil},
		{[]string{first.Addr()}, known[:1]},
		{[]string{first.Addr(), second.Addr(), dead}, known[1:]},
	} {
		if got := findings(t, viaSentinels(c.hosts...), known...); !slices.Equal(got, c.want) {
			t.Errorf("%v: found %q, want %q", c.hosts, got, c.want)
		}
	}
}
