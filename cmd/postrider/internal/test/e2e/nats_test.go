package e2e

import (
	"context"
	"testing"
	"time"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

func TestNATS(t *testing.T) {
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{})
	b, err := nats.New(nats.Config{URL: server.URL(), CreateStream: true})
	testutil.Must(t, err)
	far{
		broker:  b,
		restart: func() { server.Kill(); server.Start() },
		consume: func(ctx context.Context, got func(message)) { consumeNATS(ctx, t, server.URL(), got) },
	}.run(t)
}

// From MariaDB.
func TestMariaDBToNATS(t *testing.T) {
	t.Parallel()
	server := testenv.StartNATS(t, testenv.NATSConfig{})
	b, err := nats.New(nats.Config{URL: server.URL(), CreateStream: true})
	testutil.Must(t, err)
	far{
		from:    newMariaDB(t, testenv.MariaDB(t)),
		broker:  b,
		restart: func() { server.Kill(); server.Start() },
		consume: func(ctx context.Context, got func(message)) { consumeNATS(ctx, t, server.URL(), got) },
	}.run(t)
}

// consumeNATS reads the stream that the broker makes, with an ordered consumer.
func consumeNATS(ctx context.Context, t *testing.T, url string, got func(message)) {
	nc, err := natsgo.Connect(url, natsgo.Timeout(time.Minute), natsgo.MaxReconnects(-1), natsgo.ReconnectWait(50*time.Millisecond))
	if err != nil {
		t.Error(err)
		return
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		t.Error(err)
		return
	}
	from := uint64(1)
	// The stream is there with the first event, and answers again some time after
	// a restart.
	for ; ctx.Err() == nil; pause(ctx) {
		c, err := js.OrderedConsumer(ctx, topic, jetstream.OrderedConsumerConfig{DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: from})
		if err != nil {
			continue
		}
		messages, err := c.Messages()
		if err != nil {
			continue
		}
		stop := context.AfterFunc(ctx, messages.Stop)
		for {
			msg, err := messages.Next()
			if err != nil {
				break
			}
			if meta, err := msg.Metadata(); err == nil {
				from = meta.Sequence.Stream + 1
			}
			headers := nats.Headers(msg.Headers())
			got(message{id: headers["ce-id"], key: headers["ce-subject"], payload: msg.Data()})
		}
		stop()
		messages.Stop()
	}
}
