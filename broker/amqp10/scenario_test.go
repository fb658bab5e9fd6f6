package amqp10_test

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/amqp10"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/internal/contract/passive"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/internal/test/tier"
	"github.com/postrider/postrider/relay"
)

func publishTo(t *testing.T, b relay.Broker, destination string) error {
	return adaptertest.PublishOne(t, b, adaptertest.Event(rand.Text(), "k", destination, make([]byte, 10<<10)))
}

// wantFinding checks that CheckDestination reports the words, or nothing for "".
func wantFinding(t *testing.T, b *amqp10.Broker, destination, words string) {
	t.Helper()
	findings, err := b.CheckDestination(t.Context(), destination)
	if err != nil || (len(findings) > 0) != (words != "") || !strings.Contains(fmt.Sprint(findings), words) {
		t.Errorf("%s: %v, %v, want %q", destination, findings, err, words)
	}
}

// untilFailure publishes until that fails, and returns how many events were accepted.
func untilFailure(t *testing.T, b relay.Broker, destination string) (accepted int, err error) {
	for ; accepted < 100; accepted++ {
		if err = publishTo(t, b, destination); err != nil {
			break
		}
	}
	return accepted, err
}

func TestArtemis_ANewNameBecomesAQueueThatKeepsItsMessages(t *testing.T) {
	t.Parallel()
	s, name := artemis(t), "new."+rand.Text()
	b := newBroker(t, amqp10.Config{URL: strings.Replace(s.url, "@", "@"+testenv.UnusedAddr(t)+",", 1)}) // the second host answers
	testutil.Must(t, publishTo(t, b, name))
	if got := s.drain(t, name); len(got) != 1 || *got[0].Properties.GroupID != "k" {
		t.Errorf("%d messages, want one in the group of its key", len(got))
	}
	wantFinding(t, b, name, "")
	wantFinding(t, b, "topic://topic."+name, "send-to-dla-on-no-route")
	testutil.Must(t, publishTo(t, b, "topic."+name)) // without the prefix, that topic's address gets a queue
	if got := s.drain(t, "topic."+name); len(got) != 1 {
		t.Errorf("%d messages at the address of a topic without subscriptions", len(got))
	}
	wantClass(t, publishTo(t, b, "activemq.management"), errclass.Permanent, "command")
}

func TestArtemis_OutagesAreNotTheEventsFault(t *testing.T) {
	t.Parallel()
	s := artemis(t)
	b := newBroker(t, amqp10.Config{URL: s.url})
	wantClass(t, publishTo(t, b, "fixed.missing"), errclass.Unavailable, "create the queue")
	wantFinding(t, b, "fixed.missing", "create the queue")
	if found, err := b.CheckDestination(passive.With(t.Context()), "fixed.missing"); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("a passive check has attached a link, which can create a queue: %v, %v", found, err)
	}

	queue := s.queue(t, "fixed.", nil)
	testutil.Must(t, publishTo(t, b, queue))
	as := func(login string) *amqp10.Broker {
		return newBroker(t, amqp10.Config{URL: "amqp10://" + login + "@" + s.addr})
	}
	wantClass(t, publishTo(t, as("reader:reader-secret"), queue), errclass.Unavailable, "permissions")
	_, err := as("admin:wrong-secret").Check(t.Context())
	if wantClass(t, err, errclass.Unavailable, "the password"); strings.Contains(fmt.Sprint(err), "wrong-secret") {
		t.Errorf("%v shows the password", err)
	}

	conn := s.dial(t)
	defer conn.Close()
	testutil.Must(t, conn.DeleteQueue(queue))
	wantClass(t, publishTo(t, b, queue), errclass.Unavailable, "create the queue")
}

// Artemis keeps a large body in a file, but the headers must fit into one record of its journal.
func TestArtemis_OversizedHeadersAreTheEventsFault(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := artemis(t)
	b, queue := newBroker(t, amqp10.Config{URL: s.url}), s.queue(t, "q-", nil)
	e := adaptertest.Event("e", "k", queue, nil)
	e.Headers["note"] = strings.Repeat("x", 600_000)
	wantClass(t, adaptertest.PublishOne(t, b, e), errclass.Permanent, "smaller")
	testutil.Must(t, publishTo(t, b, queue))
}

// A full address refuses messages or stops giving credit. Either way, it has what it accepted.
func TestArtemis_AFullAddressLosesNothing(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := artemis(t)
	b, queue := newBroker(t, amqp10.Config{URL: s.url}), s.queue(t, "small.", nil)
	accepted, err := untilFailure(t, b, queue)
	wantClass(t, err, errclass.Unavailable, "is full")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	if err := b.Publish(ctx, []relay.Event{adaptertest.Event("e", "", queue, nil)})[0]; err == nil || relay.IsRejected(err) || relay.IsPermanent(err) {
		t.Errorf("after %d events: %v", accepted, err)
	}
	testutil.Must(t, publishTo(t, b, s.queue(t, "q-", nil)))
}

