package mqtt_test

import (
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/eclipse/paho.golang/paho"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/mqtt"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

func TestBroker(t *testing.T) { brokertest.Run(t, harness()) }

func BenchmarkPublish(b *testing.B) {
	h := harness()
	h.Raw = rawPublish
	brokertest.Bench(b, h)
}

func harness() brokertest.Harness {
	return brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			url := testenv.Mosquitto(t).URL()
			return newTarget(t, url, mqtt.Config{URL: url})
		},
		Faulty: newFaulty,
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			return mqtt.New(mqtt.Config{URL: testenv.Mosquitto(t).URL(), TLS: mqtt.TLS{CAFile: ca}})
		},
		Dropping: func(t testing.TB, accept bool) (*brokertest.Target, func()) {
			url, name := testenv.Mosquitto(t).URL(), newTargetName()
			d := &brokertest.Target{Broker: newBroker(t, mqtt.Config{URL: url, AcceptDrops: accept}), Destination: name + "/events"}
			return d, func() { d.Read = readerOf(t, url, name) }
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, mqtt.Config{URL: "mqtt://" + testenv.UnusedAddr(t)})
		},
		Caps: brokertest.Caps{Ordered: true, Headers: true, MaxBytes: 2 << 20},
	}
}

// newFaulty puts a proxy between the broker and a server of its own; what is read
// comes past the proxy. The server forgets its subscribers when it is killed, so
// that events wait until they are back.
func newFaulty(t testing.TB) *brokertest.Faulty {
	server := testenv.StartMosquitto(t, testenv.MosquittoConfig{})
	proxy := testenv.Proxy(t, server.Addr())
	d := newTarget(t, server.URL(), mqtt.Config{URL: proxy.URL(t, server.URL())})
	f := adaptertest.Behind(proxy, d, func() { server.Kill(); server.Start() })
	f.Mute = nil // TestConnect_Unanswered covers this fault
	return f
}

var targetNumber atomic.Int64

func newTargetName() string { return "t" + strconv.FormatInt(targetNumber.Add(1), 10) }

// newTarget subscribes to a topic of the test's own and makes a broker for it.
func newTarget(t testing.TB, serverURL string, cfg mqtt.Config) *brokertest.Target {
	name := newTargetName()
	return &brokertest.Target{Read: readerOf(t, serverURL, name), Broker: newBroker(t, cfg), Destination: name + "/events"}
}

// readerOf subscribes to the topics under a name.
func readerOf(t testing.TB, serverURL, name string) func(testing.TB) []brokertest.Received {
	r := subscribe(t, serverURL, name+"/#")
	return func(t testing.TB) (out []brokertest.Received) {
		for _, m := range r.messages(t) {
			headers := mqtt.Headers(m.Properties)
			for _, name := range []string{"id", "source", "subject"} { // the suite's attributes, without their prefix
				headers["ce-"+name] = headers[name]
			}
			out = append(out, brokertest.Received{
				ID: headers["id"], Headers: headers, ContentType: mqtt.ContentType(m.Properties), Payload: m.Payload,
			})
		}
		return out
	}
}

// rawPublish is what the protocol's own client does at its quickest: publishes
// from many goroutines.
func rawPublish(t testing.TB, _ *brokertest.Target, events []relay.Event) {
	t.Helper()
	c, _, err := connect(t.Context(), testenv.Mosquitto(t).URL(), nil)
	testutil.Must(t, err)
	next := make(chan relay.Event)
	var workers sync.WaitGroup
	for range 1000 {
		workers.Go(func() {
			for e := range next {
				msg := &paho.Publish{QoS: 1, Topic: e.Destination, Payload: e.Payload, Properties: &paho.PublishProperties{}}
				msg.Properties.User.Add("id", e.Identity)
				if _, err := c.Publish(t.Context(), msg); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for _, e := range events {
		next <- e
	}
	close(next)
	workers.Wait()
	_ = c.Disconnect(&paho.Disconnect{})
}
