package fakekafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// A real server cannot be made to give these answers at will.
func fakeCluster(t *testing.T, nodes int) (*kfake.Cluster, *kafka.Broker) {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(nodes), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	return cluster, newBroker(t, kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0]})
}

func stored(cluster *kfake.Cluster) int64 { return cluster.PartitionInfo("orders", 0).HighWatermark }

// TestS73_AmbiguousFailure: an event that the broker has stored although it said
// otherwise, or said nothing, does not swallow the next one.
func TestS73_AmbiguousFailure(t *testing.T) {
	t.Parallel()
	for _, code := range []*kerr.Error{kerr.RequestTimedOut, kerr.NotEnoughReplicasAfterAppend} {
		t.Run(code.Message, func(t *testing.T) {
			t.Parallel()
			cluster, b := fakeCluster(t, 1)
			publish := func(ctx context.Context, id string) error {
				return b.Publish(ctx, []relay.Event{event(id, "k", "orders", []byte(id))})[0]
			}
			testutil.Must(t, publish(t.Context(), "first"))
			cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: code})
			ctx, cancel := context.WithCancel(t.Context())
			err := publish(ctx, "a")
			cancel()
			if err == nil || relay.IsPermanent(err) || relay.IsRejected(err) {
				t.Errorf("%v, want an error of unknown fate", err)
			}
			before := stored(cluster)
			testutil.Must(t, publish(t.Context(), "b"))
			if before != 2 || stored(cluster) != 3 {
				t.Errorf("%d records, then %d: want the second stored in spite of its answer, and the third", before, stored(cluster))
			}
		})
	}
}

// TestS73_FatalErrorsHeal: whatever a broker says about a producer id, the next call
// has another one.
func TestS73_FatalErrorsHeal(t *testing.T) {
	t.Parallel()
	cluster, b := fakeCluster(t, 1)
	e := []relay.Event{event("e", "k", "orders", nil)}
	for _, code := range []*kerr.Error{
		kerr.OutOfOrderSequenceNumber, kerr.UnknownProducerID, kerr.InvalidProducerEpoch, kerr.InvalidProducerIDMapping, kerr.ProducerFenced, kerr.DuplicateSequenceNumber, kerr.UnknownServerError,
	} {
		cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: code})
		if err := b.Publish(t.Context(), e)[0]; err == nil || relay.IsPermanent(err) || relay.IsRejected(err) {
			t.Errorf("%s: %v, want an error of unknown fate", code.Message, err)
		}
		if err := b.Publish(t.Context(), e)[0]; err != nil {
			t.Errorf("after %s: %v", code.Message, err)
		}
	}
}

// TestLeaderMoves: a change of leader is no failure, and no duplicate.
func TestLeaderMoves(t *testing.T) {
	t.Parallel()
	cluster, b := fakeCluster(t, 3)
	for i := range int32(9) {
		testutil.Must(t, cluster.MoveTopicPartition("orders", 0, i%3))
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		if err := b.Publish(ctx, []relay.Event{event("e", "k", "orders", nil)})[0]; err != nil {
			t.Errorf("after move %d: %v", i, err)
		}
		cancel()
	}
	if n := stored(cluster); n != 9 {
		t.Errorf("%d records, want 9", n)
	}
}

// A leader that is cut off from the cluster waits for its replicas, and never names its successor.
func TestLeaderIsCutOff(t *testing.T) {
	t.Parallel()
	cluster, b := fakeCluster(t, 2)
	e := []relay.Event{event("e", "k", "orders", nil)}
	testutil.Must(t, cluster.MoveTopicPartition("orders", 0, 0))
	testutil.Must(t, b.Publish(t.Context(), e)[0])
	cluster.ControlKey(int16(kmsg.Produce), func(request kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		response := request.ResponseKind().(*kmsg.ProduceResponse)
		response.Topics = []kmsg.ProduceResponseTopic{{
			Topic: "orders", Partitions: []kmsg.ProduceResponseTopicPartition{{ErrorCode: kerr.RequestTimedOut.Code}},
		}}
		return response, nil, cluster.CurrentNode() == 0
	})
	testutil.Must(t, cluster.MoveTopicPartition("orders", 0, 1))
	if b.Publish(t.Context(), e)[0] == nil {
		t.Fatal("the old leader has accepted an event")
	}
	testutil.Must(t, b.Publish(t.Context(), e)[0])
}

