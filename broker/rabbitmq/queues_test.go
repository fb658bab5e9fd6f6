package rabbitmq_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/rabbitmq"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func (f *far) delete(t testing.TB, queue string) {
	t.Helper()
	ch := f.channel(t)
	defer ch.Close()
	if _, err := ch.QueueDelete(queue, false, false, false); err != nil {
		t.Fatal(err)
	}
}

// TestCreateQueue: missing queues are made, again where they were removed; one that
// exists is left as it is, whatever its kind.
func TestCreateQueue(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	classic, quorum := far.queue(t, nil), "test-"+rand.Text()
	b := newBroker(t, rabbitmq.Config{URL: url, CreateQueue: true})
	events := []relay.Event{event("1", classic, nil), event("2", quorum, nil), event("3", quorum, nil), event("4", "", nil)}
	for i, err := range b.Publish(t.Context(), events) {
		if i < 3 && err != nil || i == 3 && !relay.IsPermanent(err) {
			t.Errorf("event %d: %v", i, err)
		}
	}
	if n := len(far.read(t, classic)) + len(far.read(t, quorum)); n != 3 {
		t.Errorf("%d messages, want 3", n)
	}
	if found, err := b.Check(t.Context()); err != nil || len(found) > 0 {
		t.Errorf("check of durable queues: %v, %v", found, err)
	}
	far.delete(t, quorum)
	deliver(t, b, event("5", quorum, nil))
}

// TestCreateQueue_Refused: what the server refused to make, however often, does not
// count towards the limit, so that the events leave when it is allowed.
func TestCreateQueue_Refused(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	user, queue := newUser(t, server, secret, ".*"), "test-"+rand.Text()
	b := newBroker(t, rabbitmq.Config{URL: "amqp://" + user + ":" + secret + "@" + server.Addr(), CreateQueue: true})
	for range 70 {
		if err := publishOne(t, b, event("e", queue, nil)); !relay.IsUnavailable(err) {
			t.Fatalf("without the right to make queues: %v, want unavailable", err)
		}
	}
	server.Eval(t, fmt.Sprintf(`rabbit_auth_backend_internal:set_permissions(<<%q>>, <<"/">>, <<".*">>, <<".*">>, <<"">>, <<"test">>).`, user))
	if err := publishOne(t, b, event("e", queue, nil)); err != nil {
		t.Error(err)
	}
}

// TestCheck_NotDurable: what a restart would lose is named.
func TestCheck_NotDurable(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	transient, gone := far.queue(t, amqp.Table{}), far.queue(t, amqp.Table{})
	b := newBroker(t, rabbitmq.Config{URL: url})
	deliver(t, b, event("1", transient, nil))
	redeclare(t, url, transient, false)
	deliver(t, b, event("2", gone, nil))
	far.delete(t, gone)
	found, err := b.Check(t.Context())
	if err != nil || len(found) != 2 {
		t.Fatalf("%v, %v, want two findings", found, err)
	}
	for _, f := range found {
		if !strings.Contains(f.Problem, transient) && !strings.Contains(f.Problem, gone) || f.Hint == "" {
			t.Errorf("%+v", f)
		}
	}
}

