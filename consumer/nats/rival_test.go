package nats_test

import (
	"context"
	"crypto/rand"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

// rivalry is a durable consumer that the client shares with a rival, which the test plays.
type rivalry struct {
	*testing.T
	ctx    context.Context //nolint:containedctx // the test's deadline
	js     jetstream.JetStream
	name   string
	stream jetstream.Stream
	rival  jetstream.Consumer
	fetch  []jetstream.FetchOpt
}

func newRivalry(t *testing.T, cfg jetstream.ConsumerConfig) *rivalry {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	t.Cleanup(cancel)
	r := &rivalry{T: t, ctx: ctx, js: connect(t, testenv.NATS(t).URL()), name: "S" + rand.Text()}
	var err error
	r.stream, err = r.js.CreateStream(ctx, jetstream.StreamConfig{Name: r.name, Subjects: []string{r.name}})
	r.must(err)
	cfg.Durable, cfg.AckWait = "billing", 10*time.Second
	r.rival, err = r.stream.CreateConsumer(ctx, cfg)
	r.must(err)
	r.fetch = []jetstream.FetchOpt{jetstream.FetchMaxWait(3 * time.Minute), jetstream.FetchHeartbeat(time.Minute)}
	for _, group := range cfg.PriorityGroups {
		r.fetch = append(r.fetch, jetstream.FetchPriorityGroup(group))
	}
	return r
}

const group = "postrider"

func pinningServer(t *testing.T) jetstream.JetStream {
	t.Helper()
	js := connect(t, testenv.NATS(t).URL())
	if version := js.Conn().ConnectedServerVersion(); !nats.Pins(version) {
		t.Skipf("nats-server %s pins no client", version)
	}
	return js
}

func newPinnedRivalry(t *testing.T) *rivalry {
	t.Helper()
	pinningServer(t)
	return newRivalry(t, jetstream.ConsumerConfig{PriorityPolicy: jetstream.PriorityPolicyPinned, PriorityGroups: []string{group}, PinnedTTL: time.Hour})
}

func (r *rivalry) must(err error) {
	r.Helper()
	testutil.Must(r, err)
}

func (r *rivalry) publish(text string) {
	r.Helper()
	_, err := r.js.Publish(r.ctx, r.name, []byte(text))
	r.must(err)
}

// take lets the rival receive messages until the given one comes.
func (r *rivalry) take(text string) jetstream.Msg {
	r.Helper()
	for r.ctx.Err() == nil {
		batch, err := r.rival.Fetch(1, r.fetch...)
		r.must(err)
		if m := <-batch.Messages(); m != nil && string(m.Data()) == text {
			return m
		}
	}
	r.Fatalf("the rival never received %s", text)
	return nil
}

// client returns a client that calls asking before each of its questions to the server.
func (r *rivalry) client(asking func(fetches int)) *nats.Client {
	r.Helper()
	own, err := r.stream.Consumer(r.ctx, "billing")
	r.must(err)
	c, err := nats.New(nats.Config{JetStream: serving{r.js, &observed{Consumer: own, asking: asking}}, Stream: r.name, Consumer: "billing"})
	r.must(err)
	return c
}

// receive returns what a client receives, up to the given message.
func (r *rivalry) receive(c *nats.Client, last string) (got []string) {
	r.Helper()
	for !slices.Contains(got, last) {
		deliveries, err := c.Receive(r.ctx, 10)
		r.must(err)
		for _, d := range deliveries {
			got = append(got, string(d.Payload))
		}
	}
	return got
}

type observed struct {
	jetstream.Consumer
	asking  func(fetches int)
	fetches int
}

func (o *observed) Info(ctx context.Context) (*jetstream.ConsumerInfo, error) {
	o.asking(o.fetches)
	return o.Consumer.Info(ctx)
}

func (o *observed) Fetch(n int, options ...jetstream.FetchOpt) (jetstream.MessageBatch, error) {
	o.fetches++
	return o.Consumer.Fetch(n, options...)
}

// A slow rival has a and b. The server redelivers a, and then the rival acknowledges it. The
// client holds one message and the server waits for one, but they are not the same.
func TestGather_ALateAcknowledgementHidesNoMissingMessage(t *testing.T) {
	t.Parallel()
	r := newRivalry(t, jetstream.ConsumerConfig{})
	r.publish("a")
	r.publish("b")
	a, b := r.take("a"), r.take("b")
	r.must(r.js.Conn().Publish(a.Reply(), []byte("-NAK"))) // as if its time had run out

	steps := []func(){
		func() { r.must(a.DoubleAck(r.ctx)) },
		func() { r.must(b.Nak()) },
	}
	publish := sync.OnceFunc(func() { r.publish("c") })
	c := r.client(func(fetches int) {
		if fetches > 0 && len(steps) > 0 {
			steps[0]()
			steps = steps[1:]
			publish()
		}
	})
	got := r.receive(c, "c")
	if got = slices.DeleteFunc(got, func(text string) bool { return text == "a" }); !slices.Equal(got, []string{"b", "c"}) {
		t.Errorf("besides the duplicate a, received %v, want b and c", got)
	}
	r.must(c.Close(r.ctx))
}

// The client keeps b back while the rival has a, and then the server pins the rival. If each
// kept its messages alive, both would wait for ever.
func TestGather_AClientThatLosesItsPinHandsBackWhatItKept(t *testing.T) {
	t.Parallel()
	r := newPinnedRivalry(t)
	r.publish("a")
	r.take("a")
	r.must(r.stream.UnpinConsumer(r.ctx, "billing", group))
	r.publish("b")

	holds, resume := make(chan struct{}), make(chan struct{})
	pause := sync.OnceFunc(func() { close(holds); <-resume })
	c := r.client(func(fetches int) {
		if fetches > 0 {
			pause()
		}
	})
	ctx, stop := context.WithCancel(r.ctx)
	var running sync.WaitGroup
	defer func() { stop(); running.Wait(); r.must(c.Close(r.ctx)) }()
	running.Go(func() {
		defer stop()
		if _, err := c.Receive(ctx, 10); err != nil && ctx.Err() == nil {
			t.Error(err)
		}
	})
	running.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			_ = c.Extend(ctx, nil)
		}
	})
	func() {
		defer close(resume)
		select {
		case <-holds:
		case <-ctx.Done():
			t.Fatal("the client never asked for messages")
		}
		r.must(r.stream.UnpinConsumer(r.ctx, "billing", group))
		r.publish("c")
		r.take("c")
	}()
	r.take("b")
}

