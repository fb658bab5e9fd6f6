package rabbitmq_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

func event(id, destination string, payload []byte) relay.Event {
	return relay.Event{Identity: id, DedupID: id, Topic: "topic", Destination: destination, ContentType: "text/plain", Payload: payload}
}

var publishOne = adaptertest.PublishOne

// deliver sends until everything is accepted, as a relay does.
func deliver(t *testing.T, b *rabbitmq.Broker, events ...relay.Event) {
	t.Helper()
	for end := time.Now().Add(4 * time.Minute); ; time.Sleep(10 * time.Millisecond) {
		var left []relay.Event
		var last error
		for i, err := range b.Publish(t.Context(), events) {
			if relay.IsPermanent(err) || relay.IsRejected(err) {
				t.Fatalf("event %s: %v, want no failure of its own", events[i].Identity, err)
			}
			if err != nil {
				left, last = append(left, events[i]), err
			}
		}
		if events = left; len(events) == 0 {
			return
		}
		if time.Now().After(end) {
			t.Fatal(last)
		}
	}
}

// distinct is the number of different messages.
func distinct(messages []amqp.Delivery) int {
	ids := map[string]bool{}
	for _, m := range messages {
		ids[m.MessageId] = true
	}
	return len(ids)
}

// exchange declares a durable exchange with a name of its own.
func (f *far) exchange(t testing.TB, kind string) string {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	name := "test-" + rand.Text()[:12]
	ch := f.channel(t)
	defer ch.Close()
	testutil.Must(t, ch.ExchangeDeclare(name, kind, true, false, false, false, nil))
	return name
}

func (f *far) bind(t testing.TB, queue, key, exchange string) {
	t.Helper()
	f.mu.Lock()
	defer f.mu.Unlock()
	ch := f.channel(t)
	defer ch.Close()
	testutil.Must(t, ch.QueueBind(queue, key, exchange, false, nil))
}

// TestS71_ConfirmedNotSent: an event that the client has sent is not accepted
// before the server's confirm has come.
func TestS71_ConfirmedNotSent(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	proxy := testenv.Proxy(t, server.Addr())
	far := &far{url: server.URL()}
	queue := far.queue(t, nil)
	b := newBroker(t, rabbitmq.Config{URL: proxy.URL(t, server.URL())})
	deliver(t, b, event("warm", queue, nil))

	proxy.DropReplies()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	e := event("e", queue, []byte("x"))
	if err := b.Publish(ctx, []relay.Event{e})[0]; err == nil || relay.IsPermanent(err) || relay.IsRejected(err) {
		t.Errorf("without a confirm: %v, want an error of unknown fate", err)
	}
	proxy.Resume()
	deliver(t, b, e)
	if n := distinct(far.read(t, queue)); n != 2 {
		t.Errorf("%d messages, want 2", n)
	}
}

// TestS79_Unroutable: what no queue takes is confirmed by the server, and not
// accepted here. With a queue it passes.
func TestS79_Unroutable(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	exchange, queue := far.exchange(t, "direct"), far.queue(t, nil)
	b := newBroker(t, rabbitmq.Config{URL: url})
	far.bind(t, queue, "bound", exchange)

	events := make([]relay.Event, 20)
	for i := range events {
		key := "bound"
		if i%4 == 1 {
			key = "unbound"
		}
		events[i] = event(fmt.Sprint(i), exchange+"/"+key, nil)
	}
	for i, err := range b.Publish(t.Context(), events) {
		if i%4 != 1 {
			if err != nil {
				t.Errorf("event %d: %v", i, err)
			}
			continue
		}
		if !relay.IsUnavailable(err) || relay.HintOf(err) == "" || !strings.Contains(err.Error(), exchange) || !strings.Contains(err.Error(), "unbound") {
			t.Errorf("event %d: %v, want unavailable with a hint, exchange and routing key named", i, err)
		}
	}
	if err := publishOne(t, b, event("e", "no-such-queue-"+rand.Text(), nil)); !relay.IsUnavailable(err) {
		t.Errorf("queue that is not there: %v, want unavailable", err)
	}
	far.bind(t, queue, "unbound", exchange)
	deliver(t, b, events[1])
	if n := len(far.read(t, queue)); n != 16 {
		t.Errorf("%d messages, want 16", n)
	}
}

// TestS79_MissingExchange: it closes the channel, and takes no event of another
// exchange along.
func TestS79_MissingExchange(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	queue := far.queue(t, nil)
	b := newBroker(t, rabbitmq.Config{URL: url})
	events := make([]relay.Event, 100)
	for i := range events {
		events[i] = event(fmt.Sprint(i), queue, nil)
		events[i].Key = fmt.Sprint("key-", i%50)
	}
	events[40].Destination = "no-such-exchange-" + rand.Text() + "/x"
	for range 3 { // the connection goes on
		for i, err := range b.Publish(t.Context(), events) {
			switch i {
			case 40:
				if !relay.IsUnavailable(err) || relay.HintOf(err) == "" {
					t.Errorf("missing exchange: %v, want unavailable with a hint", err)
				}
			case 90:
				if !errors.Is(err, relay.ErrHeld) {
					t.Errorf("next of the key: %v, want it held", err)
				}
			default:
				if err != nil {
					t.Errorf("event %d: %v", i, err)
				}
			}
		}
	}
	if n := len(far.read(t, queue)); n != 3*98 {
		t.Errorf("%d messages, want %d", n, 3*98)
	}
}