// TestAbandoned_StaysBehind: a connection is reset when it is closed. The system
// would send what is left of a call that was given up otherwise, once the network is
// back, and behind later events of its key.
func TestAbandoned_StaysBehind(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp4", "127.0.0.1:0")
	testutil.Must(t, err)
	defer silent.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	end := make(chan error, 1)
	go func() {
		conn, err := silent.Accept()
		if err == nil {
			_, _ = conn.Read(make([]byte, 1))
			cancel()
			_, err = io.Copy(io.Discard, conn)
			_ = conn.Close()
		}
		end <- err
	}()
	b := newBroker(t, kafka.Config{URL: "kafka://" + silent.Addr().String()})
	if err := b.Publish(ctx, []relay.Event{event("e", "k", "orders", nil)})[0]; err == nil {
		t.Error("accepted without an answer")
	}
	if err := b.Close(t.Context()); err != nil {
		t.Error(err)
	}
	if err := <-end; err == nil {
		t.Error("closed in good order, want a reset")
	}
}

// TestErrors_KeepTheKey: an address may be made from a key, so errors name the
// event's topic.
func TestErrors_KeepTheKey(t *testing.T) {
	t.Parallel()
	cluster, b := fakeCluster(t, 1)
	const key = "jane.doe"
	testutil.Must(t, cluster.CreateTopic("topic."+key, 1, nil))
	for _, destination := range []string{"topic." + key, "missing." + key, "no name " + key, "topic." + key + ":7"} {
		cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.TopicAuthorizationFailed})
		err := b.Publish(t.Context(), []relay.Event{event("e", key, destination, nil)})[0]
		if err == nil || strings.Contains(err.Error(), key) || !strings.Contains(err.Error(), `"topic"`) {
			t.Errorf("%v, want an error with the topic and without the key", err)
		}
	}
}

// TestS73_StoredByFormerLeader: a node that loses the lead while it waits for the
// replicas answers as one that never had it. The batch is stored all the same, and
// its sequence numbers are taken.
func TestS73_StoredByFormerLeader(t *testing.T) {
	t.Parallel()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "orders"))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	b := newBroker(t, kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0], Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, address)
		return deposed{conn}, err
	}})
	publish := func(id string) error {
		return b.Publish(t.Context(), []relay.Event{event(id, "k", "orders", []byte(id))})[0]
	}
	for _, id := range []string{"first", "second"} { // a producer id outlives a call once all connections are there
		testutil.Must(t, publish(id))
	}
	cluster.Fault(
		kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.RequestTimedOut},
		kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Err: kerr.NotEnoughReplicas},
	)
	if err := publish("a"); !relay.IsUnavailable(err) {
		t.Errorf("%v, want an unavailable destination", err)
	}
	before := stored(cluster)
	testutil.Must(t, publish("b"))
	if before != 3 || stored(cluster) != 4 {
		t.Errorf("%d records, then %d: want a stored in spite of its answers, and b", before, stored(cluster))
	}
}

// deposed turns REQUEST_TIMED_OUT, which the fake cluster gives after it has stored
// a batch, into NOT_LEADER_OR_FOLLOWER.
type deposed struct{ net.Conn }

func (c deposed) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	const partition = "orders\x02\x00\x00\x00\x00\x00" // the first of one
	if i := bytes.Index(p[:n], []byte(partition+"\x07")); i >= 0 {
		p[i+len(partition)] = byte(kerr.NotLeaderForPartition.Code)
	}
	return n, err
}

