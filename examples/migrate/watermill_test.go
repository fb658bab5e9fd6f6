package migrate

import (
	"context"
	"testing"
	"time"

	"github.com/ThreeDotsLabs/watermill"
	wmnats "github.com/ThreeDotsLabs/watermill-nats/v2/pkg/nats"
	wmsql "github.com/ThreeDotsLabs/watermill-sql/v4/pkg/sql"
	"github.com/ThreeDotsLabs/watermill/components/forwarder"
	wm "github.com/ThreeDotsLabs/watermill/message"
	"github.com/jackc/pgx/v5"

	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

const uuidHeader = "_watermill_message_uuid"

func TestWatermill(t *testing.T) {
	t.Parallel()
	pg := testenv.Postgres(t)
	s := &story{pg: pg, url: pg.Database(t), guide: readGuide(t, "From Watermill's forwarder"), route: relay.Route{Format: "watermill"}}
	initialize(t, s.url)
	s.write = publishForwarded
	s.old = func(ctx context.Context, deliver func(message)) error { return forward(ctx, s, deliver) }
	s.left = func(ctx context.Context) (int, error) { return s.count(ctx, s.guide.step(t, "what is left")) }
	s.read = func(e relay.Event) message {
		if e.ContentType != "" {
			t.Errorf("content type %q: a consumer would find it among the metadata", e.ContentType)
		}
		return received(e.Headers[uuidHeader], e.Destination, list(e.Headers, uuidHeader), e.Payload)
	}
	s.want = func(f fact) message {
		return message{fact: f, topic: "orders", headers: "key=" + f.key + " name=OrderChanged", payload: f.payload()}
	}
	s.run(t)
}

// initialize makes Watermill's tables, as the first start of a forwarder does.
func initialize(t *testing.T, url string) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	testutil.Must(t, err)
	defer conn.Close(context.WithoutCancel(t.Context())) // everything was committed
	sub, err := wmsql.NewSubscriber(wmsql.BeginnerFromPgx(conn), subscriberConfig(), watermill.NopLogger{})
	testutil.Must(t, err)
	testutil.Must(t, sub.SubscribeInitialize("events"))
	testutil.Must(t, sub.Close())
}

func subscriberConfig() wmsql.SubscriberConfig {
	return wmsql.SubscriberConfig{
		SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}, OffsetsAdapter: wmsql.DefaultPostgreSQLOffsetsAdapter{},
		PollInterval: 5 * time.Millisecond,
	}
}

// publishForwarded is the application as Watermill's documentation has it.
func publishForwarded(_ context.Context, tx pgx.Tx, f fact) error {
	inTx, err := wmsql.NewPublisher(wmsql.TxFromPgx(tx), wmsql.PublisherConfig{SchemaAdapter: wmsql.DefaultPostgreSQLSchema{}}, watermill.NopLogger{})
	if err != nil {
		return err
	}
	msg := wm.NewMessage(f.id, []byte(f.payload()))
	msg.Metadata = wm.Metadata{"key": f.key, "name": "OrderChanged"}
	return forwarder.NewPublisher(inTx, forwarder.PublisherConfig{ForwarderTopic: "events"}).Publish("orders", msg)
}

// forward runs Watermill's own forwarder.
func forward(ctx context.Context, s *story, deliver func(message)) error {
	sub, err := wmsql.NewSubscriber(wmsql.BeginnerFromPgx(s.pool), subscriberConfig(), watermill.NopLogger{})
	if err != nil {
		return err
	}
	f, err := forwarder.NewForwarder(sub, publisherFunc(func(topic string, msg *wm.Message) error {
		sent, err := (&wmnats.NATSMarshaler{}).Marshal(topic, msg)
		if err != nil {
			return err
		}
		headers := map[string]string{}
		for name, values := range sent.Header {
			headers[name] = values[0]
		}
		deliver(received(headers[uuidHeader], sent.Subject, list(headers, uuidHeader), sent.Data))
		return nil
	}), watermill.NopLogger{}, forwarder.Config{ForwarderTopic: "events"})
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() { done <- f.Run(context.WithoutCancel(ctx)) }()
	<-f.Running()
	<-ctx.Done()
	if err := f.Close(); err != nil {
		return err
	}
	return <-done
}

type publisherFunc func(topic string, msg *wm.Message) error

func (f publisherFunc) Publish(topic string, messages ...*wm.Message) error {
	for _, msg := range messages {
		if err := f(topic, msg); err != nil {
			return err
		}
	}
	return nil
}

func (publisherFunc) Close() error { return nil }
