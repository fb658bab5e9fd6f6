package inbox

import (
	"context"
	"crypto/rand"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	gcp "cloud.google.com/go/pubsub/v2"
	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"github.com/eclipse/paho.golang/paho"
	_ "github.com/jackc/pgx/v5/stdlib"
	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/broker/redis"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// TestPages: what a page of docs/brokers prints is what runs here.
func TestPages(t *testing.T) {
	t.Parallel()
	const ownClient = "## With your own client\n"
	for name, heading := range map[string]string{"mqtt": "## Consuming from MQTT\n", "nats": "## Your own JetStream loop\n", "pubsub": ownClient, "redis": ownClient, "apply": "## In Go\n"} {
		file := "../../docs/brokers/" + name + ".md"
		if name == "apply" {
			file = "../../docs/guides/inbox.md"
		}
		page, err := os.ReadFile(file)
		testutil.Must(t, err)
		code, err := os.ReadFile(name + ".go")
		testutil.Must(t, err)
		_, section, _ := strings.Cut(string(page), heading)
		_, block, _ := strings.Cut(section, "```go\n")
		block, _, found := strings.Cut(block, "```")
		if !found || !strings.Contains(string(code), block) {
			t.Errorf("%s does not print examples/inbox/%s.go", file, name)
		}
	}
}

// story sends three events and a copy of the first, lets the consumer fail for want of a
// table, makes the table, and expects each event once and in order.
func story(t *testing.T, b relay.Broker, destination string, consume func(ctx context.Context, b *Billing) error) {
	t.Helper()
	db, err := sql.Open("pgx", testenv.Postgres(t).Database(t))
	testutil.Must(t, err)
	t.Cleanup(func() { db.Close() })
	var script strings.Builder
	testutil.Must(t, outbox.Print(&script, outbox.FormatSQL, outbox.Postgres, outbox.Names{}, outbox.MigrationOptions{InboxOnly: true}))
	if _, err := db.ExecContext(t.Context(), script.String()); err != nil {
		t.Fatal(err)
	}
	box, err := inbox.New(outbox.Postgres, inbox.Config{})
	testutil.Must(t, err)

	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- consume(ctx, &Billing{db, box}) }()
	for i, id := range []string{"1", "2", "3", "1"} {
		publish(t, b, destination, id, i)
	}
	if _, err := db.ExecContext(t.Context(), `CREATE TABLE invoices (n serial, order_id text, body text)`); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(3 * time.Minute); ; time.Sleep(20 * time.Millisecond) {
		var got string
		testutil.Must(t, db.QueryRowContext(t.Context(), `SELECT coalesce(string_agg(order_id || body, ' ' ORDER BY n), '') FROM invoices`).Scan(&got))
		if got == "order 1 order 2 order 3" {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("applied %q", got)
		}
	}
	cancel()
	t.Logf("the consumer ended: %v", <-ended)
}

// name is one that no other test has on a server that they share.
func name() string { return "t" + strings.ToLower(rand.Text()) }

func publish(t *testing.T, b relay.Broker, destination, id string, n int) {
	t.Helper()
	enc, err := wire.New(wire.CloudEvents, "")
	testutil.Must(t, err)
	m, err := enc.Encode(&wire.Event{Identity: id, Database: "shop", Topic: "orders", Key: "order", ContentType: "text/plain", Payload: []byte(" " + id)})
	testutil.Must(t, err)
	e := relay.Event{
		Identity: id, DedupID: fmt.Sprint(id, "#", n), Database: "shop", Topic: "orders", Key: "order",
		Destination: destination, ContentType: m.ContentType, Headers: m.Headers, Payload: m.Payload,
	}
	for deadline := time.Now().Add(3 * time.Minute); ; {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		err := b.Publish(ctx, []relay.Event{e})[0]
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

func TestNATS(t *testing.T) {
	t.Parallel()
	url := testenv.NATS(t).URL()
	b, err := nats.New(nats.Config{URL: url, CreateStream: true})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(context.WithoutCancel(t.Context())) })
	nc, err := natsgo.Connect(url, natsgo.Timeout(3*time.Minute))
	testutil.Must(t, err)
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(3*time.Minute))
	testutil.Must(t, err)
	subject := name()
	publish(t, b, subject, "1", 9) // makes the stream
	c, err := js.CreateConsumer(t.Context(), subject, jetstream.ConsumerConfig{
		Durable: "billing", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: 1,
	})
	testutil.Must(t, err)
	story(t, b, subject, func(ctx context.Context, b *Billing) error { return b.NATS(ctx, c) })
}

