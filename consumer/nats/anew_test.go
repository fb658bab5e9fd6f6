package nats_test

import (
	"context"
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// TestStreamMadeAnew: places of a new stream begin at 1 again. Its messages are no copies
// of those that are still in hand, and none is acknowledged by the answer to one of them.
func TestStreamMadeAnew(t *testing.T) {
	t.Parallel()
	js := connect(t, testenv.NATS(t).URL())
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	stream := "S" + rand.Text()
	c, err := nats.New(nats.Config{JetStream: js, Stream: stream, Consumer: "billing", AckWait: 2 * time.Second})
	testutil.Must(t, err)
	defer c.Close(ctx)
	first := func(text string) consumer.Delivery {
		t.Helper()
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: stream, Subjects: []string{stream}}); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(ctx, stream, []byte(text)); err != nil {
			t.Fatal(err)
		}
		for {
			got, err := c.Receive(ctx, 1)
			switch {
			case ctx.Err() != nil:
				t.Fatalf("%s never came: %v", text, err)
			case err != nil: // the consumer is gone, and made by the next call
				time.Sleep(50 * time.Millisecond)
			case string(got[0].Payload) != text:
				t.Fatalf("%s came, want %s", got[0].Payload, text)
			default:
				return got[0]
			}
		}
	}

	old := first("old")
	testutil.Must(t, js.DeleteStream(ctx, stream))
	fresh := first("fresh")
	if err := old.Receipt.Ack(ctx); err == nil {
		t.Error("the old message was acknowledged in the new stream")
	}
	testutil.Must(t, js.Conn().FlushWithContext(ctx))
	have, err := js.Consumer(ctx, stream, "billing")
	testutil.Must(t, err)
	if n := have.CachedInfo().NumAckPending; n != 1 {
		t.Errorf("%d messages wait for an acknowledgement, want 1", n)
	}
	if err := fresh.Receipt.Ack(ctx); err != nil {
		t.Error(err)
	}
}

// A process that stands by gets no message, so only the server's answers can end its outage.
func TestReceive_ReportsTheAnswerOfAnIdleStream(t *testing.T) {
	t.Parallel()
	js, stream := connect(t, testenv.NATS(t).URL()), "S"+rand.Text()
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream, Subjects: []string{stream}})
	testutil.Must(t, err)
	c, err := nats.New(nats.Config{JetStream: js, Stream: stream, Consumer: "billing"})
	testutil.Must(t, err)
	defer c.Close(t.Context())
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if _, err := c.Receive(outage.OnAnswer(ctx, cancel), 1); !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("no answer was reported: %v", err)
	}
}

func TestConsumer_CreationIsLoggedAndADeletedOneIsCreatedAgain(t *testing.T) {
	t.Parallel()
	js, stream := connect(t, testenv.NATS(t).URL()), "S"+rand.Text()
	var log testutil.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	ctx, stop := (&outage.Tracker{Log: log.Logger()}).Await(ctx)
	defer stop()
	_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: stream, Subjects: []string{stream + ".orders.*"}})
	testutil.Must(t, err)
	_, err = js.Publish(ctx, stream+".orders.placed", nil)
	testutil.Must(t, err)
	c, err := nats.New(nats.Config{JetStream: js, Stream: stream, Consumer: "billing", Shared: true})
	testutil.Must(t, err)
	defer c.Close(ctx)
	_, err = c.Receive(ctx, 1)
	testutil.Must(t, err)
	if !strings.Contains(log.String(), "durable consumer created") {
		t.Errorf("the log has %q", log.String())
	}

	testutil.Must(t, js.DeleteConsumer(ctx, stream, "billing"))
	_, err = js.Publish(ctx, stream+".orders.paid", []byte("later"))
	testutil.Must(t, err)
	for { // the first message was not acknowledged, and comes again
		got, err := c.Receive(ctx, 1)
		testutil.Must(t, ctx.Err())
		if err == nil && string(got[0].Payload) == "later" {
			break
		}
	}
	if !strings.Contains(log.String(), "events may be lost") {
		t.Errorf("the deletion is not reported in %q", log.String())
	}
}

