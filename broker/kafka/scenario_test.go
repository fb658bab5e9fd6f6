package kafka_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

var event = adaptertest.Event

// TestS71_OnlyAcksCount: with the broker away from the start no event leaves the
// outbox, and all leave it when it comes.
func TestS71_OnlyAcksCount(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	topic := newTopic(t, connect(t, server))
	proxy := testenv.Proxy(t, server.Addr())
	proxy.Refuse()
	o := startRelay(t, newBroker(t, kafka.Config{URL: server.URL(), Dial: through(proxy)}), relay.Route{MaxAttempts: 1})
	o.write(10, 10, topic)
	o.down(topic)
	if pending, done := len(o.Pending()), o.relay.Delivered(); pending != 100 || done != 0 {
		t.Errorf("%d events pending and %d delivered without a broker, want 100 and 0", pending, done)
	}
	proxy.Resume()
	o.await(100)
	if repeated := inOrder(t, read(t, server, topic), 10, 10); repeated != 0 {
		t.Errorf("%d events came twice", repeated)
	}
}

// TestS72_EachEventHasItsOutcome: five events of two keys, in each combination of
// good and refused.
func TestS72_EachEventHasItsOutcome(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	topic := newTopic(t, connect(t, server), "max.message.bytes", "2000")
	b := newBroker(t, kafka.Config{URL: server.URL()})
	var want []string // in the order of their keys
	for vector := range 1 << 5 {
		var events []relay.Event
		held := map[string]bool{}
		outcomes := make([]string, 5)
		for i := range 5 {
			key := fmt.Sprintf("%d-%d", vector, i%2)
			e := event(fmt.Sprintf("%d/%d", vector, i), key, topic, []byte("small"))
			bad := vector>>i&1 == 1
			if bad {
				e.Payload = make([]byte, 3000)
			}
			events = append(events, e)
			switch {
			case held[key]:
				outcomes[i] = "held"
			case bad:
				outcomes[i], held[key] = "permanent", true
			default:
				want = append(want, e.Identity)
			}
		}
		for i, err := range b.Publish(t.Context(), events) {
			got := ""
			switch {
			case errors.Is(err, relay.ErrHeld):
				got = "held"
			case relay.IsPermanent(err):
				got = "permanent"
			case err != nil:
				got = err.Error()
			}
			if got != outcomes[i] {
				t.Errorf("vector %05b, event %d: %q, want %q", vector, i, got, outcomes[i])
			}
		}
	}
	next := map[string]string{} // key → last id
	ids := map[string]int{}
	for _, r := range read(t, server, topic) {
		id := kafka.Headers(r)["ce-id"]
		if id <= next[string(r.Key)] {
			t.Errorf("key %s: %s after %s", r.Key, id, next[string(r.Key)])
		}
		next[string(r.Key)] = id
		ids[id]++
	}
	for _, id := range want {
		if ids[id] != 1 {
			t.Errorf("event %s: %d times at the destination, want once", id, ids[id])
		}
	}
	if len(ids) != len(want) {
		t.Errorf("%d events at the destination, want %d", len(ids), len(want))
	}
}

// TestS74_OneMissingTopic: a topic that nobody has made holds up no other, and its
// events flow in order once it is there.
func TestS74_OneMissingTopic(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	client := connect(t, server)
	there := newTopic(t, client)
	missing := there + "-missing"
	o := startRelay(t, newBroker(t, kafka.Config{URL: server.URL()}), relay.Route{MaxAttempts: 1})
	o.write(10, 100, missing, there)
	o.await(1000)
	inOrder(t, read(t, server, there), 10, 100)
	o.down(missing)
	if n := len(o.Pending()); n != 1000 {
		t.Errorf("%d events wait for the missing topic, want 1000", n)
	}
	makeTopic(t, client, missing, 3)
	o.await(2000)
	inOrder(t, read(t, server, missing), 10, 100)
	if dead := o.Dead(); len(dead) != 0 {
		t.Errorf("%d dead letters", len(dead))
	}
}

