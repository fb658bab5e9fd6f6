package pubsub_test

import (
	"context"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"
	"google.golang.org/grpc/codes"

	broker "github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/broker/pubsub/consumer/pubsub"
	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/consumer/consumertest"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
)

const (
	topic        = "projects/shop/topics/orders"
	subscription = "projects/shop/subscriptions/billing"
)

func TestMain(m *testing.M) {
	pstest.SetMinAckDeadline(time.Second)
	// With this variable, the SDK never probes for a metadata server beyond loopback.
	if err := os.Setenv("GCE_METADATA_HOST", "127.0.0.1:0"); err != nil {
		panic(err)
	}
	os.Exit(leaktest.Run(m))
}

// noWait saves the half second that the fake server sleeps in each empty pull.
type noWait struct{}

func (noWait) React(request any) (handled bool, response any, err error) {
	request.(*pubsubpb.PullRequest).ReturnImmediately = true //nolint:staticcheck // the fake has no other switch
	return false, nil, nil
}

func newServer(t testing.TB, options ...pstest.ServerReactorOption) *pstest.Server {
	t.Helper()
	server := pstest.NewServer(append(options, pstest.ServerReactorOption{FuncName: "Pull", Reactor: noWait{}})...)
	t.Cleanup(func() {
		// Only this ends the subscription's goroutine.
		_, _ = server.GServer.DeleteSubscription(context.Background(), &pubsubpb.DeleteSubscriptionRequest{Subscription: subscription})
		_ = server.Close()
	})
	_, err := server.GServer.CreateTopic(t.Context(), &pubsubpb.Topic{Name: topic})
	testutil.Must(t, err)
	return server
}

func subscribe(t testing.TB, server *pstest.Server, s *pubsubpb.Subscription) {
	t.Helper()
	s.Name, s.Topic, s.AckDeadlineSeconds = subscription, topic, 2
	_, err := server.GServer.CreateSubscription(t.Context(), s)
	testutil.Must(t, err)
}

func emulator(addr string) broker.Config {
	return broker.Config{URL: "pubsub://shop", Emulator: addr, ConnectTimeout: time.Minute}
}

func open(t testing.TB, addr string) *pubsub.Client {
	t.Helper()
	c, err := pubsub.New(pubsub.Config{PubSub: emulator(addr), Subscription: "billing", Lease: time.Second})
	testutil.Must(t, err)
	t.Cleanup(func() { c.Close(t.Context()) })
	return c
}

func TestClient(t *testing.T) {
	// The fake server's batch of a key is one message.
	consumertest.Run(t, consumertest.Harness{New: newSource, Caps: consumertest.Caps{Ordered: true, OneByOne: true, Tombstones: true}})
}

func newSource(t testing.TB) *consumertest.Source {
	server := newServer(t)
	subscribe(t, server, &pubsubpb.Subscription{EnableMessageOrdering: true})
	b, err := broker.New(emulator(server.Addr))
	testutil.Must(t, err)
	t.Cleanup(func() { b.Close(t.Context()) })
	proxies := map[consumer.Client]*testenv.FaultProxy{}
	return &consumertest.Source{
		Broker: b, Destination: "orders",
		Open: func(t testing.TB) consumer.Client {
			proxy := testenv.Proxy(t, server.Addr)
			c := open(t, proxy.Addr())
			proxies[c] = proxy
			return c
		},
		Kill: func(c consumer.Client) { proxies[c].Refuse() },
		Cut: func() {
			for _, p := range proxies {
				p.Cut()
			}
		},
	}
}

func refused(t *testing.T, c *pubsub.Client, want string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if deliveries, err := c.Receive(ctx, 1); err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("%d messages and error %v, want %q", len(deliveries), err, want)
	}
}

func TestReceive_RefusesUnsafeSubscriptions(t *testing.T) {
	for want, s := range map[string]*pubsubpb.Subscription{
		"--enable-message-ordering":         {},
		"--clear-dead-letter-policy":        {EnableMessageOrdering: true, DeadLetterPolicy: &pubsubpb.DeadLetterPolicy{DeadLetterTopic: topic, MaxDeliveryAttempts: 5}},
		"--no-enable-exactly-once-delivery": {EnableMessageOrdering: true, EnableExactlyOnceDelivery: true},
		"detached":                          {EnableMessageOrdering: true, Detached: true},
		"pushes":                            {EnableMessageOrdering: true, PushConfig: &pubsubpb.PushConfig{PushEndpoint: "https://localhost"}},
		"exports":                           {EnableMessageOrdering: true, BigqueryConfig: &pubsubpb.BigQueryConfig{Table: "orders"}},
	} {
		t.Run(want, func(t *testing.T) {
			server := newServer(t)
			subscribe(t, server, s)
			id := server.Publish(topic, []byte("a"), nil)
			refused(t, open(t, server.Addr), want)
			if n := server.Message(id).Deliveries; n != 0 {
				t.Errorf("%d deliveries before the refusal", n)
			}
		})
	}
}

