package amqp10_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/amqp10"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/test/servicebustest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay/driver"
)

// send publishes one event for each key, in order. Its payload is its position.
func (p place) send(t *testing.T, keys ...string) {
	t.Helper()
	b := p.broker(t)
	for i, key := range keys {
		e := driver.Event{DedupID: rand.Text(), Key: key, Destination: p.cfg.Queue, Payload: fmt.Append(nil, i)}
		testutil.Must(t, b.Publish(t.Context(), []driver.Event{e})[0])
	}
}

func receive(t *testing.T, c consumer.Client, n int) (all []consumer.Delivery) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	for len(all) < n {
		deliveries, err := c.Receive(ctx, n-len(all))
		testutil.Must(t, err)
		all = append(all, deliveries...)
	}
	return all
}

// wantFailure checks that the next Receive fails with the words in its text or hint.
func wantFailure(t *testing.T, c consumer.Client, words string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	_, err := c.Receive(ctx, 1)
	if !strings.Contains(fmt.Sprint(err)+" "+errclass.HintOf(err), words) {
		t.Errorf("%v (hint: %s), want %q", err, errclass.HintOf(err), words)
	}
	return err
}

func wantNoFailedDelivery(t *testing.T, bus *servicebustest.Server, messages int) {
	t.Helper()
	left := bus.Messages("orders")
	if len(left) != messages || slices.ContainsFunc(left, func(m *amqp.Message) bool { return m.Header.DeliveryCount > 0 }) {
		t.Errorf("%d messages are left, want %d without a failed delivery", len(left), messages)
	}
}

func TestNew_RefusesMistakes(t *testing.T) {
	t.Parallel()
	const url = "amqp10://user:s3cret@localhost"
	for words, cfg := range map[string]amqp10.Config{
		"url: missing":   {Queue: "q"},
		"queue: missing": {URL: url},
		"prefetch":       {URL: url, Queue: "q", Prefetch: -1},
		"sessions":       {URL: url, Queue: "q", Sessions: 1001},
		"no Token":       {URL: "sb://localhost", Queue: "q"},
	} {
		if _, err := amqp10.New(cfg); err == nil || !strings.Contains(err.Error(), words) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%v, want %q", err, words)
		}
	}
}

func TestServiceBus_ReadsTheEntityOfTheConnectionString(t *testing.T) {
	t.Parallel()
	bus, p := mockQueue(t, servicebustest.Config{}, true)
	p.send(t, "k", "")
	got := receive(t, open(t, amqp10.Config{URL: p.cfg.URL + "EntityPath=orders"}), 2)
	slices.SortFunc(got, func(a, b consumer.Delivery) int { return strings.Compare(a.Position, b.Position) })
	for i, key := range []string{"k", ""} {
		if d := got[i]; d.Key != key || d.Topic != "orders" || d.Position != fmt.Sprint(i+1) {
			t.Errorf("message %d: %+v", i, d)
		}
		testutil.Must(t, got[i].Receipt.Ack(t.Context()))
	}
	wantNoFailedDelivery(t, bus, 0)
}

func TestServiceBus_ExplainsARefusal(t *testing.T) {
	t.Parallel()
	bus, p := mockQueue(t, servicebustest.Config{}, true)
	bus.CreateQueue("plain", false)
	for words, cfg := range map[string]amqp10.Config{
		"created with sessions": {URL: p.cfg.URL, Queue: "plain"},
		"do not set Shared":     {URL: p.cfg.URL, Queue: "orders", Shared: true},
		"create the queue":      {URL: p.cfg.URL, Queue: "missing"},
		"check the credentials": {URL: strings.Replace(p.cfg.URL, servicebustest.Key, "wrong", 1), Queue: "orders"},
	} {
		_ = wantFailure(t, open(t, cfg), words)
	}
}