func TestRedis(t *testing.T) {
	t.Parallel()
	server := testenv.Redis(t)
	b, err := redis.New(redis.Config{URL: server.URL()})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(context.WithoutCancel(t.Context())) })
	client := server.Client(t)
	stream := name()
	testutil.Must(t, client.XGroupCreateMkStream(t.Context(), stream, "billing", "0").Err())
	story(t, b, stream, func(ctx context.Context, b *Billing) error { return b.Redis(ctx, client, stream, "billing", "one") })
}

func TestMQTT(t *testing.T) {
	t.Parallel()
	server := testenv.Mosquitto(t)
	b, err := mqtt.New(mqtt.Config{URL: server.URL()})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(context.WithoutCancel(t.Context())) })
	connected, topic := make(chan struct{}), name()
	story(t, after{b, connected}, topic+"/orders", func(ctx context.Context, b *Billing) error {
		return consumeMQTT(ctx, server.Addr(), topic, connected, b.MQTT(ctx))
	})
}

func TestMQTT_AnEventThatFailsAtTheStopComesAgain(t *testing.T) {
	t.Parallel()
	server, topic := testenv.Mosquitto(t), name()
	b, err := mqtt.New(mqtt.Config{URL: server.URL()})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(context.WithoutCancel(t.Context())) })
	db, err := sql.Open("pgx", "")
	testutil.Must(t, err)
	_ = db.Close() // so that every event fails
	for round := range 2 {
		ctx, stop := context.WithTimeout(t.Context(), 3*time.Minute)
		subscribed, ended := make(chan struct{}), make(chan error, 1)
		go func() {
			ended <- consumeMQTT(ctx, server.Addr(), topic, subscribed, func(r paho.PublishReceived) (bool, error) {
				stop()
				return (&Billing{DB: db}).MQTT(ctx)(r)
			})
		}()
		if round == 0 {
			publish(t, after{b, subscribed}, topic+"/orders", "1", 0)
		}
		if err := <-ended; !errors.Is(ctx.Err(), context.Canceled) {
			t.Errorf("connection %d did not get the event: %v", round, err)
		}
		stop()
	}
}

// consumeMQTT receives in the topic's own session until ctx ends.
func consumeMQTT(ctx context.Context, addr, topic string, subscribed chan struct{}, handle func(paho.PublishReceived) (bool, error)) error {
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	client := paho.NewClient(paho.ClientConfig{
		Conn: conn, PacketTimeout: 3 * time.Minute,
		EnableManualAcknowledgment: true, OnPublishReceived: []func(paho.PublishReceived) (bool, error){handle},
	})
	session := uint32(3600)
	if _, err := client.Connect(ctx, &paho.Connect{ClientID: topic, KeepAlive: 30, Properties: &paho.ConnectProperties{SessionExpiryInterval: &session}}); err != nil {
		return err
	}
	_, err = client.Subscribe(ctx, &paho.Subscribe{Subscriptions: []paho.SubscribeOptions{{Topic: topic + "/#", QoS: 1}}})
	close(subscribed)
	if err == nil {
		<-ctx.Done()
	}
	return errors.Join(err, client.Disconnect(&paho.Disconnect{}))
}

// after publishes when somebody has subscribed: MQTT keeps nothing for those to come.
type after struct {
	relay.Broker
	subscribed chan struct{}
}

func (a after) Publish(ctx context.Context, events []relay.Event) []error {
	<-a.subscribed
	return a.Broker.Publish(ctx, events)
}

func TestPubSub(t *testing.T) {
	t.Parallel()
	server := pstest.NewServer()
	t.Cleanup(func() { server.Close() })
	if _, err := server.GServer.CreateTopic(t.Context(), &pubsubpb.Topic{Name: "projects/shop/topics/orders"}); err != nil {
		t.Fatal(err)
	}
	if _, err := server.GServer.CreateSubscription(t.Context(), &pubsubpb.Subscription{
		Name: "projects/shop/subscriptions/billing", Topic: "projects/shop/topics/orders", EnableMessageOrdering: true, AckDeadlineSeconds: 10,
	}); err != nil {
		t.Fatal(err)
	}
	b, err := pubsub.New(pubsub.Config{URL: "pubsub://shop", Emulator: server.Addr})
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(context.WithoutCancel(t.Context())) })
	client, err := gcp.NewClient(t.Context(), "shop", option.WithEndpoint(server.Addr), option.WithoutAuthentication(),
		option.WithGRPCDialOption(grpc.WithTransportCredentials(insecure.NewCredentials())))
	testutil.Must(t, err)
	t.Cleanup(func() { client.Close() })
	story(t, b, "orders", func(ctx context.Context, b *Billing) error { return b.PubSub(ctx, client.Subscriber("billing")) })
}
