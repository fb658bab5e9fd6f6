package amqp10_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"reflect"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/amqp10"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// oneConsumer is the setting of an Artemis queue that the manual asks for.
var oneConsumer = map[string]any{"max-consumers": 1}

// waiter is a call of Receive in the background, with the context that a consumer gives it.
type waiter struct {
	log testutil.Buffer
	// answered is closed when the client has reported that the source works.
	answered chan struct{}
	// done is closed when the fields below are set.
	done       chan struct{}
	deliveries []consumer.Delivery
	err        error
}

func startWaiter(ctx context.Context, t *testing.T, c consumer.Client) *waiter {
	t.Helper()
	w := &waiter{answered: make(chan struct{}), done: make(chan struct{})}
	ctx, cancel := context.WithTimeout(ctx, patience)
	ctx, stop := (&outage.Tracker{Log: w.log.Logger()}).Await(ctx)
	answered := w.answered
	ctx = outage.OnAnswer(ctx, func() {
		if answered != nil {
			close(answered)
			answered = nil
		}
	})
	go func() {
		defer close(w.done)
		defer cancel()
		defer stop()
		w.deliveries, w.err = c.Receive(ctx, 1)
	}()
	select {
	case <-w.answered:
	case <-w.done:
		testutil.Must(t, w.err)
	}
	return w
}

// first waits for the call, and returns the payload of its message.
func (w *waiter) first(t *testing.T) string {
	t.Helper()
	<-w.done
	testutil.Must(t, w.err)
	return string(w.deliveries[0].Payload)
}

func TestArtemis_AStandbyIsHealthyAndTakesOverInOrder(t *testing.T) {
	t.Parallel()
	p := realQueue(t, testenv.Artemis(t).URL(), oneConsumer)
	proxy := testenv.Proxy(t, p.addr)
	p.send(t, "k", "k")
	active := startWaiter(t.Context(), t, open(t, amqp10.Config{URL: p.url(proxy.Addr()), Queue: p.cfg.Queue}))
	if got := active.first(t); got != "0" || strings.Contains(active.log.String(), "WARN") {
		t.Errorf("the first client received %q and logged %q", got, active.log.String())
	}

	c := open(t, p.cfg)
	standby := startWaiter(t.Context(), t, c)
	proxy.Refuse()
	if got := standby.first(t) + string(receive(t, c, 1)[0].Payload); got != "01" {
		t.Errorf("the standby received %q", got)
	}
	if log := standby.log.String(); strings.Count(log, "standing by") != 1 || !strings.Contains(log, "taking over") || strings.Contains(log, "WARN") {
		t.Errorf("the standby logged:\n%s", log)
	}
}

func TestArtemis_AStandbyCloses(t *testing.T) {
	t.Parallel()
	p := realQueue(t, testenv.Artemis(t).URL(), oneConsumer)
	p.send(t, "k")
	receive(t, open(t, p.cfg), 1)
	ctx, cancel := context.WithCancel(t.Context())
	c := open(t, p.cfg)
	standby := startWaiter(ctx, t, c)
	cancel()
	<-standby.done
	if len(standby.deliveries) > 0 {
		t.Error("both clients received")
	}
	testutil.Must(t, c.Close(t.Context()))
}

// A session that each refusal left open would use up the connection's channels within a day. This test
// counts the goroutines of all sessions, so it does not run in parallel.
func TestArtemis_AStandbyKeepsNoSessions(t *testing.T) {
	p := realQueue(t, testenv.Artemis(t).URL(), oneConsumer)
	p.send(t, "k")
	receive(t, open(t, p.cfg), 1)
	standby, refusals := open(t, p.cfg), make(chan struct{}, 10)
	ctx, cancel := context.WithCancel(t.Context())
	var waiting sync.WaitGroup
	defer waiting.Wait()
	defer cancel()
	waiting.Go(func() { _, _ = standby.Receive(outage.OnAnswer(ctx, func() { refusals <- struct{}{} }), 1) })
	sessionsAfterRefusal := func() int {
		<-refusals
		stacks := make([]byte, 1<<20)
		return strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "(*Session).mux(")
	}
	before := sessionsAfterRefusal()
	sessionsAfterRefusal()
	if after := sessionsAfterRefusal(); before == 0 || after > before+1 { // the last may still be closing
		t.Errorf("two refusals have turned %d sessions into %d", before, after)
	}
}

