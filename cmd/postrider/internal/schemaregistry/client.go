package schemaregistry

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/postrider/postrider/cmd/postrider/internal/avrojson"
	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/internal/endpoint"
	"github.com/postrider/postrider/internal/input"
	"github.com/postrider/postrider/relay"
)

const (
	maxResponseBytes = 8 << 20
	maxReferences    = 1000
)

// fetch asks the registry's servers in turn, until one has a definite answer. It reads the files
// of the settings each time and keeps no connection, because requests are rare.
func fetch(ctx context.Context, cfg config.Registry, name schemaName) (found *schema, err error) {
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	defer transport.CloseIdleConnections()
	if transport.TLSClientConfig, err = endpoint.TLS(cfg.TLS).Config(""); err != nil {
		return nil, err
	}
	web := &http.Client{
		Transport: limitedTransport{transport}, Timeout: requestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // credentials go nowhere else
	}
	for _, server := range cfg.Servers() {
		c := client{seen: map[schemaName]bool{}}
		c.api, err = sr.NewClient(sr.URLs(server), sr.HTTPClient(web), sr.UserAgent("postrider"),
			sr.PreReq(func(r *http.Request) error { return authorize(r, cfg) }))
		if err != nil {
			return nil, err
		}
		if found, err = c.load(ctx, name); err == nil || isDefinite(err) {
			break
		}
	}
	return found, err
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
	return nil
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

// client loads one schema with its references from one server.
type client struct {
	api        *sr.Client
	seen       map[schemaName]bool
	references []string
}

func (c *client) load(ctx context.Context, name schemaName) (_ *schema, err error) {
	found, parse := sr.SubjectSchema{ID: name.id}, avrojson.Parse
	if name.subject == "" {
		parse = avrojson.ParseWriter
		found.Schema, err = c.api.SchemaByID(ctx, name.id)
	} else {
		found, err = c.api.SchemaByVersion(ctx, name.subject, name.version)
	}
	switch {
	case err != nil:
		return nil, explain(err)
	case found.Schema.Schema == "" || found.ID <= 0:
		return nil, relay.Hint(errors.New("the response holds no schema"), urlHint)
	case found.Type != sr.TypeAvro:
		return nil, fmt.Errorf("%w: its type is %s", errUnusable, found.Type)
	}
	if err := c.loadReferences(ctx, found.References); err != nil {
		return nil, err
	}
	parsed, err := parse(found.Schema.Schema, c.references...)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errUnusable, err)
	}
	return &schema{parsed, found.ID, found.Version}, nil
}

func (c *client) loadReferences(ctx context.Context, references []sr.SchemaReference) error {
	for _, r := range references {
		name := schemaName{subject: r.Subject, version: r.Version}
		if c.seen[name] {
			continue
		}
		if c.seen[name] = true; len(c.seen) > maxReferences {
			return fmt.Errorf("%w: it has more than %d references", errUnusable, maxReferences)
		}
		// Old records may refer to a version that was soft-deleted since.
		found, err := c.api.SchemaByVersion(sr.WithParams(ctx, sr.ShowDeleted), r.Subject, r.Version)
		if err != nil {
			return fmt.Errorf("reference to %s: %w", name, explain(err))
		}
		if err := c.loadReferences(ctx, found.References); err != nil {
			return err
		}
		c.references = append(c.references, found.Schema.Schema)
	}
	return nil
}

// The definite answers of a registry. Any other error is an outage.
var (
	errNotFound = errors.New("not registered")
	errUnusable = errors.New("not a usable Avro schema")
)

func isDefinite(err error) bool { return errors.Is(err, errNotFound) || errors.Is(err, errUnusable) }

const urlHint = "check that the registry is running, and that avro.registry.url is the base of its Confluent-compatible API"

// explain rewords an error of the library without the URL and the response's body, either of
// which may hold credentials.
func explain(err error) error {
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
	if response.StatusCode == http.StatusUnauthorized || response.StatusCode == http.StatusForbidden {
		return relay.Hint(err, "check the credentials in avro.registry, and their permission to read the subject")
	}
	return relay.Hint(err, urlHint)
}