// TestCheckDestination: what can be told without an event is told, and none is left.
func TestCheckDestination(t *testing.T) {
	t.Parallel()
	server := testenv.RabbitMQ(t)
	far := &far{url: server.URL()}
	queue := far.queue(t, amqp.Table{})
	exchange := "check-" + rand.Text()
	testutil.Must(t, far.channel(t).ExchangeDeclare(exchange, amqp.ExchangeFanout, true, false, false, false, nil))
	testutil.Must(t, far.channel(t).QueueBind(queue, "", exchange, false, nil))
	b := newBroker(t, rabbitmq.Config{URL: server.URL()})
	limited := newBroker(t, rabbitmq.Config{URL: "amqp://" + newUser(t, server, secret, "^none$") + ":" + secret + "@" + server.Addr()})
	for _, c := range []struct {
		b                 *rabbitmq.Broker
		destination, want string
		unsure            bool
	}{
		{b, queue, "", false},
		{b, exchange + "/x", "", true},
		{b, queue + "-missing", "there is no queue", false},
		{b, exchange + "-missing/x", "there is no exchange", false},
		{b, "", "neither a queue", false},
		{limited, exchange + "/x", "no right to write", false},
		{limited, queue, "no right to write", false},
	} {
		found, err := c.b.CheckDestination(t.Context(), c.destination)
		if errors.Is(err, errors.ErrUnsupported) != c.unsure || err != nil && !c.unsure ||
			(len(found) > 0) != (c.want != "") || len(found) > 0 && (!strings.Contains(found[0].Problem, c.want) || found[0].Hint == "") {
			t.Errorf("%q: %v, %v, want %q", c.destination, found, err, c.want)
		}
	}
	making := newBroker(t, rabbitmq.Config{URL: server.URL(), CreateQueue: true})
	if found, err := making.CheckDestination(t.Context(), queue+"-missing"); err != nil || len(found) > 0 {
		t.Errorf("a queue that will be made: %v, %v", found, err)
	}
	if n := len(far.read(t, queue)); n > 0 {
		t.Errorf("a check left %d messages", n)
	}
}

func TestCheckDestination_DoesNotVouchForAFullQueue(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	queue := (&far{url: url}).queue(t, amqp.Table{amqp.QueueMaxLenArg: int64(1), amqp.QueueOverflowArg: amqp.QueueOverflowRejectPublish})
	b := newBroker(t, rabbitmq.Config{URL: url})
	deliver(t, b, event("e", queue, nil))
	if found, err := b.CheckDestination(t.Context(), queue); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("%v, %v, want no verdict", found, err)
	}
}

func TestQueueNames(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	serverNamed, err := (&far{url: url}).channel(t).QueueDeclare("", true, false, false, false, nil)
	testutil.Must(t, err)
	for _, create := range []bool{false, true} {
		b := newBroker(t, rabbitmq.Config{URL: url, CreateQueue: create})
		testutil.Must(t, publishOne(t, b, event("e", serverNamed.Name, nil)))
		if err := publishOne(t, b, event("e", "amq.orders", nil)); !relay.IsPermanent(err) || relay.HintOf(err) == "" {
			t.Errorf("create_queue %t: %v, want a permanent failure with a hint", create, err)
		}
		if found, err := b.CheckDestination(t.Context(), "amq.orders"); err != nil || len(found) != 1 || !strings.Contains(found[0].Hint, "amq.") {
			t.Errorf("create_queue %t: %v, %v, want a finding about the prefix", create, found, err)
		}
	}
	b := newBroker(t, rabbitmq.Config{URL: url, CreateQueue: true})
	for _, topic := range []string{strings.Repeat("q", 255), "注文 a/b\\c\n"} {
		testutil.Must(t, publishOne(t, b, event("e", b.EscapeTopic(topic), nil)))
	}
}

// The documentation warns of this: every retry adds a copy to the queues that have room.
func TestFullQueue_CausesDuplicatesInItsSiblings(t *testing.T) {
	t.Parallel()
	url := testenv.RabbitMQ(t).URL()
	far := &far{url: url}
	exchange, sibling := far.exchange(t, "fanout"), far.queue(t, nil)
	full := far.queue(t, amqp.Table{amqp.QueueMaxLenArg: 1, amqp.QueueOverflowArg: amqp.QueueOverflowRejectPublish})
	far.bind(t, sibling, "", exchange)
	far.bind(t, full, "", exchange)
	b := newBroker(t, rabbitmq.Config{URL: url})
	deliver(t, b, event("filler", full, nil))
	const tries = 3
	for range tries {
		if err := publishOne(t, b, event("e", exchange+"/", nil)); !relay.IsUnavailable(err) {
			t.Fatalf("%v, want unavailable", err)
		}
	}
	deliver(t, b, event("last", sibling, nil)) // confirmed after the copies
	if copies := len(far.read(t, sibling)) - 1; copies != tries {
		t.Errorf("%d copies after %d tries", copies, tries)
	}
}
