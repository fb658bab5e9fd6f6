package kafka_test

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"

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

// strictCluster returns a broker that knows its server's request limit, and a function that
// counts the stored records. The test fails if the server has to close a connection.
func strictCluster(t *testing.T, limit int, partitions int32, topic string, change ...func(*kafka.Config)) (b *kafka.Broker, records func() int) {
	t.Helper()
	listener := &strictListener{limit: limit}
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(partitions, topic),
		kfake.ListenFn(func(network, address string) (_ net.Listener, err error) {
			listener.Listener, err = net.Listen(network, address)
			return listener, err
		}))
	testutil.Must(t, err)
	t.Cleanup(func() {
		cluster.Close()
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
			events := make([]relay.Event, c.events)
			for i := range events {
				events[i] = event(fmt.Sprint(i), fmt.Sprint("key-", i%100), "orders", make([]byte, c.size))
			}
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