func TestArtemis_AStandbyReportsADeletedQueue(t *testing.T) {
	t.Parallel()
	cfg := amqp10.Config{URL: testenv.Artemis(t).URL(), Queue: "fixed." + rand.Text()}
	conn, err := amqp10conn.Dial(t.Context(), amqp10conn.Settings{URL: cfg.URL, Timeout: patience})
	testutil.Must(t, err)
	defer conn.Close()
	testutil.Must(t, conn.CreateQueue(cfg.Queue, map[string]any{"max-consumers": 0}))
	standby := startWaiter(t.Context(), t, open(t, cfg))
	testutil.Must(t, conn.DeleteQueue(cfg.Queue))
	if <-standby.done; !strings.Contains(fmt.Sprint(standby.err), "not-found") {
		t.Errorf("the standby returned %v", standby.err)
	}
}

// A slow machine only lengthens the time, so it cannot fail this test.
func TestArtemis_ANewConsumerLetsTheServerFinishWithTheLast(t *testing.T) {
	t.Parallel()
	p := realQueue(t, testenv.Artemis(t).URL(), oneConsumer)
	p.send(t, "k")
	c, began := open(t, p.cfg), time.Now()
	receive(t, c, 1)
	if took := time.Since(began); took < 250*time.Millisecond {
		t.Errorf("the first message came after %s", took)
	}
}

func asReader(url string) string {
	return strings.Replace(url, "admin:admin-secret", "reader:reader-secret", 1)
}

func TestArtemis_AQueueForSeveralConsumersIsLimitedOrRefused(t *testing.T) {
	t.Parallel()
	for _, arguments := range []map[string]any{nil, {"exclusive": true}, {"max-consumers": 2}} {
		p := realQueue(t, testenv.Artemis(t).URL(), arguments)
		p.send(t, "k")
		reader := open(t, amqp10.Config{URL: asReader(p.cfg.URL), Queue: p.cfg.Queue})
		_ = wantFailure(t, reader, "max-consumers='1'")

		admin := open(t, p.cfg)
		receive(t, admin, 1)
		standby := startWaiter(t.Context(), t, reader)
		testutil.Must(t, admin.Close(t.Context()))
		if got, log := standby.first(t), standby.log.String(); got != "0" || !strings.Contains(log, "standing by") {
			t.Errorf("with %v, the second client received %q and logged %q", arguments, got, log)
		}
	}
}

func TestArtemis_MakingAQueueSafeKeepsItsOtherSettings(t *testing.T) {
	t.Parallel()
	cfg := amqp10.Config{URL: testenv.Artemis(t).URL(), Queue: "small." + rand.Text()}
	conn, err := amqp10conn.Dial(t.Context(), amqp10conn.Settings{URL: cfg.URL, Timeout: patience})
	testutil.Must(t, err)
	defer conn.Close()
	testutil.Must(t, conn.CreateQueue(cfg.Queue, map[string]any{"filter-string": "JMSXGroupID = 'wanted'"}))
	testutil.Must(t, conn.ChangeAddressSettings(cfg.Queue, map[string]any{"expiryAddress": "expired", "redeliveryDelay": 5000}))
	want, err := conn.AddressSettings(cfg.Queue)
	testutil.Must(t, err)
	want["maxDeliveryAttempts"], want["redeliveryDelay"] = json.Number("-1"), json.Number("0")

	w := startWaiter(t.Context(), t, open(t, cfg))
	place{url: func(string) string { return cfg.URL }, cfg: cfg}.send(t, "other", "wanted")
	if got := w.first(t); got != "1" {
		t.Errorf("received %q, which the queue's filter excludes", got)
	}
	if got, err := conn.AddressSettings(cfg.Queue); err != nil || !reflect.DeepEqual(got, want) || got["expiryAddress"] != "expired" {
		t.Errorf("the settings are %v, %v, want %v", got, err, want)
	}
}

