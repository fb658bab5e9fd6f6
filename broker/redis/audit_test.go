package redis_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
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

// failoverProxy keeps its clients' connections, and changes to the second server at the first request
// that contains a word.
func failoverProxy(t *testing.T, first, second, word string) (url string) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	testutil.Must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	var failedOver atomic.Bool
	serve := func(client net.Conn) {
		servers := map[bool]net.Conn{}
		for after, addr := range map[bool]string{false: first, true: second} {
			server, err := net.Dial("tcp", addr)
			if err != nil {
				return
			}
			defer server.Close()
			go func() { _, _ = io.Copy(client, server) }()
			servers[after] = server
		}
		request := make([]byte, 64<<10)
		for n, err := client.Read(request); err == nil; n, err = client.Read(request) {
			if bytes.Contains(request[:n], []byte(word)) {
				failedOver.Store(true)
			}
			_, _ = servers[failedOver.Load()].Write(request[:n])
		}
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			go serve(client)
		}
	}()
	return "redis://" + listener.Addr().String()
}

// Otherwise the relay would take the entry for deleted, and not send it again.
func TestAudit_AFailoverDuringItChangesTheEpoch(t *testing.T) {
	t.Parallel()
	first, second := testenv.StartRedis(t, testenv.RedisConfig{}), testenv.StartRedis(t, testenv.RedisConfig{})
	b := newBroker(t, redis.Config{URL: failoverProxy(t, first.Addr(), second.Addr(), "XINFO")})
	receipts := []brokerapi.Receipt{{Server: b.ServerID(t.Context()), Entry: "1-0 orders"}}
	before := b.Epoch()

	if b.Audit(t.Context(), receipts); b.Epoch() == before {
		t.Error("the epoch is the same")
	}
	if v := b.Audit(t.Context(), receipts)[0]; v.Fate != brokerapi.Forgotten {
		t.Errorf("the next audit says %+v, want that the entry is forgotten", v)
	}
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
