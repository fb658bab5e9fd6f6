package pubsub_test

import (
	"os"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestBroker(t *testing.T) {
	brokertest.Run(t, brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			f := newFake(t, "orders")
			return f.target(t, f.Addr)
		},
		// The fake forgets everything when it ends, so it is never restarted.
		Faulty: func(t testing.TB) *brokertest.Faulty {
			f := newFake(t, "orders")
			proxy := testenv.Proxy(t, f.Addr)
			return adaptertest.Behind(proxy, f.target(t, proxy.Addr()), nil)
		},
		Dropping: func(t testing.TB, accept bool) (*brokertest.Target, func()) {
			f := newFake(t)
			f.createBare(t, "orders")
			b := adaptertest.Open(t, pubsub.New, pubsub.Config{URL: "pubsub://shop", Emulator: f.Addr, ConnectTimeout: time.Minute, AcceptDrops: accept})
			return &brokertest.Target{Broker: b, Destination: "orders", Read: f.read}, func() { f.subscribe(t, "orders") }
		},
		Unreachable: func(t testing.TB) relay.Broker { return newBroker(t, testenv.UnusedAddr(t)) },
		Light:       true, // all of it goes through a window of 64 KiB
		Caps:        brokertest.Caps{Ordered: true, Headers: true, Batched: true, MaxBytes: 10_000_000},
	})
}
