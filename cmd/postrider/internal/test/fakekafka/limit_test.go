package fakekafka

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// strictListener closes a connection that announces a request above its limit, as Event Hubs
// does, and Kafka above socket.request.max.bytes.
type strictListener struct {
	net.Listener
	limit  int
	closed atomic.Int64
}

func (l *strictListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &strictConn{Conn: conn, listener: l}, err
}

type strictConn struct {
	net.Conn
	listener *strictListener
	unread   []byte // of the current request
}

func (c *strictConn) Read(p []byte) (int, error) {
	if len(c.unread) == 0 {
		var length [4]byte
		if _, err := io.ReadFull(c.Conn, length[:]); err != nil {
			return 0, err
		}
		size := len(length) + int(binary.BigEndian.Uint32(length[:]))
		if size > c.listener.limit {
			c.listener.closed.Add(1)
			return 0, errors.Join(io.EOF, c.Close())
		}
		c.unread = append(make([]byte, 0, size), length[:]...)[:size]
		if _, err := io.ReadFull(c.Conn, c.unread[len(length):]); err != nil {
			return 0, err
		}
	}
	n := copy(p, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

func strictServer(t *testing.T, limit int, partitions int32, topic string) (*kfake.Cluster, *strictListener) {
	t.Helper()
	listener := &strictListener{limit: limit}
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, topic),
		kfake.ListenFn(func(network, address string) (_ net.Listener, err error) {
			listener.Listener, err = net.Listen(network, address)
			return listener, err
		}))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	return cluster, listener
}

// strictCluster returns a broker that knows its server's request limit, and a function that
// counts the stored records. The test fails if the server has to close a connection.
func strictCluster(t *testing.T, limit int, partitions int32, topic string, change ...func(*kafka.Config)) (b *kafka.Broker, records func() int) {
	t.Helper()
	cluster, listener := strictServer(t, limit, partitions, topic)
	t.Cleanup(func() {
		if n := listener.closed.Load(); n > 0 {
			t.Errorf("%d requests above the limit", n)
		}
	})
	cfg := kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0], Name: strings.Repeat("n", 200), MaxRequestBytes: limit}
	for _, f := range change {
		f(&cfg)
	}
	b = newBroker(t, cfg)
	return b, func() (n int) {
		for partition := range partitions {
			n += int(cluster.PartitionInfo(topic, partition).HighWatermark)
		}
		return n
	}
}

func backlog(n, size int) []relay.Event {
	events := make([]relay.Event, n)
	for i := range events {
		events[i] = event(fmt.Sprint(i), fmt.Sprint("key-", i%100), "orders", make([]byte, size))
	}
	return events
}

func TestRequestLimit_BacklogIsSplit(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit, events, size int
		partitions          int32
	}{
		"the limit of Event Hubs":   {1_046_528, 400, 10_000, 8},
		"a limit below batch_bytes": {50_000, 100, 10_000, 1},
		"many small batches":        {2_000, 400, 1, 200},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, records := strictCluster(t, c.limit, c.partitions, "orders")
			events := backlog(c.events, c.size)
			for i, err := range b.Publish(t.Context(), events) {
				if err != nil {
					t.Fatalf("event %d: %v", i, err)
				}
			}
			if n := records(); n != len(events) {
				t.Errorf("%d records, want %d", n, len(events))
			}
		})
	}
}

func TestRequestLimit_OversizedEventFailsAlone(t *testing.T) {
	t.Parallel()
	b, records := strictCluster(t, 1_046_528, 1, "orders")
	largeHeader := event("large header", "b", "orders", nil)
	largeHeader.Headers["note"] = strings.Repeat("x", 1_100_000)
	errs := b.Publish(t.Context(), []relay.Event{
		event("before", "a", "orders", nil),
		event("large payload", "a", "orders", make([]byte, 1_100_000)),
		event("behind", "a", "orders", nil),
		largeHeader,
		event("other key", "c", "orders", nil),
	})
	if errs[0] != nil || !relay.IsPermanent(errs[1]) || !errors.Is(errs[2], relay.ErrHeld) || !relay.IsPermanent(errs[3]) || errs[4] != nil {
		t.Errorf("%v, want accepted, permanent, held, permanent, accepted", errs)
	}
	if hint := relay.HintOf(errs[1]); !strings.Contains(hint, "max_request_bytes") {
		t.Errorf("hint %q does not name the option", hint)
	}
	if n := records(); n != 2 {
		t.Errorf("%d records, want 2", n)
	}
}

func TestRequestLimit_CountsTheCompressedSize(t *testing.T) {
	t.Parallel()
	b, records := strictCluster(t, 20_000, 1, "orders", func(c *kafka.Config) { c.Compression = "gzip" })
	noise := make([]byte, 30_000)
	_, _ = rand.Read(noise) // it never fails
	errs := b.Publish(t.Context(), []relay.Event{
		event("zeros", "a", "orders", make([]byte, 100_000)), event("behind", "a", "orders", nil), event("noise", "b", "orders", noise),
	})
	if errs[0] != nil || errs[1] != nil || !relay.IsPermanent(errs[2]) || records() != 2 {
		t.Errorf("%v and %d records, want accepted, accepted, permanent", errs, records())
	}
}

