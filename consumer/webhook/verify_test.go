package webhook_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/postrider/postrider/consumer/webhook"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/internal/test/testutil"
	"github.com/postrider/postrider/relay/driver"
)

const otherSecret = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD"

func newClient(t *testing.T, cfg webhook.Config) *webhook.Client {
	t.Helper()
	c, err := webhook.New(cfg)
	testutil.Must(t, err)
	t.Cleanup(func() { c.Close(t.Context()) })
	return c
}

// request is one as the broker makes it, signed with a secret at a time.
func request(t *testing.T, with string, at time.Time) *http.Request {
	t.Helper()
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/hook", strings.NewReader("body"))
	timestamp := strconv.FormatInt(at.Unix(), 10)
	for name, value := range map[string]string{
		"ce-specversion": "1.0", "ce-id": "1", "ce-type": "t", "content-type": "text/plain", "webhook-id": "1", "webhook-timestamp": timestamp,
	} {
		r.Header.Set(name, value)
	}
	secrets, err := webhooksig.ParseSecrets(with)
	testutil.Must(t, err)
	r.Header.Set("webhook-signature", webhooksig.Sign(secrets, "1", timestamp, []byte("body")))
	return r
}

// ask answers a request while a consumer acknowledges whatever comes.
func ask(t *testing.T, c *webhook.Client, r *http.Request) (status int, text string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		for ctx.Err() == nil {
			deliveries, _ := c.Receive(ctx, 1)
			for _, d := range deliveries {
				_ = d.Receipt.Ack(ctx)
			}
		}
	}()
	w := httptest.NewRecorder()
	c.ServeHTTP(w, r)
	cancel()
	<-ended
	b, err := io.ReadAll(w.Result().Body)
	testutil.Must(t, err)
	return w.Code, string(b)
}

func TestVerify(t *testing.T) {
	t.Parallel()
	c := newClient(t, webhook.Config{Secret: secret, MaxBytes: 100})
	now := time.Now()
	for name, want := range map[string]struct {
		request *http.Request
		change  func(r *http.Request)
		status  int
	}{
		"signed":                 {request: request(t, secret, now), status: 204},
		"another secret":         {request: request(t, otherSecret, now), status: 401},
		"two signatures":         {request: request(t, otherSecret+" "+secret, now), status: 204},
		"a little late":          {request: request(t, secret, now.Add(-4*time.Minute)), status: 204},
		"replayed":               {request: request(t, secret, now.Add(-6*time.Minute)), status: 401},
		"from the future":        {request: request(t, secret, now.Add(6*time.Minute)), status: 401},
		"no signature":           {request: request(t, secret, now), change: func(r *http.Request) { r.Header.Del("webhook-signature") }, status: 401},
		"another time":           {request: request(t, secret, now), change: func(r *http.Request) { r.Header.Set("webhook-timestamp", "1") }, status: 401},
		"another body":           {request: request(t, secret, now), change: func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader("other")) }, status: 401},
		"another event":          {request: request(t, secret, now), change: func(r *http.Request) { r.Header.Set("ce-id", "2") }, status: 401},
		"too large":              {request: request(t, secret, now), change: func(r *http.Request) { r.Body = io.NopCloser(strings.NewReader(strings.Repeat("x", 101))) }, status: 413},
		"cut short":              {request: request(t, secret, now), change: func(r *http.Request) { r.Body = io.NopCloser(iotest.ErrReader(os.ErrDeadlineExceeded)) }, status: 503},
		"looked at by a browser": {request: request(t, secret, now), change: func(r *http.Request) { r.Method = http.MethodGet }, status: 405},
	} {
		if want.change != nil {
			want.change(want.request)
		}
		if status, text := ask(t, c, want.request); status != want.status {
			t.Errorf("%s: %d %s, want %d", name, status, text, want.status)
		}
	}
}

