package webhook

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/postrider/postrider/broker/internal/shutdown"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/relay"
)

// secretLookup asks the application for the secrets of each endpoint, and caches the answers.
//
// Only 200 and 410 are answers. Anything else is an outage, which uses no attempt: after a bad
// deployment, an application answers 404 for every endpoint. No error quotes a URL or a response.
type secretLookup struct {
	cfg    *Config
	closed *shutdown.Signal
	// connections may reach private addresses, so no event's request must use them.
	connections connections

	mu      sync.Mutex
	answers map[string]*secretAnswer // by the endpoint's URL
	swept   time.Time
	queue   []string // the URLs whose requests have not begun
	workers int
}

// secretAnswer is the result of one request. Its other fields are set before done is closed.
type secretAnswer struct {
	done    chan struct{}
	secrets [][]byte
	err     error
	expires time.Time // zero while the request is in flight; guarded by secretLookup.mu
}

const (
	// secretLifetime is how long an answer is used.
	secretLifetime = 10 * time.Second
	// lookupTimeout bounds one request, and lookupsAtOnce their number.
	lookupTimeout = 5 * time.Second
	lookupsAtOnce = 16
	// secretsBytes holds about forty of the longest secrets.
	secretsBytes = 4 << 10
)

var errRemoved = errors.New("not sent: secret_url answered 410 Gone, so the application has removed the endpoint")

func newSecretLookup(cfg *Config, closed *shutdown.Signal) *secretLookup {
	return &secretLookup{cfg: cfg, closed: closed, answers: map[string]*secretAnswer{}}
}

func (c *Config) validateLookup() error {
	if c.SecretURL == "" {
		if c.SecretTokenFile+c.SecretCAFile != "" {
			return errors.New("secret_token_file and secret_ca_file: need secret_url")
		}
		return nil
	}
	u, err := parseProxy(c.SecretURL) // which has the same form
	switch {
	case c.Secret+c.SecretFile+c.SecretDir != "":
		return errors.New("secret_url: excludes secret, secret_file and secret_dir")
	case err != nil || u.User != nil:
		return errors.New("secret_url: not of the form https://host[:port][/path]")
	case u.Scheme == "http" && !c.AllowHTTPSecretURL && !isLoopback(u):
		return errors.New("secret_url: must use https, because its answers are secrets; in a trusted network, set allow_http_login: true")
	}
	return endpoint.TLS{CAFile: c.SecretCAFile}.RefusePlain(u.Scheme == "https", "secret_ca_file", "https")
}

func isLoopback(u *url.URL) bool {
	return u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback()
}

// secretsFor returns the secrets that sign a request. It runs before the request takes a slot and
// before its timeout starts, so that a slow application is not held against the receiver.
func (c *call) secretsFor(ctx context.Context, t *target) ([][]byte, error) {
	if c.lookup == nil {
		return c.secretsOf(t)
	}
	ctx, release := untilStart(ctx, c.startBy)
	defer release()
	answer := c.lookup.answerFor(t.written)
	select {
	case <-answer.done:
		return answer.secrets, answer.err
	case <-ctx.Done(): // the request goes on, and serves the next call
		return nil, notSent(ctx)
	}
}

// answerFor returns the cached answer, or that of a request in flight.
func (l *secretLookup) answerFor(endpointURL string) *secretAnswer {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	expired := func(_ string, a *secretAnswer) bool { return !a.expires.IsZero() && !now.Before(a.expires) }
	if a := l.answers[endpointURL]; a != nil && !expired(endpointURL, a) {
		return a
	}
	if now.Sub(l.swept) >= secretLifetime {
		maps.DeleteFunc(l.answers, expired)
		l.swept = now
	}
	a := &secretAnswer{done: make(chan struct{})}
	l.answers[endpointURL] = a
	l.queue = append(l.queue, endpointURL)
	if l.workers < lookupsAtOnce {
		l.workers++
		go l.work()
	}
	return a
}