// TestS80_Oversized: the server closes the channel of who sends too large a
// message. That event alone fails for good, its neighbours arrive, and the next
// one is refused before it is sent.
func TestS80_Oversized(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	url := server.URL()
	far := &far{url: url}
	queue := far.queue(t, nil)
	b := newBroker(t, rabbitmq.Config{URL: url})
	var events []relay.Event
	for i := range 101 {
		events = append(events, event(fmt.Sprint(i), queue, []byte("small")))
	}
	events[50].Payload = make([]byte, testenv.RabbitMQMaxMessage+1)
	errs := b.Publish(t.Context(), events)
	if !relay.IsPermanent(errs[50]) {
		t.Errorf("oversized event: %v, want it permanent", errs[50])
	}
	for i, err := range errs {
		if i != 50 && err != nil {
			t.Errorf("event %d: %v: it is small", i, err)
		}
	}
	if n := distinct(far.read(t, queue)); n != 100 {
		t.Errorf("%d different messages, want 100", n)
	}
	for i, err := range b.Publish(t.Context(), events) {
		if (i == 50) != relay.IsPermanent(err) || i != 50 && err != nil {
			t.Errorf("event %d, now that the limit is known: %v", i, err)
		}
	}
}

// TestS81_Headers: headers that do not fit one frame would close the connection.
func TestS81_Headers(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	queue := far.queue(t, nil)
	b := newBroker(t, rabbitmq.Config{URL: url})
	const frame = 128 << 10
	// size is that of all headers in the frame, beside the frame's own 29 bytes,
	// the content type's 10 and the id's 1.
	with := func(id string, size int) relay.Event {
		e := event(id, queue, nil)
		e.Headers = map[string]string{"trace": strings.Repeat("x", size-len("trace")-6)}
		return e
	}
	events := []relay.Event{
		with("0", 100), with("1", 200<<10), with("2", frame-29-10-1), with("3", frame-29-10), with("4", 100),
	}
	for i, err := range b.Publish(t.Context(), events) {
		if large := i == 1 || i == 3; large != relay.IsPermanent(err) || !large && err != nil {
			t.Errorf("event %d: %v, want permanent: %v", i, err, large)
		}
	}
	for name, value := range map[string]string{strings.Repeat("n", 256): "v", "CC": "other", "BCC": "other", "cloudEvents_id": "mine"} {
		e := event("name", queue, nil)
		e.Headers = map[string]string{name: value}
		if err := publishOne(t, b, e); !relay.IsPermanent(err) {
			t.Errorf("header %.20s: %v, want permanent", name, err)
		}
	}
	if n := len(far.read(t, queue)); n != 3 {
		t.Errorf("%d messages, want 3", n)
	}
}

// TestS85_AddressTokens: whatever a key holds, its event ends under the encoded
// routing key or is refused for good, and the connection stays up.
func TestS85_AddressTokens(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	exchange, queue := far.exchange(t, "topic"), far.queue(t, nil)
	far.bind(t, queue, "orders.*", exchange)
	b := newBroker(t, rabbitmq.Config{URL: url})
	address, err := wire.ParseTemplate(exchange + "/{topic}.{key}")
	testutil.Must(t, err)
	keys := []string{
		" ", "\t", "\r", "\n", "*", ">", "#", "+", ".", "", "..", "a b", "a.b", "a/b", "/", "%", "%2F", "ü", "\xff", "\x00",
		"$JS.x", "$SYS", "amq.rabbitmq.reply-to.x", strings.Repeat("k", 248), strings.Repeat("k", 249), strings.Repeat(" ", 64<<10),
	}
	want := 0
	for i, key := range keys {
		destination, err := address.Expand(&wire.Event{Topic: "orders", Key: key}, b)
		testutil.Must(t, err)
		e := event(fmt.Sprint(i), destination, []byte(key))
		e.Key = key
		err = publishOne(t, b, e)
		if long := len(key) > 248; long != relay.IsPermanent(err) || !long && err != nil {
			t.Errorf("key %.20q: %v, want permanent: %v", key, err, long)
		}
		if err == nil {
			want++
		}
	}
	got := far.read(t, queue)
	if len(got) != want {
		t.Errorf("%d messages, want %d", len(got), want)
	}
	for _, m := range got {
		_, last, _ := strings.Cut(m.RoutingKey, ".")
		if key := rabbitmq.UnescapeToken(last); !bytes.Equal([]byte(key), m.Body) {
			t.Errorf("routing key %q gives the key %q, want %q", m.RoutingKey, key, m.Body)
		}
	}
	for _, destination := range []string{"", "/", "amq.rabbitmq.reply-to.x"} {
		if err := publishOne(t, b, event("bad", destination, nil)); !relay.IsPermanent(err) {
			t.Errorf("destination %q: %v, want permanent", destination, err)
		}
	}
}

func TestPublish_AStalledEventFailsNoUnsentEvent(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	proxy := testenv.Proxy(t, server.Addr())
	d := newTarget(t, server.URL(), rabbitmq.Config{URL: proxy.URL(t, server.URL()), MaxPending: 1})
	adaptertest.StalledEvent(t, d.Broker, event("e", d.Destination, nil), proxy.DropReplies)
}