// sharedAddress returns a place whose address has a second queue.
func sharedAddress(t *testing.T, subscription bool) (place, *amqp10conn.Conn) {
	t.Helper()
	p := realQueue(t, testenv.Artemis(t).URL(), oneConsumer)
	conn, err := amqp10conn.Dial(t.Context(), amqp10conn.Settings{URL: p.cfg.URL, Timeout: patience})
	testutil.Must(t, err)
	t.Cleanup(conn.Close)
	testutil.Must(t, conn.CreateQueue(rand.Text(), map[string]any{"address": p.cfg.Queue, "filter-string": "JMSXGroupID = 'other'"}))
	if subscription {
		name := rand.Text()
		testutil.Must(t, conn.CreateQueue(name, map[string]any{"address": p.cfg.Queue, "max-consumers": 1}))
		p.cfg.Queue += "::" + name
	}
	return p, conn
}

func TestArtemis_ASharedAddressKeepsItsSettingsAndItsMessages(t *testing.T) {
	t.Parallel()
	for _, subscription := range []bool{false, true} {
		p, conn := sharedAddress(t, subscription)
		want, err := conn.AddressSettings(p.cfg.Queue)
		testutil.Must(t, err)
		p.send(t, "a", "b", "c")
		proxy := testenv.Proxy(t, p.addr)
		breakUntilItStops(t, open(t, amqp10.Config{URL: p.url(proxy.Addr()), Queue: p.cfg.Queue}), 3, proxy.Cut, "max-delivery-attempts")
		if got, err := conn.AddressSettings(p.cfg.Queue); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("the settings of %s are %v, %v, want %v", p.cfg.Queue, got, err, want)
		}
	}
}

func TestArtemis_ASharedAddressThatWouldLoseOrReorderIsRefused(t *testing.T) {
	t.Parallel()
	p, conn := sharedAddress(t, false)
	testutil.Must(t, conn.ChangeAddressSettings(p.cfg.Queue, map[string]any{"maxDeliveryAttempts": 2, "redeliveryDelay": 5000}))
	if err := wantFailure(t, open(t, p.cfg), "a redelivery delay"); !strings.Contains(err.Error(), "a limit of 2") {
		t.Errorf("one objection is missing: %v", err)
	}
}

// The login may not manage the server, which removes a message after ten deliveries.
func TestArtemis_ALimitThatCannotBeReadIsNotUsedUp(t *testing.T) {
	t.Parallel()
	p := realQueue(t, testenv.Artemis(t).URL(), oneConsumer)
	p.send(t, "a", "b", "c")
	proxy := testenv.Proxy(t, p.addr)
	cfg := amqp10.Config{URL: asReader(p.url(proxy.Addr())), Queue: p.cfg.Queue}
	breakUntilItStops(t, open(t, cfg), 3, proxy.Cut, "max-delivery-attempts")
	restarted := open(t, cfg)
	for want := range 3 {
		d := receive(t, restarted, 1)[0]
		if testutil.Must(t, d.Receipt.Ack(t.Context())); string(d.Payload) != fmt.Sprint(want) {
			t.Fatalf("message %s in place of %d", d.Payload, want)
		}
	}
}

// breakUntilItStops takes all messages, and then breaks each connection that has brought one. It
// expects the client to stop, with a remedy, while the first message is still there.
func breakUntilItStops(t *testing.T, c consumer.Client, messages int, cut func(), remedy string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	held := receive(t, c, messages)
	for range 30 { // not every break counts
		if string(held[0].Payload) != "0" {
			t.Fatalf("message %s comes first", held[0].Payload)
		}
		cut()
		<-held[0].Lost
		var err error
		for held = nil; len(held) == 0; held, err = c.Receive(ctx, messages) {
			if testutil.Must(t, ctx.Err()); strings.Contains(fmt.Sprint(err), remedy) {
				return
			}
		}
	}
	t.Fatal("the client does not stop")
}

func TestArtemis_SeveralConsumersShareTheKeys(t *testing.T) {
	t.Parallel()
	p := realQueue(t, testenv.Artemis(t).URL(), nil)
	p.cfg.Prefetch, p.cfg.Shared = 1, true
	p.send(t, "a", "b")
	for _, key := range []string{"a", "b"} {
		if got := receive(t, open(t, p.cfg), 1)[0].Key; got != key {
			t.Errorf("received the key %q, want %q", got, key)
		}
	}
}
