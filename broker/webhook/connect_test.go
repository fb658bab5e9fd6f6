package webhook_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/postrider/postrider/broker/internal/adaptertest"
	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/test/testenv"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

// post publishes one event and returns its error.
func post(t *testing.T, b *webhook.Broker, e relay.Event) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	e.Identity, e.Topic, e.ContentType = "0198c0de-0000-7000-8000-000000000001", "orders", "application/json"
	if e.Destination == "" {
		e.Destination = e.Topic
	}
	if e.Payload == nil {
		e.Payload = []byte(`{"total":1}`)
	}
	return b.Publish(ctx, []relay.Event{e})[0]
}

// TestS91_RedirectsAreNotFollowed: the server that an answer points to gets no
// request, and the answer's body is in no error.
func TestS91_RedirectsAreNotFollowed(t *testing.T) {
	t.Parallel()
	second := testenv.StartWebhook(t, testenv.WebhookConfig{})
	for _, status := range []int{301, 302, 303, 307, 308} {
		first := testenv.StartWebhook(t, testenv.WebhookConfig{Answer: func(w http.ResponseWriter, _ testenv.WebhookRequest) int {
			w.Header().Set("Location", second.URL()+"/latest/meta-data")
			return status
		}})
		err := post(t, newBroker(t, webhook.Config{URL: first.URL()}), relay.Event{})
		if !relay.IsUnavailable(err) || !strings.Contains(err.Error(), fmt.Sprint(status)) || !strings.Contains(relay.HintOf(err), "redirects are never followed") {
			t.Errorf("%d: %v (%s)", status, err, relay.HintOf(err))
		}
	}
	if n := second.Requests(); n != 0 {
		t.Errorf("%d requests at the server that was pointed to", n)
	}
}

// TestS91_TheAddressThatIsDialledCounts: a name that leads inside is refused when the
// connection is made, whatever it looked like before.
func TestS91_TheAddressThatIsDialledCounts(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{})
	_, port, _ := strings.Cut(server.Addr(), ":")
	for _, host := range []string{"localhost", "127.0.0.1", "[::ffff:127.0.0.1]", "0.0.0.0"} {
		err := post(t, newBroker(t, webhook.Config{URL: "http://" + host + ":" + port, AllowPrivate: []netip.Prefix{}}), relay.Event{})
		if !relay.IsUnavailable(err) || !strings.Contains(relay.HintOf(err), "allow_private") {
			t.Errorf("%s: %v (%s)", host, err, relay.HintOf(err))
		}
	}
	if n := server.Requests(); n != 0 {
		t.Errorf("%d requests at an address that is not public", n)
	}
}

// TestAnswers: 2xx accepts, whatever is behind it; nothing of an outage's answer is shown.
func TestAnswers(t *testing.T) {
	t.Parallel()
	const whisper = "wh1sper"
	for name, c := range map[string]struct {
		answer http.HandlerFunc
		fine   bool
	}{
		"a long body": {func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, strings.Repeat(whisper, 100_000)) }, true},
		"a broken body": {func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", "100")
			fmt.Fprint(w, whisper)
		}, true},
		"refused": {func(w http.ResponseWriter, _ *http.Request) { http.Error(w, whisper, http.StatusForbidden) }, false},
		"cut off": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(c.answer)
			defer server.Close()
			err := post(t, newBroker(t, webhook.Config{URL: server.URL}), relay.Event{})
			if (err == nil) != c.fine || err != nil && strings.Contains(err.Error(), whisper) {
				t.Errorf("%v", err)
			}
		})
	}
}