// TestRequestLimit_EverySizeNearIt: an event is stored or refused, and never costs the connection.
func TestRequestLimit_EverySizeNearIt(t *testing.T) {
	t.Parallel()
	const limit = 20_000
	topic := strings.Repeat("t", 249)
	b, _ := strictCluster(t, limit, 1, topic)
	for size := limit - 700; size <= limit; size++ {
		err := b.Publish(t.Context(), []relay.Event{event("e", "k", topic, make([]byte, size))})[0]
		if err != nil && (size == limit-700 || !relay.IsPermanent(err)) {
			t.Fatalf("payload of %d bytes: %v", size, err)
		}
	}
}

func isAmbiguous(err error) bool {
	return reflect.TypeOf(err) == reflect.TypeOf(relay.Ambiguous(io.EOF))
}

// unconfigured returns a broker without max_request_bytes. Its server has a limit, and may tell it.
func unconfigured(t *testing.T, limit int, tells bool, partitions int32, change ...func(*kafka.Config)) *kafka.Broker {
	t.Helper()
	cluster, _ := strictServer(t, limit, partitions, "orders")
	cluster.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		node := kmsg.DescribeConfigsResponseResource{ResourceName: "0", ErrorCode: kerr.ClusterAuthorizationFailed.Code}
		if tells {
			node.ErrorCode = 0
			node.Configs = []kmsg.DescribeConfigsResponseResourceConfig{{Name: "socket.request.max.bytes", Value: new(fmt.Sprint(limit))}}
		}
		return &kmsg.DescribeConfigsResponse{Version: req.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{node}}, nil, true
	})
	cfg := kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0]}
	for _, f := range change {
		f(&cfg)
	}
	return newBroker(t, cfg)
}

func TestRequestLimit_IsNotGuessedAgainstTheOption(t *testing.T) {
	t.Parallel()
	b := unconfigured(t, 1_046_528, false, 1, func(c *kafka.Config) { c.MaxRequestBytes = 20 << 20 })
	if err := b.Publish(t.Context(), backlog(1, 2<<20))[0]; err == nil || relay.IsPermanent(err) || isAmbiguous(err) {
		t.Errorf("got %v, want an unknown outcome", err)
	}
}

func TestRequestLimit_BacklogDrainsWithoutTheOption(t *testing.T) {
	t.Parallel()
	events := backlog(400, 10_000)
	if err := cmp.Or(unconfigured(t, 1_046_528, false, 8).Publish(t.Context(), events)...); err != nil {
		t.Errorf("Event Hubs under another name: %v", err)
	}
	b := unconfigured(t, 50_000, true, 8)
	b.Publish(t.Context(), events) // a batch that was sent is never split within its call
	if err := cmp.Or(b.Publish(t.Context(), events)...); err != nil {
		t.Errorf("a low limit that the server tells: %v", err)
	}
	err := unconfigured(t, 50_000, false, 8).Publish(t.Context(), events)[0]
	if !strings.Contains(relay.HintOf(err), "max_request_bytes") || relay.IsPermanent(err) || isAmbiguous(err) {
		t.Errorf("a low limit that is hidden: %v (%s), want an unknown outcome that names the option", err, relay.HintOf(err))
	}
}

func TestRequestLimit_OversizedEventWithoutTheOption(t *testing.T) {
	t.Parallel()
	for _, tells := range []bool{true, false} {
		errs := unconfigured(t, 1_046_528, tells, 1).Publish(t.Context(), []relay.Event{
			event("before", "a", "orders", nil),
			event("large", "a", "orders", make([]byte, 1_100_000)),
			event("behind", "a", "orders", nil),
			event("other key", "b", "orders", nil),
		})
		if relay.IsPermanent(errs[1]) != tells || isAmbiguous(errs[1]) == tells || !strings.Contains(relay.HintOf(errs[1]), "max_request_bytes") {
			t.Errorf("limit told %t: %v (%s), want permanent if told, else ambiguous", tells, errs[1], relay.HintOf(errs[1]))
		}
		if errs[0] != nil || !errors.Is(errs[2], relay.ErrHeld) || relay.IsPermanent(errs[3]) || isAmbiguous(errs[3]) {
			t.Errorf("limit told %t: %v, want only the large event at fault", tells, errs)
		}
	}
}

// A dedicated cluster of Event Hubs can take 20 MiB, and has the same host names as the other tiers.
func TestRequestLimit_EventHubsMayTakeALargeEvent(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"), kfake.BrokerConfigs(map[string]string{"message.max.bytes": "20971520"}))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	b := newBroker(t, kafka.Config{URL: "kafka://shop.servicebus.windows.net:9093", Dial: func(ctx context.Context, network, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, network, cluster.ListenAddrs()[0])
	}})
	testutil.Must(t, b.Publish(t.Context(), backlog(1, 2<<20))[0])
}