func TestConsumer_MaxAckPendingYieldsToALimit(t *testing.T) {
	t.Parallel()
	js := pinningServer(t)
	for limit, want := range map[int]int{0: 3000, 500: 500} {
		name := "S" + rand.Text()
		stream, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, ConsumerLimits: jetstream.StreamConsumerLimits{MaxAckPending: limit}})
		testutil.Must(t, err)
		_, err = js.Publish(t.Context(), name, nil)
		testutil.Must(t, err)
		c, err := nats.New(nats.Config{JetStream: js, Stream: name, Consumer: "billing", MaxAckPending: 3000})
		testutil.Must(t, err)
		_, err = c.Receive(t.Context(), 1)
		testutil.Must(t, errors.Join(err, c.Close(t.Context())))
		created, err := stream.Consumer(t.Context(), "billing")
		testutil.Must(t, err)
		if got := created.CachedInfo().Config.MaxAckPending; got != want {
			t.Errorf("with a limit of %d, max_ack_pending is %d, want %d", limit, got, want)
		}
	}
}

func TestConsumer_AMistypedSubjectIsReported(t *testing.T) {
	t.Parallel()
	js, stream := connect(t, testenv.NATS(t).URL()), "S"+rand.Text()
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: stream, Subjects: []string{stream + ".orders.*"}})
	testutil.Must(t, err)
	for subject, mistyped := range map[string]bool{"orders.placed": false, "*.placed": false, ">": false, "odrers.>": true, "orders": true, "orders.a.b": true} {
		c, err := nats.New(nats.Config{JetStream: js, Stream: stream, Consumer: rand.Text(), Subjects: []string{stream + "." + subject}})
		testutil.Must(t, err)
		var log testutil.Buffer
		ctx, stop := (&outage.Tracker{Log: log.Logger()}).Await(t.Context())
		ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
		_, err = c.Receive(outage.OnAnswer(ctx, cancel), 1)
		stop()
		refused := ctx.Err() == nil // by a server before 2.10
		if reported := refused || strings.Contains(log.String(), "no such subject"); reported != mistyped {
			t.Errorf("%s: %v, and the log has %q", subject, err, log.String())
		}
		testutil.Must(t, c.Close(t.Context()))
	}
}

func TestConsumer_RecoversInAReplacedStreamThatItMayNotLookUp(t *testing.T) {
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{Extra: `authorization { users: [
		{ user: admin, password: a }, { user: app, password: x, permissions: { publish: { deny: "$JS.API.STREAM.INFO.>" } } } ] }`})
	admin := connect(t, "nats://admin:a@"+server.Addr())
	var log testutil.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ctx, stop := (&outage.Tracker{Log: log.Logger()}).Await(ctx)
	defer stop()
	c, err := nats.New(nats.Config{URL: "nats://app:x@" + server.Addr(), Stream: "orders", Consumer: "billing", Shared: true})
	testutil.Must(t, err)
	defer c.Close(ctx)
	fill := func(text string) {
		_, err := admin.CreateStream(ctx, jetstream.StreamConfig{Name: "orders"})
		testutil.Must(t, err)
		_, err = admin.Publish(ctx, "orders", []byte(text))
		testutil.Must(t, err)
	}
	fill("old")
	_, err = c.Receive(ctx, 1)
	testutil.Must(t, err)

	testutil.Must(t, admin.DeleteStream(ctx, "orders"))
	fill("fresh")
	got, err := c.Receive(ctx, 1)
	for err != nil && ctx.Err() == nil {
		got, err = c.Receive(ctx, 1)
	}
	testutil.Must(t, err)
	if string(got[0].Payload) != "fresh" || !strings.Contains(log.String(), "events may be lost") {
		t.Errorf("%s came, and the log has %q", got[0].Payload, log.String())
	}
}
