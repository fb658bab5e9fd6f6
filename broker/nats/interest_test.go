package nats_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/nats"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// newDropping has a stream with interest retention and no consumer.
func newDropping(t testing.TB, accept bool) (*brokertest.Target, func()) {
	url, name := testenv.NATS(t).URL(), fmt.Sprint("I", streamNumber.Add(1))
	js := connect(t, url)
	makeStream(t, js, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Retention: jetstream.InterestPolicy})
	d := &brokertest.Target{
		Broker: newBroker(t, nats.Config{URL: url, AcceptDrops: accept}), Destination: name + ".events",
		Read: func(t testing.TB) []brokertest.Received { return readAll(t, js, name) },
	}
	return d, func() {
		_, err := js.CreateConsumer(t.Context(), name, jetstream.ConsumerConfig{Durable: "billing", FilterSubject: d.Destination})
		testutil.Must(t, err)
	}
}

func TestInterest_ASubjectThatNoConsumerTakesWaits(t *testing.T) {
	t.Parallel()
	d, addConsumer := newDropping(t, false)
	addConsumer()
	errs := d.Broker.Publish(t.Context(), []relay.Event{
		adaptertest.Event("1", "a", d.Destination, nil), adaptertest.Event("2", "b", d.Destination+".other", nil), adaptertest.Event("3", "c", d.Destination, nil),
	})
	if errs[0] != nil || !relay.IsUnavailable(errs[1]) || errs[2] != nil {
		t.Errorf("%v, want only the second event to wait", errs)
	}
}

func TestInterest_ATypeWaitsForItsOwnConsumerUnlessItIsListed(t *testing.T) {
	t.Parallel()
	url, name := testenv.NATS(t).URL(), fmt.Sprint("I", streamNumber.Add(1))
	js := connect(t, url)
	makeStream(t, js, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Retention: jetstream.InterestPolicy})
	_, err := js.CreateConsumer(t.Context(), name, jetstream.ConsumerConfig{Durable: "billing", FilterSubject: name + ".paid"})
	testutil.Must(t, err)
	b := newBroker(t, nats.Config{URL: url, DroppedTypes: []string{"view*"}})
	for eventType, waits := range map[string]bool{"paid": false, "viewed": false, "placed": true} {
		e := adaptertest.Event(eventType, "order-17", name+"."+eventType, nil)
		e.Type = eventType
		err := adaptertest.PublishOne(t, b, e)
		if waits != (err != nil) || waits && !strings.Contains(relay.HintOf(err), `accept_drops: ["view*", "placed"]`) {
			t.Errorf("%s: %v, hint %q", eventType, err, relay.HintOf(err))
		}
	}
}

func TestInterest_AListOfFiltersTakesOnlyItsSubjects(t *testing.T) {
	t.Parallel()
	url := testenv.NATS(t).URL()
	js := connect(t, url)
	if strings.HasPrefix(js.Conn().ConnectedServerVersion(), "2.9.") {
		t.Skip("the server has no lists of filters")
	}
	for _, taken := range [][]string{{"paid"}, {"paid", "placed"}} {
		name := fmt.Sprint("I", streamNumber.Add(1))
		makeStream(t, js, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Retention: jetstream.InterestPolicy})
		consumer := jetstream.ConsumerConfig{Durable: "billing"}
		for _, subject := range taken {
			consumer.FilterSubjects = append(consumer.FilterSubjects, name+"."+subject)
		}
		_, err := js.CreateConsumer(t.Context(), name, consumer)
		testutil.Must(t, err)
		b := newBroker(t, nats.Config{URL: url})
		for _, subject := range taken {
			testutil.Must(t, adaptertest.PublishOne(t, b, adaptertest.Event(subject, "a", name+"."+subject, nil)))
		}
		if err := adaptertest.PublishOne(t, b, adaptertest.Event("viewed", "a", name+".viewed", nil)); !relay.IsUnavailable(err) {
			t.Errorf("a subject beside %q: %v, want it to wait", taken, err)
		}
	}
}

func TestInterest_AMappedSubjectIsNotChecked(t *testing.T) {
	t.Parallel()
	url := testenv.StartNATS(t, testenv.NATSConfig{Extra: `mappings {"orders.paid": "orders.v2.paid"}`}).URL()
	js := connect(t, url)
	if version := js.Conn().ConnectedServerVersion(); strings.HasPrefix(version, "2.9.") || strings.HasPrefix(version, "2.10.") {
		t.Skip("the server cannot trace a message")
	}
	makeStream(t, js, jetstream.StreamConfig{Name: "orders", Subjects: []string{"orders.>"}, Retention: jetstream.InterestPolicy})
	_, err := js.CreateConsumer(t.Context(), "orders", jetstream.ConsumerConfig{Durable: "billing", FilterSubject: "orders.v2.*"})
	testutil.Must(t, err)
	b := newBroker(t, nats.Config{URL: url})
	if err := adaptertest.PublishOne(t, b, adaptertest.Event("1", "a", "orders.placed", nil)); !relay.IsUnavailable(err) {
		t.Errorf("a subject that is not mapped: %v", err)
	}
	adaptertest.WaitFor(t, "the mapped subject is sent", func() bool {
		return adaptertest.PublishOne(t, b, adaptertest.Event("2", "b", "orders.paid", nil)) == nil
	})
	if got := readAll(t, js, "orders"); len(got) != 1 {
		t.Errorf("the stream has %v", got)
	}
}

func TestCreateStream_HasThreeReplicasOnACluster(t *testing.T) {
	t.Parallel()
	url := testenv.StartNATSCluster(t).URL()
	b := newBroker(t, nats.Config{URL: url, CreateStream: true})
	adaptertest.WaitFor(t, "the first event", func() bool { return adaptertest.PublishOne(t, b, adaptertest.Event("1", "", "orders.new", nil)) == nil })
	stream, err := connect(t, url).Stream(t.Context(), "orders")
	testutil.Must(t, err)
	if found, err := b.Check(t.Context()); stream.CachedInfo().Config.Replicas != 3 || len(found) > 0 || err != nil {
		t.Errorf("%d replicas, findings %v, %v", stream.CachedInfo().Config.Replicas, found, err)
	}
}