// With room for one session, a busy key must give way, and so must one that has run dry.
func TestServiceBus_SessionsTakeTurns(t *testing.T) {
	t.Parallel()
	bus, p := mockQueue(t, servicebustest.Config{AcceptWait: time.Millisecond}, true)
	p.cfg.Sessions, p.cfg.Prefetch = 1, 2
	c := open(t, p.cfg)
	idle, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		for bus.Count("attach") < 3 && t.Context().Err() == nil {
			<-time.After(time.Millisecond)
		}
	}()
	if _, err := c.Receive(idle, 1); !errors.Is(err, context.Canceled) {
		t.Fatalf("without a free session: %v", err)
	}
	p.send(t, "busy", "busy", "other", "busy", "busy")
	var got []string
	for range 5 {
		d := receive(t, c, 1)[0]
		got = append(got, string(d.Payload))
		testutil.Must(t, d.Receipt.Ack(t.Context()))
	}
	if strings.Join(got, "") != "01234" {
		t.Errorf("received %v", got)
	}
}

func TestServiceBus_ThrottlingKeepsTheSessionsInHand(t *testing.T) {
	t.Parallel()
	var busy atomic.Bool
	bus, p := mockQueue(t, servicebustest.Config{AcceptWait: time.Millisecond, Intercept: func(step string, _ *amqp.Message) *servicebustest.Answer {
		if step == "attach" && busy.Load() {
			return &servicebustest.Answer{Condition: amqp10conn.ServerBusy}
		}
		return nil
	}}, true)
	p.send(t, "k")
	c := open(t, p.cfg)
	held := receive(t, c, 1)[0]
	busy.Store(true)
	_ = wantFailure(t, c, "throttling")
	testutil.Must(t, held.Receipt.Ack(t.Context()))
	wantNoFailedDelivery(t, bus, 0)
}

func TestServiceBus_CloseHandsBackWithoutCountingADelivery(t *testing.T) {
	t.Parallel()
	for _, sessions := range []bool{true, false} {
		bus, p := mockQueue(t, servicebustest.Config{Lock: time.Hour}, sessions)
		p.send(t, "a", "a", "b", "c")
		c := open(t, p.cfg)
		testutil.Must(t, receive(t, c, 2)[0].Receipt.Return(t.Context()))
		testutil.Must(t, c.Close(t.Context()))
		receive(t, open(t, p.cfg), 4)
		wantNoFailedDelivery(t, bus, 4)
	}
}

// One message is in hand and one is prefetched while their first locks run out. The first
// renewal is throttled.
func TestServiceBus_RenewsLocks(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const lock = 12 * time.Second
	var buses []*servicebustest.Server
	var clients []consumer.Client
	var held []consumer.Delivery
	for _, sessions := range []bool{true, false} {
		renewals := 0
		bus, p := mockQueue(t, servicebustest.Config{Lock: lock, Intercept: func(step string, _ *amqp.Message) *servicebustest.Answer {
			if strings.Contains(step, "renew") {
				if renewals++; renewals == 1 {
					return &servicebustest.Answer{Status: 503}
				}
			}
			return nil
		}}, sessions)
		p.send(t, "k", "k")
		c := open(t, p.cfg)
		buses, clients, held = append(buses, bus), append(clients, c), append(held, receive(t, c, 1)...)
	}
	<-time.After(lock + 200*time.Millisecond)
	for i, bus := range buses {
		testutil.Must(t, held[i].Receipt.Ack(t.Context()))
		wantNoFailedDelivery(t, bus, 1)
		testutil.Must(t, receive(t, clients[i], 1)[0].Receipt.Ack(t.Context()))
	}
}

func TestServiceBus_ALostSessionComesAgainInOrder(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for words, c := range map[string]struct {
		status int32
		lock   time.Duration
	}{
		"raise the lock duration": {410, 6 * time.Second},
		"session-lock-lost":       {500, 3 * time.Second},
		"check the credentials":   {401, 6 * time.Second},
	} {
		_, p := mockQueue(t, servicebustest.Config{Lock: c.lock, Intercept: func(step string, _ *amqp.Message) *servicebustest.Answer {
			if strings.Contains(step, "renew") {
				return &servicebustest.Answer{Status: c.status}
			}
			return nil
		}}, true)
		p.send(t, "private-key", "private-key")
		client := open(t, p.cfg)
		<-receive(t, client, 1)[0].Lost
		if err := wantFailure(t, client, words); strings.Contains(fmt.Sprint(err), "private-key") {
			t.Errorf("%v shows the key", err)
		}
		if again := receive(t, client, 2); string(again[0].Payload)+string(again[1].Payload) != "01" {
			t.Errorf("%s: %q came first", words, again[0].Payload)
		}
	}
}