// TestAnswers_NoHTTP: a server of another protocol quotes the request, whose path may
// be a password.
func TestAnswers_NoHTTP(t *testing.T) {
	t.Parallel()
	for _, head := range []string{"unknown command: ", "HTTP/1.1 200 OK\r\nunknown command "} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testutil.Must(t, err)
		defer l.Close()
		go func() {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			if r, err := http.ReadRequest(bufio.NewReader(conn)); err == nil {
				_, _ = io.Copy(io.Discard, r.Body)
				fmt.Fprint(conn, head+r.RequestURI+"\r\n\r\n")
			}
		}()
		err = post(t, newBroker(t, webhook.Config{URL: "http://" + l.Addr().String() + "/wh1sper"}), relay.Event{})
		if !relay.IsUnavailable(err) || strings.Contains(err.Error(), "wh1sper") {
			t.Errorf("%v", err)
		}
	}
}

// TestHeaders: what nobody but the broker and the connection may set is refused, and
// so are two names that HTTP cannot tell apart.
func TestHeaders(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{})
	b := newBroker(t, webhook.Config{URL: strings.Replace(server.URL(), "://", "://app:pa55@", 1)})
	for _, h := range []map[string]string{
		{"Webhook-Id": "x"},
		{"webhook-signature": "x"},
		{"host": "x"},
		{"Transfer-Encoding": "chunked"},
		{"content-length": "0"},
		{"connection": "close"},
		{"postrider-encoded": "x"},
		{"authorization": "x"},
		{"a b": "x"},
		{"": "x"},
		{"a\r\nb": "x"},
		{"Same": "1", "same": "2"},
	} {
		if err := post(t, b, relay.Event{Headers: h}); !relay.IsPermanent(err) {
			t.Errorf("%q: %v, want it permanent", h, err)
		}
	}
	if n := server.Requests(); n != 0 {
		t.Errorf("%d requests for refused events", n)
	}
	testutil.Must(t, post(t, b, relay.Event{Headers: map[string]string{"Idempotency-Key": "17", "content-encoding": "gzip"}}))
	got := server.Kept()[0]
	if user, password, _ := (&http.Request{Header: got.Header}).BasicAuth(); user != "app" || password != "pa55" {
		t.Errorf("login %q %q", user, password)
	}
	if got.Header.Get("Idempotency-Key") != "17" || got.Header.Get("Content-Encoding") != "gzip" || got.Method != http.MethodPost {
		t.Errorf("%s %v", got.Method, got.Header)
	}
}

// TestToken: the token goes to the broker's URL and to no other, and a new one is
// used without a restart.
func TestToken(t *testing.T) {
	t.Parallel()
	server, other := testenv.StartWebhook(t, testenv.WebhookConfig{}), testenv.StartWebhook(t, testenv.WebhookConfig{})
	file := t.TempDir() + "/token"
	b := newBroker(t, webhook.Config{URL: server.URL(), TokenFile: file})
	for _, token := range []string{"one", "two"} {
		adaptertest.WriteFile(t, file, token+"\n")
		testutil.Must(t, errors.Join(post(t, b, relay.Event{}), post(t, b, relay.Event{Destination: other.URL() + "/x"})))
	}
	for i, want := range []string{"Bearer one", "Bearer two"} {
		if got := server.Kept()[i].Header.Get("Authorization"); got != want {
			t.Errorf("%q, want %q", got, want)
		}
		if got := other.Kept()[i].Header.Get("Authorization"); got != "" {
			t.Errorf("%q at another URL", got)
		}
	}
}

// TestTLS: HTTP/2, and no receiver whose certificate is of an unknown authority or
// for another host.
func TestTLS(t *testing.T) {
	t.Parallel()
	server := testenv.StartWebhook(t, testenv.WebhookConfig{TLS: true})
	if err := post(t, newBroker(t, webhook.Config{URL: server.URL()}), relay.Event{}); !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("unknown authority: %v", err)
	}
	trusting := webhook.TLS{CAFile: server.CAFile()}
	elsewhere := strings.Replace(server.URL(), "127.0.0.1", "0.0.0.0", 1) // leads to the same server, whose certificate has no such name
	if err := post(t, newBroker(t, webhook.Config{URL: elsewhere, TLS: trusting, AllowPrivate: []netip.Prefix{netip.MustParsePrefix("0.0.0.0/0")}}), relay.Event{}); !relay.IsUnavailable(err) || !strings.Contains(err.Error(), "certificate") {
		t.Errorf("another host's certificate: %v", err)
	}
	if err := post(t, newBroker(t, webhook.Config{URL: server.URL(), TLS: trusting}), relay.Event{}); err != nil {
		t.Error(err)
	}
	if got := server.Kept(); len(got) != 1 || got[0].Proto != "HTTP/2.0" {
		t.Errorf("%d requests by %v", len(got), got)
	}
}

