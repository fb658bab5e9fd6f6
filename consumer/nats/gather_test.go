package nats_test

import (
	"context"
	"crypto/rand"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// The client keeps b and c back while a is with somebody else; then the stream drops a and
// b. The server counts fewer messages than are in hand, and always will.
func TestGather_AMessageThatTheStreamDroppedInHandHoldsNothingUp(t *testing.T) {
	t.Parallel()
	js := connect(t, testenv.NATS(t).URL())
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	must := func(err error) {
		t.Helper()
		testutil.Must(t, err)
	}
	name := "S" + rand.Text()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}})
	must(err)
	for _, text := range []string{"a", "b", "c"} {
		_, err := js.Publish(ctx, name, []byte(text))
		must(err)
	}
	other, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "billing", AckWait: time.Hour})
	must(err)
	_, err = other.Next(jetstream.FetchMaxWait(3 * time.Minute))
	must(err)

	c, err := nats.New(nats.Config{JetStream: serving{js, dropping{other, stream}}, Stream: name, Consumer: "billing"})
	must(err)
	got, err := c.Receive(ctx, 10)
	must(err)
	if len(got) != 2 || string(got[0].Payload) != "b" || string(got[1].Payload) != "c" {
		t.Errorf("received %v, want b and c", got)
	}
	must(c.Close(ctx))
}

// A predecessor has died with 200 messages, and a backlog follows them. The server answers each request
// with new messages until those are due again, and the client must keep all of them in memory.
func TestGather_TakesFewNewMessagesWhileItWaitsForOldOnes(t *testing.T) {
	t.Parallel()
	const orphans, backlog = 200, 1000
	js := pinningServer(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	name := "S" + rand.Text()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}})
	testutil.Must(t, err)
	for range backlog {
		_, err := js.Publish(ctx, name, nil)
		testutil.Must(t, err)
	}
	dead, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{
		Durable: "billing", AckWait: 2 * time.Second,
		PriorityPolicy: jetstream.PriorityPolicyPinned, PriorityGroups: []string{group}, PinnedTTL: time.Hour,
	})
	testutil.Must(t, err)
	batch, err := dead.Fetch(orphans, jetstream.FetchMaxWait(3*time.Minute), jetstream.FetchHeartbeat(time.Minute), jetstream.FetchPriorityGroup(group))
	testutil.Must(t, err)
	for range orphans {
		<-batch.Messages()
	}
	testutil.Must(t, stream.UnpinConsumer(ctx, "billing", group))

	c, err := nats.New(nats.Config{JetStream: js, Stream: name, Consumer: "billing"})
	testutil.Must(t, err)
	got, err := c.Receive(ctx, backlog)
	testutil.Must(t, err)
	if len(got) < orphans || len(got) == backlog {
		t.Errorf("the client has gathered %d of %d messages to get %d old ones", len(got), backlog, orphans)
	}
	testutil.Must(t, c.Close(ctx))
}

// Without a pin, a standing request is how a rival learns that it must hand its messages back.
func TestGather_WithoutAPinSoonHasARequestThatStands(t *testing.T) {
	t.Parallel()
	r := newRivalry(t, jetstream.ConsumerConfig{MaxAckPending: 200})
	for i := range 300 {
		r.publish(strconv.Itoa(i))
	}
	r.take("99")
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	c := r.client(func(fetches int) {
		if fetches == 0 {
			return
		}
		if info, err := r.rival.Info(r.ctx); err != nil || info.NumAckPending != 200 {
			t.Errorf("the first request has left room for new messages: %+v, %v", info, err)
		}
		cancel()
	})
	if got, err := c.Receive(ctx, 10); err == nil {
		t.Errorf("received %d messages while the rival has older ones", len(got))
	}
	r.must(c.Close(r.ctx))
}

// serving has one consumer.
type serving struct {
	jetstream.JetStream
	consumer jetstream.Consumer
}

func (s serving) Consumer(context.Context, string, string) (jetstream.Consumer, error) {
	return s.consumer, nil
}

// dropping purges two messages from the stream at the moment at which all three are out.
type dropping struct {
	jetstream.Consumer
	stream jetstream.Stream
}

func (d dropping) Info(ctx context.Context) (*jetstream.ConsumerInfo, error) {
	for {
		info, err := d.Consumer.Info(ctx)
		if err != nil || info.NumAckPending < 3 && info.NumWaiting == 0 {
			return info, err
		}
		if info.NumAckPending == 3 {
			if err := d.stream.Purge(ctx, jetstream.WithPurgeSequence(3)); err != nil {
				return nil, err
			}
		}
	}
}

// Fetch waits long: a message whose request has ended would stay out for the hour of AckWait.
func (d dropping) Fetch(n int, _ ...jetstream.FetchOpt) (jetstream.MessageBatch, error) {
	return d.Consumer.Fetch(n, jetstream.FetchMaxWait(3*time.Minute), jetstream.FetchHeartbeat(time.Minute))
}