// TestS78_TimeOfPublishing: a record is as old as its publishing, so that its
// topic's retention begins then; the event's own time is in an attribute.
func TestS78_TimeOfPublishing(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	// A record dated a week ago is refused here, as it would be removed elsewhere.
	topic := newTopic(t, connect(t, server), "retention.ms", "60000", "message.timestamp.before.max.ms", "3600000")
	encoder, err := wire.New(wire.CloudEvents, "")
	testutil.Must(t, err)
	written := time.Now().Add(-7 * 24 * time.Hour)
	m, err := encoder.Encode(&wire.Event{Identity: "old", Database: "db", Topic: "topic", Payload: []byte("x"), Created: written})
	testutil.Must(t, err)
	began := time.Now().Truncate(time.Millisecond)
	e := relay.Event{Identity: "old", Destination: topic, Headers: m.Headers, Payload: m.Payload, Created: written, Due: written}
	testutil.Must(t, newBroker(t, kafka.Config{URL: server.URL()}).Publish(t.Context(), []relay.Event{e})[0])
	r := read(t, server, topic)[0]
	if r.Timestamp.Before(began) || r.Timestamp.After(time.Now()) {
		t.Errorf("record of %s, published after %s", r.Timestamp, began)
	}
	if got, err := time.Parse(time.RFC3339Nano, kafka.Headers(r)["ce-time"]); err != nil || !got.Equal(written) {
		t.Errorf("ce_time %s, %v, want %s", got, err, written)
	}
}

// TestDestination_Partition: a route can name the partition.
func TestDestination_Partition(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	topic := newTopic(t, connect(t, server))
	b := newBroker(t, kafka.Config{URL: server.URL()})
	var events []relay.Event
	for p := range 3 {
		for i := range 5 {
			events = append(events, event(fmt.Sprintf("%d/%d", p, i), "", fmt.Sprintf("%s:%d", topic, p), []byte{byte(p)}))
		}
	}
	for _, err := range b.Publish(t.Context(), events) {
		testutil.Must(t, err)
	}
	for _, r := range read(t, server, topic) {
		if !bytes.Equal(r.Value, []byte{byte(r.Partition)}) {
			t.Errorf("event for partition %d in %d", r.Value, r.Partition)
		}
	}
	err := b.Publish(t.Context(), []relay.Event{event("far", "", topic+":3", nil)})[0]
	if !relay.IsUnavailable(err) || relay.HintOf(err) == "" {
		t.Errorf("partition that is not there: %v, want unavailable with a hint", err)
	}
}

// TestCompactedTopic: it takes no event without a key, and those beside it pass.
func TestCompactedTopic(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	client := connect(t, server)
	topic := newTopic(t, client) + "-compacted"
	makeTopic(t, client, topic, 1, "cleanup.policy", "compact")
	events := make([]relay.Event, 9)
	for i := range events {
		events[i] = event(fmt.Sprint(i), fmt.Sprint("key-", i), topic, []byte("x"))
	}
	events[2].Key, events[7].Key = "", ""
	for i, err := range newBroker(t, kafka.Config{URL: server.URL()}).Publish(t.Context(), events) {
		if bad := i == 2 || i == 7; relay.IsPermanent(err) != bad || !bad && err != nil {
			t.Errorf("event %d: %v, want permanent: %v", i, err, bad)
		}
		if hint := relay.HintOf(err); err != nil && !strings.Contains(hint, "give the event a key") {
			t.Errorf("event %d: hint %q", i, hint)
		}
	}
	if got := read(t, server, topic); len(got) != 7 {
		t.Errorf("%d records, want 7", len(got))
	}
}

