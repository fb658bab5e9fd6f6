package pubsub_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"cloud.google.com/go/pubsub/v2/apiv1/pubsubpb"
	"cloud.google.com/go/pubsub/v2/pstest"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/pubsub"
	"github.com/postrider/postrider/relay"
)

// fake is the client library's own server, which can also refuse.
type fake struct {
	*pstest.Server
	// verdict looks at each request; an error of it is the answer.
	verdict  atomic.Pointer[func(*pubsubpb.PublishRequest) error]
	requests atomic.Int64
}

func newFake(t testing.TB, topics ...string) *fake {
	t.Helper()
	f := &fake{}
	f.Server = pstest.NewServer(pstest.ServerReactorOption{FuncName: "Publish", Reactor: f})
	t.Cleanup(func() { _ = f.Close() })
	for _, topic := range topics {
		f.create(t, topic)
	}
	return f
}

// create makes a topic with a subscription.
func (f *fake) create(t testing.TB, topic string) {
	t.Helper()
	f.createBare(t, topic)
	f.subscribe(t, topic)
}

func (f *fake) subscribe(t testing.TB, topic string) {
	t.Helper()
	wanted := &pubsubpb.Subscription{Name: "projects/shop/subscriptions/of-" + topic, Topic: "projects/shop/topics/" + topic}
	if _, err := f.GServer.CreateSubscription(context.Background(), wanted); err != nil {
		t.Fatal(err)
	}
}

func (f *fake) createBare(t testing.TB, topic string) {
	t.Helper()
	if _, err := f.GServer.CreateTopic(context.Background(), &pubsubpb.Topic{Name: "projects/shop/topics/" + topic}); err != nil {
		t.Fatal(err)
	}
}

// React is called by the server for each request.
func (f *fake) React(req any) (handled bool, ret any, err error) {
	f.requests.Add(1)
	if verdict := f.verdict.Load(); verdict != nil {
		err = (*verdict)(req.(*pubsubpb.PublishRequest))
	}
	return err != nil, &pubsubpb.PublishResponse{}, err
}

// answer makes the server refuse; nil lets it work again.
func (f *fake) answer(verdict func(*pubsubpb.PublishRequest) error) {
	if verdict == nil {
		f.verdict.Store(nil)
		return
	}
	f.verdict.Store(&verdict)
}

func (f *fake) read(testing.TB) (received []brokertest.Received) {
	for _, m := range f.Messages() {
		headers := pubsub.Headers(m.Attributes)
		received = append(received, brokertest.Received{
			ID: headers["ce-id"], Headers: headers, ContentType: pubsub.ContentType(m.Attributes), Payload: m.Data,
		})
	}
	return received
}

func (f *fake) target(t testing.TB, address string) *brokertest.Target {
	return &brokertest.Target{Broker: newBroker(t, address), Destination: "orders", Read: f.read}
}

func newBroker(t testing.TB, address string) *pubsub.Broker {
	t.Helper()
	return adaptertest.Open(t, pubsub.New, pubsub.Config{URL: "pubsub://shop", Emulator: address, ConnectTimeout: time.Minute})
}

func event(id, key string) relay.Event {
	return relay.Event{
		Identity: id, DedupID: id, Topic: "orders", Key: key, Destination: "orders", ContentType: "text/plain",
		Payload: []byte(id), Headers: map[string]string{"ce-id": id},
	}
}

var publishOne = adaptertest.PublishOne

// ids are what the server holds, in order.
func (f *fake) ids() string {
	var ids []string
	for _, m := range f.Messages() {
		ids = append(ids, m.Attributes["ce-id"])
	}
	return strings.Join(ids, " ")
}
