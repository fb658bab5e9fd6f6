package webhook_test

import (
	"bytes"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"testing"

	"github.com/postrider/postrider/broker/brokertest"
	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/test/cloudeventstest"
	"github.com/postrider/postrider/internal/test/leaktest"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/relay"
)

func TestMain(m *testing.M) { os.Exit(leaktest.Run(m)) }

// TestBroker runs the suite by HTTP/1.1 and by HTTP/2.
func TestBroker(t *testing.T) {
	for name, tls := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			brokertest.Run(t, harness(tls))
		})
	}
}

const largest = 2 << 20

func harness(tls bool) brokertest.Harness {
	return brokertest.Harness{
		New: func(t testing.TB) *brokertest.Target {
			server := testenv.StartWebhook(t, testenv.WebhookConfig{TLS: tls, MaxBytes: largest})
			return newTarget(t, server, server.Addr())
		},
		Faulty: func(t testing.TB) *brokertest.Faulty {
			server := testenv.StartWebhook(t, testenv.WebhookConfig{TLS: tls, MaxBytes: largest})
			proxy := testenv.Proxy(t, server.Addr())
			return adaptertest.Behind(proxy, newTarget(t, server, proxy.Addr()), func() { server.Kill(); server.Start() })
		},
		Unencrypted: func(t testing.TB, ca string) (relay.Broker, error) {
			url := "http://" + testenv.StartWebhook(t, testenv.WebhookConfig{}).Addr() + "/{destination}"
			return webhook.New(webhook.Config{URL: url, TLS: webhook.TLS{CAFile: ca}, AllowPrivate: []netip.Prefix{netip.MustParsePrefix("127.0.0.1/32")}})
		},
		Unreachable: func(t testing.TB) relay.Broker {
			return newBroker(t, webhook.Config{URL: "http://" + testenv.UnusedAddr(t) + "/hook"})
		},
		Light: true, // an event is a request
		Caps:  brokertest.Caps{Ordered: true, Headers: true, MaxBytes: largest},
	}
}

// newTarget is a broker whose requests go to addr and arrive at server.
func newTarget(t testing.TB, server *testenv.WebhookServer, addr string) *brokertest.Target {
	cfg := webhook.Config{URL: "http://" + addr + "/hook"}
	if file := server.CAFile(); file != "" {
		cfg.URL, cfg.TLS.CAFile = "https://"+addr+"/hook", file
	}
	return &brokertest.Target{
		Broker:      newBroker(t, cfg),
		Destination: "events",
		Read: func(testing.TB) (out []brokertest.Received) {
			for _, r := range server.Kept() {
				headers := webhook.Headers(r.Header)
				for name, value := range headers { // HTTP's names know no case
					headers[http.CanonicalHeaderKey(name)] = value
				}
				out = append(out, brokertest.Received{
					ID: webhook.ID(r.Header), Headers: headers, ContentType: webhook.ContentType(r.Header), Payload: r.Body,
				})
			}
			return out
		},
	}
}

// newBroker allows the loopback, where the tests' receivers are.
func newBroker(t testing.TB, cfg webhook.Config) *webhook.Broker {
	t.Helper()
	if cfg.AllowPrivate == nil {
		cfg.AllowPrivate = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")}
	}
	return adaptertest.Open(t, webhook.New, cfg)
}

func BenchmarkPublish(b *testing.B) {
	h := harness(false)
	url := ""
	h.New = func(t testing.TB) *brokertest.Target {
		server := testenv.StartWebhook(t, testenv.WebhookConfig{})
		url = server.URL()
		return newTarget(t, server, server.Addr())
	}
	h.Raw = func(t testing.TB, _ *brokertest.Target, events []relay.Event) { rawPost(t, url, events) }
	brokertest.Bench(b, h)
}

// rawPost posts with Go's bare client, as many at once as the broker does to one URL
// in one call.
func rawPost(t testing.TB, url string, events []relay.Event) {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 8}}
	defer client.CloseIdleConnections()
	queue := make(chan relay.Event)
	var workers sync.WaitGroup
	for range 8 {
		workers.Go(func() {
			for e := range queue {
				answer, err := client.Post(url, e.ContentType, bytes.NewReader(e.Payload))
				if err != nil {
					t.Error(err)
					continue
				}
				_ = answer.Body.Close()
			}
		})
	}
	for _, e := range events {
		queue <- e
	}
	close(queue)
	workers.Wait()
}

func TestCloudEventsSDK_ReadsTheRequests(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{})
	d := newTarget(t, server, server.Addr())
	cloudeventstest.Run(t, cloudeventstest.HTTP, d.Broker, d.Destination, func() (out []cloudeventstest.Message) {
		for _, r := range server.Kept() {
			m := cloudeventstest.Message{Headers: map[string]string{}, Body: r.Body}
			for name, values := range r.Header {
				m.Headers[name] = values[0]
			}
			out = append(out, m)
		}
		return out
	})
}