// TestVerify_SecretsChangeWithoutRestart, and a file that is gone is no reason to let
// anybody in, nor to lose an event: the consumer's operator hears of it.
func TestVerify_SecretsChangeWithoutRestart(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "secret")
	write := func(text string) {
		testutil.Must(t, os.WriteFile(file, []byte(text), 0o600))
	}
	write(secret)
	c := newClient(t, webhook.Config{SecretFile: file})
	for _, step := range []struct {
		file     string
		old, new int
	}{{secret, 204, 401}, {otherSecret + "\n" + secret + "\n", 204, 204}, {otherSecret, 401, 204}} {
		write(step.file)
		older, _ := ask(t, c, request(t, secret, time.Now()))
		newer, _ := ask(t, c, request(t, otherSecret, time.Now()))
		if older != step.old || newer != step.new {
			t.Errorf("%d and %d, want %d and %d", older, newer, step.old, step.new)
		}
	}
	testutil.Must(t, os.Remove(file))
	w := httptest.NewRecorder()
	c.ServeHTTP(w, request(t, secret, time.Now()))
	if _, err := c.Receive(t.Context(), 1); w.Code != 500 || err == nil || !strings.Contains(err.Error(), "secret") {
		t.Errorf("%d, %v", w.Code, err)
	}
}

// TestAnswers_AreUnderstoodByTheBroker: none but 413 is held against an event.
func TestAnswers_AreUnderstoodByTheBroker(t *testing.T) {
	t.Parallel()
	c := newClient(t, webhook.Config{Secret: otherSecret, Wait: 10 * time.Millisecond, MaxBytes: 10})
	server := httptest.NewServer(c)
	t.Cleanup(server.Close)
	b := newBroker(t, server.URL)
	publish := func(payload string) error {
		return b.Publish(t.Context(), []driver.Event{{Identity: "1", Topic: "t", Destination: "d", ContentType: "text/plain", Payload: []byte(payload)}})[0]
	}
	if err := publish("x"); !errclass.IsUnavailable(err) {
		t.Errorf("a wrong secret: %v", err)
	}
	if err := publish("more than ten bytes"); !errclass.IsPermanent(err) {
		t.Errorf("too large: %v", err)
	}
	patient := httptest.NewServer(newClient(t, webhook.Config{Secret: secret, Wait: 10 * time.Millisecond}))
	t.Cleanup(patient.Close)
	b = newBroker(t, patient.URL)
	if err := publish("x"); !errclass.IsUnavailable(err) || errclass.RetryDelay(err) != time.Second {
		t.Errorf("nobody receives: %v", err)
	}
}

// TestAnswers_ARequestThatWaitsTooLongIsLost: the sender gets a 503 and will send the event
// again, so the consumer has to learn that its acknowledgement counts no longer.
func TestAnswers_ARequestThatWaitsTooLongIsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newClient(t, webhook.Config{Secret: secret})
		w, r, began := httptest.NewRecorder(), request(t, secret, time.Now()), time.Now()
		go c.ServeHTTP(w, r)
		held, err := c.Receive(t.Context(), 1)
		testutil.Must(t, err)
		<-held[0].Lost
		if err := held[0].Receipt.Ack(t.Context()); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if took := time.Since(began); w.Code != http.StatusServiceUnavailable || took != 4*time.Second {
			t.Errorf("%d after %v, want 503 after the default wait", w.Code, took)
		}
	})
}

func TestNew_NamesEveryMistake(t *testing.T) {
	t.Parallel()
	for want, cfg := range map[string]webhook.Config{
		"one of them":    {},
		"only one":       {Secret: secret, Unsigned: true},
		"not of the for": {Secret: "hunter2"},
		"negative":       {Unsigned: true, Wait: -1},
	} {
		if _, err := webhook.New(cfg); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

func TestVerify_AnIDThatIsSignedWithItsSource(t *testing.T) {
	secrets, err := webhooksig.ParseSecrets(secret)
	testutil.Must(t, err)
	for source, accepted := range map[string]bool{"/a": true, "/b": false} {
		r := request(t, secret, time.Now())
		r.Header.Set("ce-source", source)
		r.Header.Set("webhook-id", "/a%201")
		r.Header.Set("webhook-signature", webhooksig.Sign(secrets, "/a%201", r.Header.Get("webhook-timestamp"), []byte("body")))
		if status, text := ask(t, newClient(t, webhook.Config{Secret: secret}), r); (status < 300) != accepted {
			t.Errorf("source %s: %d %s", source, status, text)
		}
	}
}
