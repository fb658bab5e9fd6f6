package redis_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

func payloadsOf(t *testing.T, server *testenv.RedisServer) (all []string) {
	for _, m := range read(t, server.Client(t), "orders") {
		all = append(all, string(m.Payload))
	}
	return all
}

func TestAudit(t *testing.T) {
	t.Parallel()
	adaptertest.Forgets(t, func(t *testing.T) adaptertest.Forgetful {
		server := testenv.StartRedis(t, testenv.RedisConfig{})
		proxy := testenv.Proxy(t, server.Addr())
		return adaptertest.Forgetful{
			Proxy:      proxy,
			OpenBehind: func() relay.Broker { return newBroker(t, redis.Config{URL: proxy.URL(t, server.URL())}) },
			Batched: func() bool {
				return strings.Contains(fmt.Sprint(server.Do(t, "INFO", "commandstats")), "cmdstat_eval:")
			},
			Open:       func() relay.Broker { return newBroker(t, redis.Config{URL: server.URL()}) },
			Elsewhere:  func() relay.Broker { return newBroker(t, redis.Config{URL: server.URL() + "/2"}) },
			Payloads:   func() []string { return payloadsOf(t, server) },
			Save:       func() { server.Do(t, "SAVE") },
			Crash:      func() { server.Kill(); server.Start() },
			Purge:      func() { server.Do(t, "XTRIM", "orders", "MAXLEN", 0) },
			Delete:     func() { server.Do(t, "DEL", "orders") },
			AddForeign: func(payload string) { server.Do(t, "XADD", "orders", "*", "data", payload) },
		}
	})
}

// writeNumbered writes the events "KEY N" with the numbers from one up to another, over ten keys.
func writeNumbered(db *memory.Store, from, to int) {
	for n := from; n < to; n++ {
		key := fmt.Sprint("k", n%10)
		db.Insert(storeapi.Row{Key: storeapi.Key{Topic: "orders", Key: key}, Payload: fmt.Append(nil, key, " ", n)})
	}
}

// awaitNumbered waits for n such events, and checks the order in which each key's first arrived.
func awaitNumbered(t *testing.T, server *testenv.RedisServer, n int) {
	t.Helper()
	var got []string
	adaptertest.WaitFor(t, "all events", func() bool {
		got = adaptertest.FirstArrivals(payloadsOf(t, server))
		return len(got) == n
	})
	last := map[string]int{}
	for _, payload := range got {
		var key string
		var number int
		if _, err := fmt.Sscan(payload, &key, &number); err != nil || number < last[key] {
			t.Fatalf("%q has arrived after number %d", payload, last[key])
		}
		last[key] = number
	}
}

func TestAudit_APromotedReplicaGetsWhatItLacks(t *testing.T) {
	t.Parallel()
	master, db := testenv.StartRedis(t, testenv.RedisConfig{AppendOnly: true}), memory.New(memory.Config{})
	replica, address := master.Replica(t), testenv.Proxy(t, master.Addr())
	adaptertest.RunRelay(t, db, newBroker(t, redis.Config{URL: address.URL(t, master.URL())}), relay.Config{Routes: []relay.Route{{}}})
	writeNumbered(db, 0, 30)
	awaitNumbered(t, replica, 30)
	replica.Promote(t)
	writeNumbered(db, 30, 60)
	awaitNumbered(t, master, 60)
	replica.Do(t, "XADD", "orders", "*", "data", "other 0")
	address.Redirect(replica.Addr())
	master.Kill()
	address.Cut()
	writeNumbered(db, 60, 90)
	awaitNumbered(t, replica, 91)
}

func TestAudit_ThreeRelaysOutliveFiveCrashes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	server, db := testenv.StartRedis(t, testenv.RedisConfig{}), memory.New(memory.Config{})
	for range 3 {
		adaptertest.RunRelay(t, db, newBroker(t, redis.Config{URL: server.URL()}), relay.Config{Routes: []relay.Route{{}}})
	}
	const perSecond, perWrite, perCrash = 200, 10, 600
	written := 0
	for range time.Tick(time.Second * perWrite / perSecond) {
		writeNumbered(db, written, written+perWrite)
		if written += perWrite; written == 6*perCrash {
			break
		}
		if written%perCrash == 0 {
			server.Kill()
			server.Start()
		}
	}
	awaitNumbered(t, server, written)
	t.Logf("%d entries for %d events", len(payloadsOf(t, server)), written)
}