// TestCompression: what is compressed arrives as it was, by each codec.
func TestCompression(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	topic := newTopic(t, connect(t, server))
	payload := bytes.Repeat([]byte("again and again, "), 1000)
	n := 0
	for _, codec := range []string{"none", "gzip", "snappy", "lz4", "zstd"} {
		b := newBroker(t, kafka.Config{URL: server.URL(), Compression: codec})
		for range 2 {
			for _, err := range b.Publish(t.Context(), []relay.Event{event("a", "k", topic, payload), event("b", "k", topic, payload)}) {
				if err != nil {
					t.Fatalf("%s: %v", codec, err)
				}
				n++
			}
		}
	}
	got := read(t, server, topic)
	for _, r := range got {
		if !bytes.Equal(r.Value, payload) {
			t.Errorf("%d other bytes arrived", len(r.Value))
		}
	}
	if len(got) != n {
		t.Errorf("%d records, want %d", len(got), n)
	}
}

// TestCreateTopic: a missing topic is made as it is configured, and only on request.
func TestCreateTopic(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	client := connect(t, server)
	topic := newTopic(t, client) + "-made"
	e := []relay.Event{event("e", "k", topic, []byte("x"))}
	if err := newBroker(t, kafka.Config{URL: server.URL()}).Publish(t.Context(), e)[0]; !relay.IsUnavailable(err) || relay.HintOf(err) == "" {
		t.Errorf("missing topic: %v, want unavailable with a hint", err)
	}
	b := newBroker(t, kafka.Config{URL: server.URL(), CreateTopic: true, Topic: kafka.Topic{
		Partitions: 5, ReplicationFactor: 1, Settings: map[string]string{"retention.ms": "123456"},
	}})
	testutil.Must(t, b.Publish(t.Context(), e)[0])
	if n := len(ends(t, client, topic)); n != 5 {
		t.Errorf("%d partitions, want 5", n)
	}
	for what, check := range map[string]func() ([]relay.Finding, error){
		"check":             func() ([]relay.Finding, error) { return b.Check(t.Context()) },
		"check destination": func() ([]relay.Finding, error) { return b.CheckDestination(t.Context(), topic) },
	} {
		if found, err := check(); err != nil || len(found) != 1 || found[0].Hint == "" {
			t.Errorf("%s: %v, %v, want the one copy to be named", what, found, err)
		}
	}
}

// TestCheckDestination: a topic is judged without an event, and no other one is.
func TestCheckDestination(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	missing := newTopic(t, connect(t, server)) + "-missing"
	b := newBroker(t, kafka.Config{URL: server.URL()})
	if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("before the first event: %v, %v", found, err)
	}
	for _, name := range []string{missing, "no/topic", "orders:x"} {
		if found, err := b.CheckDestination(t.Context(), name); err != nil || len(found) != 1 || found[0].Hint == "" {
			t.Errorf("%s: %v, %v, want a finding with a hint", name, found, err)
		}
	}
	making := newBroker(t, kafka.Config{URL: server.URL(), CreateTopic: true, Topic: kafka.Topic{Partitions: 1, ReplicationFactor: 1}})
	if found, err := making.CheckDestination(t.Context(), missing); err != nil || len(found) > 0 {
		t.Errorf("a topic that will be made: %v, %v", found, err)
	}
}

func TestCreateTopic_CollidingNameIsTheEventsFault(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	prefix := newTopic(t, connect(t, server))
	b := newBroker(t, kafka.Config{URL: server.URL(), CreateTopic: true, Topic: kafka.Topic{Partitions: 1, ReplicationFactor: 1}})
	if found, err := b.CheckDestination(t.Context(), prefix+"_paid"); err != nil || len(found) > 0 {
		t.Errorf("before the collision: %v, %v", found, err)
	}
	testutil.Must(t, b.Publish(t.Context(), []relay.Event{event("1", "k", prefix+".paid", nil)})[0])
	if err := b.Publish(t.Context(), []relay.Event{event("2", "k", prefix+"_paid", nil)})[0]; !relay.IsPermanent(err) || relay.HintOf(err) == "" {
		t.Errorf("%v, want a permanent failure with a hint", err)
	}
	if found, err := b.CheckDestination(t.Context(), prefix+"_paid"); err != nil || len(found) != 1 || found[0].Hint == "" {
		t.Errorf("%v, %v, want a finding with a hint", found, err)
	}
}

