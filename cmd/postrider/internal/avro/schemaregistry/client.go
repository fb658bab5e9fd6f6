package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/postrider/postrider/cmd/postrider/internal/auth/oauthclient"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/relay"
)

const maxResponseBytes = 8 << 20

// registry reaches the servers of one schema registry.
type registry struct {
	cfg config.Registry
	// served has the name of a record's schema that was loaded, for each subject.
	served sync.Map
	// tokens is set by the first request, if the registry has an OAuth client.
	tokens atomic.Pointer[oauthclient.Source]
}

func (r *registry) fetch(ctx context.Context, name schemaName) (found *schema, err error) {
	err = r.ask(func(c client) (err error) {
		found, err = c.load(ctx, name)
		if name.isOfRecord() && isUnknown(err) {
			witness, _ := r.served.Load(name.subject)
			known, _ := witness.(schemaName)
			err = c.confirmUnknown(ctx, name.subject, known, err)
		}
		return err
	})
	if err == nil && name.isOfRecord() {
		r.served.Store(name.subject, name)
	}
	return found, err
}

// ask tries the servers in turn, until one has a definite answer. It reads the files of the
// settings each time and keeps no connection, because requests are rare.
func (r *registry) ask(question func(client) error) (err error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment, OnProxyConnectResponse: endpoint.ProxyRefusal}
	defer transport.CloseIdleConnections()
	if transport.TLSClientConfig, err = endpoint.TLS(r.cfg.TLS).Config(""); err != nil {
		return err
	}
	web := &http.Client{
		Transport: limitedTransport{transport}, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // credentials go nowhere else
	}
	if r.cfg.OAuth.IsSet() {
		tokens, err := r.cfg.OAuth.NewSource()
		if err != nil {
			return err
		}
		r.tokens.CompareAndSwap(nil, tokens)
		web.Transport = bearerTransport{web.Transport, r.tokens.Load()}
	}
	for _, server := range r.cfg.Servers() {
		c := client{cfg: r.cfg}
		c.api, err = sr.NewClient(sr.URLs(server), sr.HTTPClient(web), sr.UserAgent("postrider"),
			sr.PreReq(func(request *http.Request) error { return authorize(request, r.cfg) }))
		if err != nil {
			return err
		}
		if err = question(c); err == nil || isDefinite(err) {
			break
		}
	}
	return err
}

func authorize(r *http.Request, cfg config.Registry) (err error) {
	secret := cfg.Password
	if file := cfg.PasswordFile + cfg.TokenFile; file != "" { // at most one is set
		if secret, err = input.ReadSecret(file); err != nil {
			return err
		}
	}
	if cfg.TokenFile != "" {
		r.Header.Set("Authorization", "Bearer "+secret)
	} else if cfg.Username != "" {
		r.SetBasicAuth(cfg.Username, secret)
	}
	if cfg.LogicalCluster != "" {
		r.Header.Set("Target-Sr-Cluster", cfg.LogicalCluster)
	}
	if cfg.IdentityPool != "" {
		r.Header.Set("Confluent-Identity-Pool-Id", cfg.IdentityPool)
	}
	return nil
}

// bearerTransport logs in with OAuth tokens.
type bearerTransport struct {
	next   http.RoundTripper
	tokens *oauthclient.Source
}

func (t bearerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	token, err := t.tokens.Token(r.Context())
	if err != nil {
		return nil, err
	}
	r = r.Clone(r.Context())
	r.Header.Set("Authorization", "Bearer "+token)
	response, err := t.next.RoundTrip(r)
	if err == nil && (response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden) {
		t.tokens.Refused(token)
	}
	return response, err
}

// limitedTransport bounds the responses, which the library reads whole.
type limitedTransport struct{ http.RoundTripper }

func (t limitedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.RoundTripper.RoundTrip(r)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	}
	return response, err
}

// The definite answers of a registry. Any other error is an outage.
var (
	errNotFound = errors.New("not registered")
	errUnusable = errors.New("not a usable Avro schema")
	errRefused  = errors.New("the registry refuses the event's schema")
)

func isDefinite(err error) bool {
	return errors.Is(err, errNotFound) || errors.Is(err, errUnusable) || errors.Is(err, errRefused)
}

var errForbidden = errors.New("status 403 forbidden")

// isUnknown reports whether an answer can mean that there is no such schema.
func isUnknown(err error) bool { return errors.Is(err, errNotFound) || errors.Is(err, errForbidden) }

const accessHint = "check the credentials in avro.registry, and their permissions for the subject"

const urlHint = "check that the registry is running, and that avro.registry.url is the base of its Confluent-compatible API"

// explain rewords an error of the library without the URL and the response's body, either of
// which may hold credentials.
func explain(err error) error {
	if err == nil {
		return nil
	}
	response, answered := errors.AsType[*sr.ResponseError](err)
	if !answered {
		if request, ok := errors.AsType[*url.Error](err); ok {
			err = request.Err
		} else if cause := errors.Unwrap(err); cause != nil {
			err = cause
		}
		return relay.Hint(err, "check that the registry is running, and the settings in avro.registry")
	}
	switch response.ErrorCode {
	case sr.ErrSubjectNotFound.Code, sr.ErrVersionNotFound.Code, sr.ErrSchemaNotFound.Code:
		return relay.Hint(errNotFound, "register the schema, or correct the avro settings")
	}
	err = fmt.Errorf("status %d %s", response.StatusCode, strings.ToLower(http.StatusText(response.StatusCode)))
	switch response.StatusCode {
	case http.StatusForbidden:
		return relay.Hint(errForbidden, accessHint)
	case http.StatusUnauthorized:
		return relay.Hint(err, accessHint)
	}
	return relay.Hint(err, urlHint)
}