func TestReceive_RefillsItsCredit(t *testing.T) {
	t.Parallel()
	p := realQueue(t, testenv.Artemis(t).URL(), nil)
	p.cfg.Prefetch = 3
	p.send(t, slices.Repeat([]string{"k"}, 20)...)
	c := open(t, p.cfg)
	receive(t, c, 2) // these stay in hand
	for i := 2; i < 20; i++ {
		d := receive(t, c, 1)[0]
		if testutil.Must(t, d.Receipt.Ack(t.Context())); string(d.Payload) != fmt.Sprint(i) {
			t.Fatalf("message %s in place of %d", d.Payload, i)
		}
	}
}

// Artemis gives up on a message after ten deliveries.
func TestArtemis_RestartsUseUpNoDeliveries(t *testing.T) {
	t.Parallel()
	p := realQueue(t, testenv.Artemis(t).URL(), nil)
	p.send(t, "k")
	for range 12 {
		c := open(t, p.cfg)
		testutil.Must(t, receive(t, c, 1)[0].Receipt.Return(t.Context()))
		testutil.Must(t, c.Close(t.Context()))
	}
}

func TestArtemis_ReadsTheQueueOfATopicButNotTheTopic(t *testing.T) {
	t.Parallel()
	p, topic := realQueue(t, testenv.Artemis(t).URL(), nil), "t-"+rand.Text()
	_ = wantFailure(t, open(t, amqp10.Config{URL: p.cfg.URL, Queue: "topic://" + topic}), "name a durable queue")

	subscription := topic + "::" + rand.Text() // a queue's name is unique in the whole server
	p.cfg.Queue = "topic://" + subscription    // sending to it creates the subscription
	p.send(t, "k")
	p.cfg.Queue = "topic://" + topic
	p.send(t, "k")
	receive(t, open(t, amqp10.Config{URL: p.cfg.URL, Queue: subscription}), 2)
}

func TestRabbitMQ_RefusesAQueueThatWouldLoseOrReorder(t *testing.T) {
	t.Parallel()
	p := realQueue(t, rabbitMQ(t), nil)
	_ = wantFailure(t, open(t, p.cfg), "x-single-active-consumer")
	_ = wantFailure(t, open(t, realQueue(t, rabbitMQ(t), map[string]any{"x-queue-type": "stream"}).cfg), "it is a stream")
	limited := realQueue(t, rabbitMQ(t), map[string]any{"x-queue-type": "quorum", "x-single-active-consumer": true})
	_ = wantFailure(t, open(t, limited.cfg), "delivery_limit_lifted")
	limited.cfg.DeliveryLimitLifted = true
	limited.send(t, "k")
	receive(t, open(t, limited.cfg), 1)
	_ = wantFailure(t, open(t, amqp10.Config{URL: p.cfg.URL, Queue: "missing"}), "create the queue")
	p.cfg.Shared = true
	p.send(t, "k")
	receive(t, open(t, p.cfg), 1)
}

func TestRabbitMQ_AttachesAnewBeforeTheConsumerTimeout(t *testing.T) {
	t.Parallel()
	p := realQueue(t, rabbitMQ(t), map[string]any{
		"x-queue-type": "quorum", "x-single-active-consumer": true, "x-delivery-limit": int32(-1), "x-consumer-timeout": int32(2000),
	})
	p.send(t, "k")
	c := open(t, p.cfg)
	held := receive(t, c, 1)[0]
	_ = wantFailure(t, c, "consumer timeout")
	<-held.Lost
	receive(t, c, 1)
}

func TestServiceBus_DoesNotUseUpTheDeliveryLimit(t *testing.T) {
	t.Parallel()
	bus, p := mockQueue(t, servicebustest.Config{Lock: 500 * time.Millisecond}, true) // it expires before its first renewal
	p.send(t, "k", "k", "k")
	breakUntilItStops(t, open(t, p.cfg), 1, func() {}, "MaxDeliveryCount")
	if last := bus.Messages("orders")[2]; last.Header.DeliveryCount > 3 {
		t.Errorf("a message that only waited has failed %d times", last.Header.DeliveryCount)
	}
}