// work makes the queued requests until none is left.
func (l *secretLookup) work() {
	ctx, cancel := l.closed.Bind(context.Background(), nil)
	defer cancel()
	for endpointURL, ok := l.next(); ok; endpointURL, ok = l.next() {
		l.fill(ctx, endpointURL)
	}
}

// next takes the first URL of the queue. If there is none, the worker counts as ended.
func (l *secretLookup) next() (endpointURL string, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.queue) == 0 {
		l.workers--
		return "", false
	}
	endpointURL, l.queue = l.queue[0], l.queue[1:]
	return endpointURL, true
}

func (l *secretLookup) fill(ctx context.Context, endpointURL string) {
	secrets, err := l.ask(ctx, endpointURL)
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.answers[endpointURL]
	a.secrets, a.err, a.expires = secrets, err, time.Now().Add(secretLifetime)
	close(a.done)
	if relay.IsUnavailable(a.err) { // the relay spaces its probes
		delete(l.answers, endpointURL)
	}
}

// ask makes one request.
func (l *secretLookup) ask(ctx context.Context, endpointURL string) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	answer, err := l.post(ctx, endpointURL)
	if err != nil {
		return nil, lookupOutage(err.Error()) // not wrapped, because a timeout would count as the receiver's
	}
	defer func() { _ = answer.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(answer.Body, secretsBytes+1))
	switch status := answer.StatusCode; {
	case status == http.StatusGone:
		return nil, errclass.Declined(errRemoved)
	case status != http.StatusOK:
		return nil, lookupOutage(fmt.Sprintf("answered %d %s", status, http.StatusText(status)))
	case err != nil || len(body) > secretsBytes:
		return nil, lookupOutage("its answer is incomplete or too long")
	}
	secrets, err := webhooksig.ParseSecrets(string(body))
	if err != nil {
		return nil, lookupOutage("its answer is no list of secrets: " + err.Error())
	}
	return secrets, nil
}

func (l *secretLookup) post(ctx context.Context, endpointURL string) (*http.Response, error) {
	if l.closed.Raised() {
		return nil, errClosed
	}
	token, err := endpoint.Secret("secret_token_file", l.cfg.SecretTokenFile, "")
	if err != nil {
		return nil, err
	}
	if l.cfg.SecretTokenFile != "" && !isToken(token) {
		return nil, errors.New("secret_token_file: not a token on one line")
	}
	client, err := l.connections.trusting(l.cfg.SecretCAFile, lookupTransport)
	if err != nil {
		return nil, fmt.Errorf("secret_ca_file: %w", err)
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, l.cfg.SecretURL, strings.NewReader(endpointURL))
	if err != nil {
		return nil, errors.New("not a URL")
	}
	r.Header = http.Header{"Content-Type": {"text/plain; charset=utf-8"}, "User-Agent": {"postrider"}}
	r.Header["Idempotency-Key"] = nil // not sent, but lets the client repeat a request that met a closed connection
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	answer, err := client.RoundTrip(r)
	if err != nil {
		return nil, errors.New(withoutServerText(err))
	}
	return answer, nil
}

func lookupOutage(cause string) error {
	return relay.Unavailable(relay.Hint(errors.New("not sent: secret_url: "+cause),
		"check the application that serves secret_url, and secret_token_file; the receiver was not asked"))
}

// check asks for an endpoint that cannot exist.
func (l *secretLookup) check(ctx context.Context) (found []relay.Finding, _ error) {
	_, err := l.ask(ctx, "https://postrider.invalid/#"+rand.Text())
	if relay.IsUnavailable(err) {
		return nil, relay.Hint(fmt.Errorf("ask for an unknown endpoint: %w", err), "secret_url must answer 410 for it; check the application and secret_token_file")
	}
	if err == nil {
		found = append(found, relay.Finding{
			Problem: "secret_url answers with a secret for an unknown endpoint", Hint: "answer 410, and give each endpoint a secret of its own",
		})
	}
	if l.cfg.SecretTokenFile == "" {
		found = append(found, relay.Finding{
			Problem: "secret_url gives out secrets without a token", Hint: "set secret_token_file, and let the application require that token",
		})
	}
	return found, nil
}