// The server refuses a request for more messages than the consumer's max_batch.
func TestGather_AsksForNoMoreThanTheConsumerAllows(t *testing.T) {
	t.Parallel()
	r := newRivalry(t, jetstream.ConsumerConfig{MaxRequestBatch: 2})
	want := []string{"a", "b", "c", "d", "e"}
	var taken []jetstream.Msg
	for _, text := range want {
		r.publish(text)
		taken = append(taken, r.take(text))
	}
	for _, m := range taken {
		r.must(m.Nak())
	}
	c := r.client(func(int) {})
	r.publish("f")
	if got := r.receive(c, "f"); !slices.Equal(got, append(want, "f")) {
		t.Errorf("received %v, want a to f", got)
	}
	r.must(c.Close(r.ctx))
}

// first lets a new client receive the message a.
func (r *rivalry) first() (*nats.Client, consumer.Delivery) {
	r.Helper()
	c := r.client(func(int) {})
	r.publish("a")
	deliveries, err := c.Receive(r.ctx, 1)
	r.must(err)
	return c, deliveries[0]
}

// awaitLoss keeps a client receiving until it gives a delivery up.
func (r *rivalry) awaitLoss(c *nats.Client, d consumer.Delivery) {
	r.Helper()
	ctx, stop := context.WithCancel(r.ctx)
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	running.Go(func() {
		defer stop()
		if got, err := c.Receive(ctx, 10); ctx.Err() == nil {
			r.Errorf("received %d messages beside the rival: %v", len(got), err)
		}
	})
	select {
	case <-d.Lost:
	case <-ctx.Done():
		r.Fatal("the client kept its message")
	}
}

func TestPin_AClientThatLosesItGivesUpWhatItsCallerHas(t *testing.T) {
	t.Parallel()
	r := newPinnedRivalry(t)
	c, a := r.first()
	r.must(r.stream.UnpinConsumer(r.ctx, "billing", group))
	r.publish("b")
	b := r.take("b")
	r.awaitLoss(c, a)

	// The pin may come back before the caller has returned a.
	r.must(b.Nak())
	r.must(r.stream.UnpinConsumer(r.ctx, "billing", group))
	early, cancel := context.WithTimeout(r.ctx, 500*time.Millisecond)
	defer cancel()
	if got, _ := c.Receive(early, 10); len(got) > 0 {
		t.Fatalf("received %s while a was still to be returned", got[0].Payload)
	}
	r.must(a.Receipt.Return(r.ctx))
	if got := r.receive(c, "b"); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("received %v, want a and b", got)
	}
	r.must(c.Close(r.ctx))
}

func TestPin_AClientThatGetsItBackKeepsItsMessages(t *testing.T) {
	t.Parallel()
	r := newPinnedRivalry(t)
	c, a := r.first()
	r.must(r.stream.UnpinConsumer(r.ctx, "billing", group))
	r.publish("b")
	r.receive(c, "b")
	select {
	case <-a.Lost:
		t.Error("a was given up without a rival")
	default:
	}
	r.must(c.Close(r.ctx))
}

func TestPin_CloseRemovesOnlyTheClientsOwn(t *testing.T) {
	t.Parallel()
	for _, moved := range []bool{false, true} {
		r := newPinnedRivalry(t)
		c, a := r.first()
		r.must(a.Receipt.Ack(r.ctx))
		want := ""
		if moved {
			r.must(r.stream.UnpinConsumer(r.ctx, "billing", group))
			r.publish("b")
			want = r.take("b").Headers().Get("Nats-Pin-Id")
		}
		r.must(c.Close(r.ctx))
		info, err := r.rival.Info(r.ctx)
		r.must(err)
		if got := info.PriorityGroups[0].PinnedClientID; got != want {
			t.Errorf("the pin is %q, want %q", got, want)
		}
	}
}

// Without pins, a client notices its rival by a gap, and by the rival's waiting request.
func TestStandBy_GivesUpWhatTheCallerHas(t *testing.T) {
	t.Parallel()
	r := newRivalry(t, jetstream.ConsumerConfig{})
	var waiting jetstream.MessageBatch
	c := r.client(func(fetches int) {
		if fetches > 1 && waiting == nil {
			var err error
			if waiting, err = r.rival.Fetch(2, r.fetch...); err != nil {
				t.Error(err)
			}
		}
	})
	r.publish("a")
	deliveries, err := c.Receive(r.ctx, 1)
	r.must(err)
	r.publish("b")
	r.take("b")
	r.publish("c")
	r.awaitLoss(c, deliveries[0])
	r.must(deliveries[0].Receipt.Return(r.ctx))
	var got []string
	for m := range waiting.Messages() {
		got = append(got, string(m.Data()))
	}
	if slices.Sort(got); !slices.Equal(got, []string{"a", "c"}) {
		t.Errorf("the rival received %v, want a and c", got)
	}
	r.must(c.Close(r.ctx))
}
