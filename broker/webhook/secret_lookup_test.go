package webhook

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay"
)

const (
	lookupURL = "https://app.example/secrets"
	endpointA = "https://shared.example/hooks#sub_1"
	endpointB = "https://shared.example/hooks#sub_2"
	canary    = "s3cr3t-canary"
)

// application answers for secret_url without a network. Status 0 is no answer.
type application struct {
	mu     sync.Mutex
	answer func(endpoint string) (status int, body string)
	asked  atomic.Int64
}

func (a *application) set(answer func(string) (int, string)) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answer = answer
}

func (a *application) RoundTrip(r *http.Request) (*http.Response, error) {
	a.asked.Add(1)
	endpoint, _ := io.ReadAll(r.Body)
	time.Sleep(time.Millisecond)
	a.mu.Lock()
	status, body := a.answer(string(endpoint))
	a.mu.Unlock()
	if status == 0 {
		<-r.Context().Done()
		return nil, r.Context().Err()
	}
	return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func lookingUp(t *testing.T) (*Broker, *application, *receivers) {
	t.Helper()
	b, err := New(Config{URL: hook, EventURLs: true, SecretURL: lookupURL, SuspectUnanswered: true, RejectStatuses: []int{404, 500}})
	testutil.Must(t, err)
	app, far := &application{}, &receivers{answer: func(*request) int { return 200 }}
	b.connections.transport, b.lookup.connections.transport = far, app
	return b, app, far
}

func eventsFor(endpoint string, n int) (events []relay.Event) {
	for range n {
		events = append(events, relay.Event{Identity: "1", Topic: "t", Destination: escape(endpoint), Payload: []byte("{}")})
	}
	return events
}

func TestSecretURL_SignsWithTheEndpointsOwnSecrets(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, app, far := lookingUp(t)
		secrets := map[string]string{endpointA: oldSecret, endpointB: newSecret}
		app.set(func(endpoint string) (int, string) { return 200, secrets[endpoint] })
		send := func(endpoint string, want ...string) {
			t.Helper()
			for _, err := range b.Publish(t.Context(), eventsFor(endpoint, 20)) {
				testutil.Must(t, err)
			}
			all := far.all(every)
			last := all[len(all)-1]
			if n := len(strings.Fields(last.header.Get("webhook-signature"))); n != len(want) || last.url != "https://shared.example/hooks" {
				t.Errorf("%d signatures for %s, want %d", n, last.url, len(want))
			}
			for _, secret := range want {
				verify(t, last, secret)
			}
		}
		send(endpointA, oldSecret)
		send(endpointB, newSecret)
		app.set(func(string) (int, string) { return 200, oldSecret + "\n" + newSecret + "\n" })
		send(endpointA, oldSecret)
		if n := app.asked.Load(); n != 2 {
			t.Errorf("%d look-ups for two endpoints", n)
		}
		time.Sleep(secretLifetime)
		send(endpointA, oldSecret, newSecret)
		if n := len(b.lookup.answers); n != 1 {
			t.Errorf("%d answers are kept, want only the fresh one", n)
		}
	})
}

func TestSecretURL_ABurstIsLookedUpAFewAtATime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const endpoints = 10 * lookupsAtOnce
		b, app, _ := lookingUp(t)
		app.set(func(string) (int, string) { return 200, oldSecret })
		for range 2 { // the second burst needs new workers
			var answers []*secretAnswer
			for n := range endpoints {
				answers = append(answers, b.lookup.answerFor(fmt.Sprint(endpointA, n)))
			}
			synctest.Wait()
			atOnce := app.asked.Load()
			for _, a := range answers {
				<-a.done
				testutil.Must(t, a.err)
			}
			if all := app.asked.Swap(0); atOnce != lookupsAtOnce || all != endpoints {
				t.Errorf("%d look-ups at once, and %d for %d endpoints", atOnce, all, endpoints)
			}
			time.Sleep(secretLifetime)
		}
	})
}