// TestS73_LateBatch: a request that was given up reaches the server after all, at each
// point of what the relay sends next. Nothing fences it (see doc.go); it adds copies,
// takes no other event's place, and first deliveries stay in order.
func TestS73_LateBatch(t *testing.T) {
	t.Parallel()
	server := testenv.Kafka(t)
	for arrival, want := range []string{"0121234", "0112234", "0121234", "0123124"} {
		topic := newTopic(t, connect(t, server))
		var events []relay.Event
		for i := range 5 {
			events = append(events, event(fmt.Sprint(i), "key-0", topic, fmt.Append(nil, i)))
		}
		ctx, giveUp := context.WithCancel(t.Context())
		var stall atomic.Bool
		late := make(chan []byte, 1)
		b := newBroker(t, kafka.Config{URL: server.URL(), Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, address)
			return stalling{conn, func(request []byte) bool {
				if !bytes.Contains(request, []byte("key-0")) || !stall.CompareAndSwap(true, false) {
					return false
				}
				late <- bytes.Clone(request)
				giveUp()
				return true
			}}, err
		}})
		testutil.Must(t, b.Publish(ctx, events[:1])[0])
		stall.Store(true)
		if err := b.Publish(ctx, events[1:3])[0]; !errors.Is(err, context.Canceled) {
			t.Fatalf("%v, want the call given up", err)
		}
		for i, e := range events[1:] {
			if i == arrival {
				arrive(t, server.Addr(), <-late)
			}
			testutil.Must(t, b.Publish(t.Context(), []relay.Event{e})[0])
		}
		records := read(t, server, topic)
		inOrder(t, records, 1, len(events))
		var got []byte
		for _, r := range records {
			got = append(got, r.Value...)
		}
		if string(got) != want {
			t.Errorf("the partition holds %s, want %s", got, want)
		}
	}
}

// stalling is a connection that does not pass on what a function keeps.
type stalling struct {
	net.Conn
	keeps func(request []byte) bool
}

func (c stalling) Write(p []byte) (int, error) {
	if c.keeps(p) {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// arrive hands a request to a server, and returns when that answers.
func arrive(t *testing.T, addr string, request []byte) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	testutil.Must(t, err)
	defer conn.Close()
	if _, err := conn.Write(request); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
}

// TestCluster_OneNodeKilled: three nodes, one of which is killed while events flow.
func TestCluster_OneNodeKilled(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	nodes := testenv.StartKafkaCluster(t, 3)
	topic := newTopic(t, connect(t, nodes[1]), "min.insync.replicas", "2")
	o := startRelay(t, newBroker(t, kafka.Config{URL: nodes[0].URL() + "," + nodes[1].Addr()}), relay.Route{MaxAttempts: 1})
	o.write(50, 20, topic)
	o.await(100)
	nodes[0].Kill()
	o.write(50, 20, topic)
	o.await(2000)
	t.Logf("%d events came twice", inOrder(t, read(t, nodes[1], topic), 50, 40))
	if dead, held := len(o.Dead()), len(o.Held()); dead+held != 0 {
		t.Errorf("%d dead letters, %d held events", dead, held)
	}
}

func TestCreateTopic_HasThreeReplicasOnACluster(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	b := newBroker(t, kafka.Config{URL: testenv.StartKafkaCluster(t, 3)[0].URL(), CreateTopic: true})
	eventually(t, "the first event", func() error { return adaptertest.PublishOne(t, b, adaptertest.Event("1", "", "made", nil)) })
	if found, err := b.Check(t.Context()); len(found) > 0 || err != nil {
		t.Errorf("findings %v, %v", found, err)
	}
}