func TestRabbitMQ_S79_AnUnroutableMessageIsNotAccepted(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := rabbitMQ(t)
	b, queue, key := newBroker(t, amqp10.Config{URL: s.url}), s.queue(t, "a ü/%", nil), rand.Text()+"/a b"
	destination := "/exchanges/amq.direct/" + key
	wantClass(t, publishTo(t, b, destination), errclass.Unavailable, "bind a queue")
	if _, err := b.CheckDestination(t.Context(), destination); !errors.Is(err, errors.ErrUnsupported) {
		t.Errorf("check of an exchange: %v", err)
	}
	conn, err := amqp091.Dial(testenv.RabbitMQ(t).URL())
	testutil.Must(t, err)
	defer conn.Close()
	ch, err := conn.Channel()
	testutil.Must(t, err)
	testutil.Must(t, ch.QueueBind(queue, key, "amq.direct", false, nil))
	testutil.Must(t, publishTo(t, b, destination))
	testutil.Must(t, publishTo(t, b, "/queues/"+queue))
	if m, ok, err := ch.Get(queue, true); !ok || m.DeliveryMode != amqp091.Persistent || m.MessageCount != 1 || m.Headers["cloudEvents_id"] != m.MessageId {
		t.Errorf("over AMQP 0-9-1: %v, %v, %+v", ok, err, m.Headers)
	}
	wantFinding(t, b, queue, "")

	_, err = ch.QueueDelete(queue, false, false, false)
	testutil.Must(t, err)
	for range 3 { // on the old link and on new ones
		if err := publishTo(t, b, "/queues/"+queue); err == nil || relay.IsRejected(err) || relay.IsPermanent(err) {
			t.Errorf("to a deleted queue: %v", err)
		}
	}
	transient, err := ch.QueueDeclare("q-"+rand.Text(), false, false, false, false, nil)
	testutil.Must(t, err)
	wantFinding(t, b, transient.Name, "not durable")
	if err := publishTo(t, b, transient.Name); !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "accept_drops") {
		t.Errorf("to a queue that is not durable: %v", err)
	}
	testutil.Must(t, publishTo(t, newBroker(t, amqp10.Config{URL: s.url, AcceptDrops: true}), transient.Name))
}

func TestRabbitMQ_OutagesAreNotTheEventsFault(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	s := rabbitMQ(t)
	b := newBroker(t, amqp10.Config{URL: s.url})
	for _, missing := range []string{"missing", "/exchanges/missing/k"} {
		wantClass(t, publishTo(t, b, missing), errclass.Unavailable, "create the queue")
		wantFinding(t, b, missing, "create the queue")
	}
	for _, mistaken := range []string{"/management", "topic://a", "/exchanges//k", "/exchange/shop/orders"} {
		wantClass(t, publishTo(t, b, mistaken), errclass.Unavailable, "/exchanges/NAME/KEY")
	}
	for _, impossible := range []string{strings.Repeat("q", 256), "amq.rabbitmq.reply-to"} {
		wantClass(t, publishTo(t, b, impossible), errclass.Permanent, "")
	}
	accepted, err := untilFailure(t, b, s.queue(t, "q-", map[string]any{"x-max-length": int64(2), "x-overflow": "reject-publish"}))
	if wantClass(t, err, errclass.Unavailable, "full"); accepted != 2 {
		t.Errorf("%d events accepted by a queue for 2", accepted)
	}
	wantClass(t, publishTo(t, newBroker(t, amqp10.Config{URL: s.url + "/missing"}), "q"), errclass.Unavailable, "")
}

func TestRabbitMQ_TLSWithAClientCertificateAndAVhost(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	r := testenv.RabbitMQ(t)
	if r.TLSURL() == "" {
		t.Skip("a server that the environment names has no certificates")
	}
	cfg := amqp10.Config{URL: strings.Replace(r.TLSURL(), "amqps://", "amqp10s://", 1) + "/%2F", TLS: amqp10.TLS{CAFile: r.CAFile()}}
	cfg.TLS.CertFile, cfg.TLS.KeyFile = r.ClientCert()
	testutil.Must(t, publishTo(t, newBroker(t, cfg), rabbitMQ(t).queue(t, "q-", nil)))
	cfg.SASL = "EXTERNAL" // which this server does not offer
	wantClass(t, publishTo(t, newBroker(t, cfg), "q"), errclass.Unavailable, "option sasl")
}

func TestPublish_ASilentServerHoldsNoCall(t *testing.T) {
	t.Parallel()
	adaptertest.SilentServer(t, func(addr string) relay.Broker { return newBroker(t, amqp10.Config{URL: "amqp10://" + addr}) })
}