func TestSecretURL_NothingIsSentWithoutASecret(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status int
		body   string
	}{
		"removed": {410, canary}, "not found": {404, canary}, "broken": {500, canary}, "redirect": {302, ""}, "no content": {204, ""},
		"empty": {200, ""}, "a page": {200, "<p>" + canary}, "endless": {200, strings.Repeat(oldSecret+"\n", secretsBytes)}, "silent": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b, app, far := lookingUp(t)
				app.set(func(string) (int, string) { return c.status, c.body })
				err := b.Publish(t.Context(), eventsFor(endpointA+canary, 1))[0]
				removed := c.status == http.StatusGone
				if relay.IsPermanent(err) != removed || relay.IsUnavailable(err) == removed || len(far.all(every)) > 0 {
					t.Fatalf("%v after %d requests", err, len(far.all(every)))
				}
				if text := err.Error(); strings.Contains(text, canary) || !strings.Contains(text, "secret_url") {
					t.Errorf("the cause is %q", text)
				}
				app.set(func(string) (int, string) { return 200, oldSecret })
				if err := b.Publish(t.Context(), eventsFor(endpointA+canary, 1))[0]; (err != nil) != removed {
					t.Errorf("once the application answers: %v", err)
				}
			})
		})
	}
}

func TestSecretURL_IsExemptFromAllowPrivateAndEventsAreNot(t *testing.T) {
	t.Parallel()
	var status, requests atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		if r.Header.Get("Authorization") != "Bearer lookup-token" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		w.WriteHeader(int(status.Load()))
		_, _ = io.WriteString(w, oldSecret)
	}))
	defer server.Close()
	tokenFile := filepath.Join(t.TempDir(), "token")
	testutil.Must(t, os.WriteFile(tokenFile, []byte("lookup-token\n"), 0o600))
	b, err := New(Config{URL: server.URL, SecretURL: server.URL, SecretTokenFile: tokenFile})
	testutil.Must(t, err)
	defer b.Close(t.Context())

	status.Store(http.StatusOK)
	err = b.Publish(t.Context(), []relay.Event{{Identity: "1", Topic: "t", Destination: server.URL}})[0]
	if err == nil || !strings.Contains(err.Error(), errPrivate.Error()) || requests.Load() != 1 {
		t.Errorf("%v after %d requests, want only the look-up", err, requests.Load())
	}
	for answer, want := range map[int64]struct {
		findings int
		fails    bool
	}{410: {}, 200: {findings: 1}, 404: {fails: true}} {
		status.Store(answer)
		if found, err := b.lookup.check(t.Context()); len(found) != want.findings || (err != nil) != want.fails {
			t.Errorf("check with the answer %d: %v, %v", answer, found, err)
		}
	}
}

func TestSecretURL_WrongSettings(t *testing.T) {
	t.Parallel()
	for want, cfg := range map[string]Config{
		"must use https":  {SecretURL: "http://app.example/"},
		"not of the form": {SecretURL: "https://user:" + canary + "@app.example/"},
		"excludes":        {SecretURL: lookupURL, SecretDir: "d"},
		"need secret_url": {SecretTokenFile: "t"},
	} {
		cfg.URL = hook
		if _, err := New(cfg); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), canary) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	_, err := New(Config{URL: hook, SecretURL: "http://app.example/", AllowHTTPSecretURL: true, Receipt: true})
	testutil.Must(t, err)
}

func TestLookupTransport_NamesAProxyThatRefuses(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) }))
	defer proxy.Close()
	address := proxy.Listener.Addr().String()
	transport := lookupTransport(nil).(*http.Transport)
	transport.Proxy = http.ProxyURL(&url.URL{Scheme: "http", Host: address}) // the environment's is never used for loopback
	answer, err := transport.RoundTrip(httptest.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+address, nil))
	if err == nil {
		testutil.Must(t, answer.Body.Close())
	}
	if want := "the proxy " + address + " refused the connection with 403 Forbidden"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
