// Package oauthclient gets access tokens with the OAuth 2.0 client credentials grant
// (RFC 6749, section 4.4), and caches them.
package oauthclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay"
)

const (
	// assumedLifetime is that of a token whose response has no expires_in.
	assumedLifetime = time.Minute
	// A refused token is kept for shortestUse. That time doubles with each new token that is refused
	// within trialTime, up to longestUse, because providers count tokens against a quota or bill them.
	// An accepted request proves nothing: a receiver may refuse only some events, again and again.
	shortestUse, longestUse, trialTime = 5 * time.Second, time.Hour, time.Minute
	// After a failed request, the next one waits for firstPause, which doubles up to longestPause.
	firstPause, longestPause = time.Second, 30 * time.Second
)

// Source returns a cached token, and requests a new one after four fifths of its
// lifetime. Safe for concurrent use.
type Source struct {
	cfg      Config
	now      func() time.Time
	requests singleflight.Group

	// Only the renewal in flight uses these. secretInBody says that the last token was issued
	// that way, and failure is the result of every renewal before pausedUntil.
	secretInBody bool
	failure      error
	pause        time.Duration
	pausedUntil  time.Time

	mu              sync.Mutex
	token           string
	refresh, expiry time.Time
	issued          time.Time
	// nextTry spaces the renewals of a token that is still valid.
	nextTry time.Time
	// refused says that a server has refused the token, and leastUse how long it is kept all the same.
	refused  bool
	leastUse time.Duration
}

// New checks the configuration and returns a source. It requests no token yet.
func New(cfg Config) (*Source, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	return &Source{cfg: cfg, now: time.Now}, nil
}

// Token returns a token. If a refresh fails, it returns the cached token for as long as
// that is valid. Meanwhile only one caller waits for the endpoint, and for at most half of its
// time. Errors contain neither the client secret nor a token.
func (s *Source) Token(ctx context.Context) (string, error) {
	valid, fresh := s.cached()
	if fresh || valid != "" && !s.takeTurn() {
		return valid, nil
	}
	if deadline, ok := ctx.Deadline(); ok && valid != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	// The request outlives a caller that gives up, so that a slow endpoint's answer serves
	// the next login.
	done := s.requests.DoChan("", func() (any, error) { return nil, s.renew(context.WithoutCancel(ctx)) })
	var err error
	select {
	case result := <-done:
		err = result.Err
	case <-ctx.Done():
		if err = ctx.Err(); errors.Is(err, context.DeadlineExceeded) {
			err = relay.Hint(errors.New("the token endpoint did not answer in time"), "check token_url and the network; on Kafka, also connect_timeout")
		}
	}
	if token, _ := s.cached(); token != "" {
		return token, nil
	}
	return "", fmt.Errorf("get an OAuth token: %w", cmp.Or(err, errExpired))
}

var errExpired = errors.New("the token endpoint returned an expired token")

// takeTurn reports whether the caller should renew a token that is still valid.
func (s *Source) takeTurn() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	if now.Before(s.nextTry) {
		return false
	}
	s.nextTry = now.Add(requestTimeout)
	return true
}

// Refused brings forward the renewal of a token that a server did not accept. It may have been
// revoked, or lack a permission that a new one has.
func (s *Source) Refused(token string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if token != s.token || s.refused {
		return
	}
	if s.now().Sub(s.issued) >= trialTime {
		s.leastUse = 0
	}
	s.refused, s.leastUse = true, min(max(2*s.leastUse, shortestUse), longestUse)
	s.refresh = instant.Earlier(s.refresh, s.issued.Add(s.leastUse))
}

// cached returns the token if it has not expired, and whether it needs no refresh yet.
func (s *Source) cached() (token string, fresh bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.now()
	if !now.Before(s.expiry) {
		return "", false
	}
	return s.token, now.Before(s.refresh)
}

func (s *Source) renew(ctx context.Context) error {
	if _, fresh := s.cached(); fresh { // another request ended since the caller looked
		return nil
	}
	start := s.now()
	if start.Before(s.pausedUntil) {
		return s.failure
	}
	token, err := s.request(ctx)
	lifetime := assumedLifetime
	if err == nil && !token.Expiry.IsZero() {
		lifetime = time.Until(token.Expiry)
	}
	if err != nil || lifetime <= 0 {
		s.failure, s.pause = cmp.Or(err, errExpired), min(max(2*s.pause, firstPause), longestPause)
		s.pausedUntil = s.now().Add(max(s.pause, waitOf(err)))
		return s.failure
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.refused {
		s.leastUse = 0
	}
	s.token, s.refresh, s.expiry = token.AccessToken, start.Add(lifetime-lifetime/5), start.Add(lifetime)
	s.issued, s.nextTry, s.refused, s.pause = start, time.Time{}, false, 0
	return nil
}

// requestTimeout bounds the request for one token.
const requestTimeout = 10 * time.Second

// Config describes an OAuth client.
type Config struct {
	// TokenURL is the token endpoint. It must use HTTPS, except on loopback.
	TokenURL string
	// AllowHTTP allows plain HTTP to any host.
	AllowHTTP bool
	// CAFile holds the certificates that the endpoint is verified with. Default: the system's.
	CAFile string
	// ClientID identifies the client.
	ClientID string
	// Secret is the client secret.
	Secret string
	// SecretFile holds the client secret instead. It is read again for each request.
	SecretFile string
	// Scopes are the scopes to ask for. Default: none.
	Scopes []string
	// Audience is the parameter of that name, which some providers require. Default: none.
	Audience string
	// Resources are the values of the parameter resource (RFC 8707). Default: none.
	Resources []string
}

func (c Config) validate() error {
	var errs []error
	switch u, err := url.Parse(c.TokenURL); {
	case c.TokenURL == "":
		errs = append(errs, errors.New("token_url: missing"))
	case err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "https" && u.Scheme != "http":
		errs = append(errs, errors.New("token_url: not of the form https://HOST/PATH"))
	case u.Scheme == "http" && !c.AllowHTTP && u.Hostname() != "localhost" && !net.ParseIP(u.Hostname()).IsLoopback():
		errs = append(errs, errors.New("token_url: must use https, because the request carries the client secret; in a trusted network, set allow_http_login: true"))
	default:
		errs = append(errs, endpoint.TLS{CAFile: c.CAFile}.RefusePlain(u.Scheme == "https", "token_ca_file", "https"))
	}
	if c.ClientID == "" {
		errs = append(errs, errors.New("client_id: missing"))
	}
	if (c.Secret == "") == (c.SecretFile == "") {
		errs = append(errs, errors.New("client_secret and client_secret_file: set exactly one of them"))
	} else if _, err := c.secret(); err != nil {
		errs = append(errs, err)
	}
	if _, err := c.client(); err != nil {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

func (c Config) secret() (string, error) {
	if c.SecretFile == "" {
		return c.Secret, nil
	}
	secret, err := input.ReadSecret(c.SecretFile)
	if err != nil {
		return "", fmt.Errorf("client_secret_file: %w", err)
	}
	if secret == "" {
		return "", fmt.Errorf("client_secret_file: %s is empty", c.SecretFile)
	}
	return secret, nil
}

// client follows no redirect, because the secret is meant for one endpoint.
func (c Config) client() (*http.Client, error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: endpoint.ProxyRefusal, DisableKeepAlives: true}
	if c.CAFile != "" {
		roots, err := endpoint.LoadRoots("token_ca_file", c.CAFile)
		if err != nil {
			return nil, err
		}
		transport.TLSClientConfig = &tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}
	}
	return &http.Client{
		Transport:     transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}, nil
}