// TestProxy: requests go through the configured proxy, which is the one that has to
// refuse private addresses then.
func TestProxy(t *testing.T) {
	t.Parallel()
	proxy := testenv.StartWebhook(t, testenv.WebhookConfig{})
	b := newBroker(t, webhook.Config{URL: "http://hooks.example.com/in", Proxy: "http://app:pa55@" + proxy.Addr(), AllowPrivate: []netip.Prefix{}})
	testutil.Must(t, post(t, b, relay.Event{}))
	got := proxy.Kept()[0]
	if got.URI != "http://hooks.example.com/in" || got.Header.Get("Proxy-Authorization") == "" {
		t.Errorf("%s %v", got.URI, got.Header)
	}
}

func TestProxy_ARefusalNamesIt(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer proxy.Close()
	address := proxy.Listener.Addr().String()
	b := newBroker(t, webhook.Config{URL: "https://" + address + "/in", Proxy: "http://app:pa55@" + address})
	_, checkErr := b.Check(t.Context())
	for _, err := range []error{post(t, b, relay.Event{}), checkErr} {
		if !relay.IsUnavailable(err) || !strings.HasSuffix(err.Error(), "the proxy "+address+" refused the connection with 403 Forbidden") {
			t.Errorf("got %v", err)
		}
	}
}

func TestSecretDir_SaysWhyAFileIsOfNoUse(t *testing.T) {
	t.Parallel()
	server, dir := testenv.StartWebhook(t, testenv.WebhookConfig{}), t.TempDir()
	b := newBroker(t, webhook.Config{URL: server.URL(), SecretDir: dir})
	missing := post(t, b, relay.Event{})
	adaptertest.WriteFile(t, dir+"/127.0.0.1", "hunter2")
	malformed := post(t, b, relay.Event{})
	if !errors.Is(missing, fs.ErrNotExist) || strings.Contains(missing.Error(), "127.0.0.1") {
		t.Errorf("a missing file: %v", missing)
	}
	if text := fmt.Sprint(malformed); !strings.Contains(text, "whsec_") || strings.Contains(text, "hunter2") {
		t.Errorf("a malformed secret: %v", malformed)
	}
}

// TestSecretDir: each host has its own secrets, and one without gets nothing.
func TestSecretDir(t *testing.T) {
	t.Parallel()
	server, dir := testenv.StartWebhook(t, testenv.WebhookConfig{}), t.TempDir()
	adaptertest.WriteFile(t, dir+"/127.0.0.1", "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n")
	b := newBroker(t, webhook.Config{URL: server.URL(), SecretDir: dir})
	testutil.Must(t, post(t, b, relay.Event{}))
	_, port, _ := strings.Cut(server.URL(), "127.0.0.1")
	for _, host := range []string{"localhost", "..", "..%2F", "."} {
		if err := post(t, b, relay.Event{Destination: "http://" + host + port + "/x"}); err == nil || strings.Contains(err.Error(), dir) {
			t.Errorf("%s: %v", host, err)
		}
	}
	if got := server.Kept(); len(got) != 1 || !strings.HasPrefix(got[0].Header.Get("Webhook-Signature"), "v1,") {
		t.Errorf("%d requests: %+v", len(got), got)
	}
}