// TestInvalid_EarlierEventsPass: an event that a node with rules of its own refuses
// holds back those behind it, and none before it.
func TestInvalid_EarlierEventsPass(t *testing.T) {
	t.Parallel()
	cluster, b := fakeCluster(t, 1)
	cluster.ControlKey(int16(kmsg.Produce), func(req kmsg.Request) (kmsg.Response, error, bool) {
		resp := req.ResponseKind().(*kmsg.ProduceResponse)
		topic, partition, record := kmsg.NewProduceResponseTopic(), kmsg.NewProduceResponseTopicPartition(), kmsg.NewProduceResponseTopicPartitionErrorRecord()
		record.RelativeOffset = 1
		partition.ErrorCode, partition.ErrorRecords = kerr.InvalidRecord.Code, append(partition.ErrorRecords, record)
		topic.Topic, topic.Partitions = "orders", append(topic.Partitions, partition)
		resp.Topics = append(resp.Topics, topic)
		return resp, nil, true
	})
	var events []relay.Event
	for _, id := range []string{"good", "bad", "behind"} {
		events = append(events, event(id, "k", "orders", nil))
	}
	errs := b.Publish(t.Context(), events)
	if errs[0] != nil || !relay.IsRejected(errs[1]) || !errors.Is(errs[2], relay.ErrHeld) {
		t.Errorf("%v, want accepted, rejected, held", errs)
	}
	if hint := relay.HintOf(errs[1]); !strings.Contains(hint, "schema") {
		t.Errorf("an event with a key has the hint %q", hint)
	}
	if n := stored(cluster); n != 1 {
		t.Errorf("%d records, want 1", n)
	}
}

func TestPublish_AStalledEventFailsNoUnsentEvent(t *testing.T) {
	t.Parallel()
	cluster, _ := fakeCluster(t, 1)
	proxy := testenv.Proxy(t, cluster.ListenAddrs()[0])
	b := newBroker(t, kafka.Config{URL: "kafka://" + proxy.Addr(), Dial: through(proxy), BatchBytes: 1})
	testutil.Must(t, publishOne(t, b, event("connect", "", "orders", nil))) // its producer id is not reused
	testutil.Must(t, publishOne(t, b, event("e", "", "orders", nil)))
	proxy.DropReplies()
	var events []relay.Event
	for i, key := range []string{"a", "b", "c", "d", "d"} {
		events = append(events, event(fmt.Sprint(i), key, "orders", nil))
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	errs := b.Publish(ctx, events)
	firstFailed := errs[0] != nil && !errors.Is(errs[0], relay.ErrNotSent)
	if !firstFailed || !errors.Is(errs[3], relay.ErrNotSent) || !errors.Is(errs[4], relay.ErrHeld) {
		t.Errorf("%q, want the first key failed, and the last key not sent and held", errs)
	}
}

func TestPublish_AFailedPartitionHoldsOnlyItsEvents(t *testing.T) {
	t.Parallel()
	const partitions = 4
	cluster, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(partitions, "orders"))
	testutil.Must(t, err)
	t.Cleanup(cluster.Close)
	for partition, code := range []*kerr.Error{kerr.NotEnoughReplicas, kerr.NotLeaderForPartition, kerr.RequestTimedOut} {
		cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.Produce}, Partitions: []int32{int32(partition)}, Err: code, Count: -1})
	}
	var events []relay.Event
	for i := range 40 {
		events = append(events, event(fmt.Sprint(i), "", fmt.Sprint("orders:", i%partitions), nil))
	}
	b := newBroker(t, kafka.Config{URL: "kafka://" + cluster.ListenAddrs()[0], BatchBytes: 1})
	for i, err := range b.Publish(t.Context(), events) {
		if healthy := i%partitions == 3; healthy != (err == nil) || relay.RetryDelay(err) > 0 {
			t.Errorf("event for %s: %v, want only partition 3 accepted, and no delay for the topic", events[i].Destination, err)
		}
	}
}