func TestReceive_ChecksARecreatedSubscription(t *testing.T) {
	server := newServer(t)
	subscribe(t, server, &pubsubpb.Subscription{EnableMessageOrdering: true})
	server.Publish(topic, []byte("a"), nil)
	c := open(t, server.Addr)
	_, err := c.Receive(t.Context(), 1)
	testutil.Must(t, err)
	_, err = server.GServer.DeleteSubscription(t.Context(), &pubsubpb.DeleteSubscriptionRequest{Subscription: subscription})
	testutil.Must(t, err)
	refused(t, c, "not found")
	subscribe(t, server, &pubsubpb.Subscription{})
	refused(t, c, "ordering is off")
}

// orphaned describes a subscription as the service does after its topic was deleted.
type orphaned struct{}

func (orphaned) React(any) (handled bool, response any, err error) {
	return true, &pubsubpb.Subscription{Topic: "_deleted-topic_", EnableMessageOrdering: true}, nil
}

func TestReceive_ReportsADeletedTopicAfterItsBacklog(t *testing.T) {
	server := newServer(t, pstest.ServerReactorOption{FuncName: "GetSubscription", Reactor: orphaned{}})
	subscribe(t, server, &pubsubpb.Subscription{})
	server.Publish(topic, []byte("a"), nil)
	c := open(t, server.Addr)
	deliveries, err := c.Receive(t.Context(), 1)
	testutil.Must(t, err)
	testutil.Must(t, deliveries[0].Receipt.Ack(t.Context()))
	refused(t, c, "topic was deleted")
}

func TestReceive_NamesTheRemedyForRefusedCredentials(t *testing.T) {
	for code, want := range map[codes.Code]string{codes.PermissionDenied: "roles/pubsub.viewer", codes.Unauthenticated: "credentials_file"} {
		refused(t, open(t, newServer(t, pstest.WithErrorInjection("GetSubscription", code, "no")).Addr), want)
	}
}

func TestReceive_ReturnsOnlyTheWritersHeaders(t *testing.T) {
	server := newServer(t)
	subscribe(t, server, &pubsubpb.Subscription{EnableMessageOrdering: true})
	server.Publish(topic, make([]byte, 5<<20), map[string]string{"googclient_schemaencoding": "JSON", "postrider-headers": `{"google-id":"7"}`})
	deliveries, err := open(t, server.Addr).Receive(t.Context(), 1)
	testutil.Must(t, err)
	if d := deliveries[0]; d.Topic != "orders" || len(d.Payload) != 5<<20 || !maps.Equal(d.Headers, map[string]string{"google-id": "7"}) {
		t.Errorf("topic %q, %d bytes, headers %v", d.Topic, len(d.Payload), d.Headers)
	}
}

func TestNew_ReportsEveryMistake(t *testing.T) {
	_, err := pubsub.New(pubsub.Config{Subscription: "a/b", Lease: time.Hour})
	for _, field := range []string{"url:", "subscription", "lease:"} {
		if err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("no %q in %v", field, err)
		}
	}
}

func TestReceipt_ReportsAFailure(t *testing.T) {
	server := newServer(t, pstest.WithErrorInjection("Acknowledge", codes.Internal, "no"), pstest.WithErrorInjection("ModifyAckDeadline", codes.Internal, "no"))
	subscribe(t, server, &pubsubpb.Subscription{EnableMessageOrdering: true})
	for _, closed := range []bool{false, true} {
		server.Publish(topic, []byte("a"), nil)
		c := open(t, server.Addr)
		deliveries, err := c.Receive(t.Context(), 1)
		testutil.Must(t, err)
		if closed {
			testutil.Must(t, c.Close(t.Context()))
		}
		r := deliveries[0].Receipt
		if errs := []error{c.Extend(t.Context(), []consumer.Receipt{r}), r.Ack(t.Context()), r.Return(t.Context())}; slices.Contains(errs, nil) {
			t.Errorf("closed %t: Extend, Ack and Return gave %v", closed, errs)
		}
	}
}
