package kafka_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	broker "github.com/postrider/postrider/broker/kafka"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/kafka"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
)

// source is a topic with a consumer group.
type source struct {
	server *testenv.KafkaServer
	topic  string

	mu      sync.Mutex
	members []*member
}

// member is a client with connections of its own.
type member struct {
	*kafka.Client
	lines lines
}

func newSource(t testing.TB, partitions int) *source {
	t.Helper()
	s := &source{server: testenv.Kafka(t), topic: "t" + strconv.FormatInt(time.Now().UnixNano(), 36) + "-" + strconv.FormatInt(number.Add(1), 10)}
	makeTopic(t, s.server, s.topic, partitions)
	return s
}

var number atomic.Int64

func (s *source) broker(t testing.TB) *broker.Broker {
	t.Helper()
	b, err := broker.New(broker.Config{URL: s.server.URL()})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(context.WithoutCancel(t.Context())) })
	return b
}

// open adds a member to the group.
func (s *source) open(t testing.TB, change ...func(*kafka.Config)) *member {
	t.Helper()
	m := &member{}
	cfg := kafka.Config{
		Connect: broker.Config{URL: s.server.URL(), Dial: m.lines.dial}.ClientOptions,
		Group:   s.group(), Topics: []string{s.topic}, SessionTimeout: 3 * time.Second,
	}
	if s.server.Given() {
		cfg.SessionTimeout = 6 * time.Second
	}
	for _, c := range change {
		c(&cfg)
	}
	var err error
	if m.Client, err = kafka.New(cfg); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { m.Close(context.WithoutCancel(t.Context())) })
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members = append(s.members, m)
	return m
}

func (s *source) group() string { return "billing-" + s.topic }

func (s *source) cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.members {
		m.lines.cut(false)
	}
}

func (s *source) kill(c consumer.Client) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range s.members {
		if m.Client == c {
			m.lines.cut(true)
		}
	}
}

// lines are the connections of one process.
type lines struct {
	mu   sync.Mutex
	open []*line
	dead bool
}

// line is one connection. A mute one stays open, and nothing arrives any more.
type line struct {
	net.Conn
	mute atomic.Bool
}

func (l *line) Read(b []byte) (int, error) {
	for {
		n, err := l.Conn.Read(b)
		if err != nil || !l.mute.Load() {
			return n, err
		}
	}
}

func (l *lines) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, address)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil && l.dead {
		_ = conn.Close()
		err = errors.New("the process is dead")
	}
	if err != nil {
		return nil, err
	}
	open := &line{Conn: conn}
	l.open = append(l.open, open)
	return open, nil
}

// cut breaks all connections, and for ever if the process is to be dead.
func (l *lines) cut(dead bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dead = l.dead || dead
	for _, conn := range l.open {
		_ = conn.Close()
	}
	l.open = nil
}

// mute makes all open connections fall silent. New ones are not.
func (l *lines) mute() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, conn := range l.open {
		conn.mute.Store(true)
	}
}

// revive ends what cut(true) began.
func (l *lines) revive() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.dead = false
}

// send publishes events of one key, as a relay does.
func (s *source) send(t testing.TB, key string, ids ...string) {
	t.Helper()
	s.publish(t, s.topic, key, ids)
}

// sendTo publishes to one partition.
func (s *source) sendTo(t testing.TB, partition int, ids ...string) {
	t.Helper()
	s.publish(t, s.topic+":"+strconv.Itoa(partition), "", ids)
}

func (s *source) publish(t testing.TB, destination, key string, ids []string) {
	t.Helper()
	var events []driver.Event
	for _, id := range ids {
		events = append(events, driver.Event{
			Identity: id, DedupID: id, Topic: "t", Key: key, Destination: destination, ContentType: "text/plain", Payload: []byte(id),
			Headers: map[string]string{"ce-specversion": "1.0", "ce-id": id, "ce-source": "test", "ce-type": "t", "ce-subject": key},
		})
	}
	b := s.broker(t)
	for end := time.Now().Add(patience); len(events) > 0; { // leaders may not know yet that they are
		errs := b.Publish(t.Context(), events)
		if time.Now().After(end) {
			t.Fatal(errors.Join(errs...))
		}
		events = slices.DeleteFunc(events, func(driver.Event) bool {
			err := errs[0]
			errs = errs[1:]
			return err == nil
		})
	}
}

// patience is how long tests wait for what must come.
const patience = 3 * time.Minute

// receive takes messages until there are n, whatever errors come between them.
func receive(t testing.TB, m *member, n int) []consumer.Delivery {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var all []consumer.Delivery
	for len(all) < n {
		deliveries, err := m.Receive(ctx, n-len(all))
		if ctx.Err() != nil {
			t.Fatalf("%d of %d messages came: %v", len(all), n, err)
		}
		all = append(all, deliveries...)
	}
	return all
}

func ids(deliveries []consumer.Delivery) string {
	all := make([]string, len(deliveries))
	for i, d := range deliveries {
		all[i] = string(d.Payload)
	}
	return fmt.Sprint(all)
}

func ack(t testing.TB, deliveries ...consumer.Delivery) {
	t.Helper()
	for _, d := range deliveries {
		if err := d.Receipt.Ack(t.Context()); err != nil {
			t.Errorf("ack: %v", err)
		}
	}
}

// admin is a plain client beside the group.
func (s *source) admin(t testing.TB) *kgo.Client {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(s.server.Addr()), kgo.DisableClientMetrics())
	testutil.Must(t, err)
	t.Cleanup(client.Close)
	return client
}

// makeTopic makes a topic; its leaders know of it some time later.
func makeTopic(t testing.TB, server *testenv.KafkaServer, name string, partitions int) {
	t.Helper()
	client, err := kgo.NewClient(kgo.SeedBrokers(server.Addr()), kgo.DisableClientMetrics())
	testutil.Must(t, err)
	defer client.Close()
	req := kmsg.NewPtrCreateTopicsRequest()
	topic := kmsg.NewCreateTopicsRequestTopic()
	topic.Topic, topic.NumPartitions, topic.ReplicationFactor = name, int32(partitions), -1
	req.Topics = append(req.Topics, topic)
	resp, err := req.RequestWith(t.Context(), client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		t.Fatalf("make topic %s: %v", name, err)
	}
}
