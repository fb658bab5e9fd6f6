// Package session makes the clients of AWS services and says what their errors
// mean.
//
// The SDK reads files with credentials once. So a client whose login was refused is
// forgotten, and the next call makes a new one from what the files say then:
// credentials rotate without a restart.
package session

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"

	sdk "github.com/aws/aws-sdk-go-v2/aws"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/smithy-go/logging"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/resource"
	"github.com/postrider/postrider/broker/internal/reconnect"
	"github.com/postrider/postrider/internal/conn/endpoint"
	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/relay"
)

// Session keeps the client C of a service. Safe for concurrent use.
type Session[C any] struct {
	service Service
	cfg     aws.Config
	make    func(sdk.Config) C

	mu   sync.Mutex
	link *Link[C]
	used map[string]bool
}

// Link is a client with its connections.
type Link[C any] struct {
	Client C
	// Region is the one that the client talks to.
	Region    string
	transport *reconnect.Transport
}

// New returns a session. It reads nothing yet.
func New[C any](service Service, cfg aws.Config, client func(sdk.Config) C) *Session[C] {
	return &Session[C]{service: service, cfg: cfg, make: client, used: map[string]bool{}}
}

// Link returns the client, a new one after Forget.
func (s *Session[C]) Link(ctx context.Context) (*Link[C], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != nil {
		return s.link, nil
	}
	cfg, transport, err := load(ctx, s.cfg)
	if err != nil {
		return nil, relay.Unavailable(relay.Hint(fmt.Errorf("aws configuration: %w", err), "see the region, the profile and the shared configuration files"))
	}
	s.link = &Link[C]{s.make(cfg), cfg.Region, transport}
	return s.link, nil
}

// Resolve returns the client and the address for sending to a destination, and calls Use.
func (s *Session[C]) Resolve(ctx context.Context, kind resource.Kind, destination string) (l *Link[C], address string, err error) {
	if l, err = s.Link(ctx); err != nil {
		return nil, "", err
	}
	if address, err = kind.Resolve(destination, l.Region, s.cfg.Account); err == nil {
		s.Use(address)
	}
	return l, address, err
}

// Use records that events go to an address.
func (s *Session[C]) Use(address string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used[address] = true
}

// Used returns the addresses that events went to, sorted.
func (s *Session[C]) Used() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.used))
}

// Forget makes the next Link read the configuration again, unless that has
// happened since.
func (s *Session[C]) Forget(l *Link[C]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link == l {
		s.link = nil
	}
	l.transport.CloseIdleConnections()
}

// Failed classifies the error of a request with n entries, see [Service.Failed]. It forgets the
// link if a new client might succeed.
func (s *Session[C]) Failed(ctx context.Context, l *Link[C], n int, err error) error {
	classified, forget := s.service.Failed(ctx, n, err)
	if forget {
		s.Forget(l)
	}
	return classified
}

// Close releases the connections that no request uses.
func (s *Session[C]) Close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != nil {
		s.link.transport.CloseIdleConnections()
	}
}

func load(ctx context.Context, c aws.Config) (sdk.Config, *reconnect.Transport, error) {
	options := []func(*config.LoadOptions) error{
		config.WithHTTPClient(awshttp.NewBuildableClient().
			WithDialerOptions(func(d *net.Dialer) { d.Timeout = c.ConnectTimeout }).
			WithTransportOptions(func(t *http.Transport) {
				t.MaxIdleConnsPerHost, t.OnProxyConnectResponse = 2*c.Requests, endpoint.ProxyRefusal
			}).
			WithTimeout(c.RequestTimeout)),
		// The relay retries, and it alone: a second retry here would hold its
		// events for longer than it knows.
		config.WithRetryer(func() sdk.Retryer { return sdk.NopRetryer{} }),
		config.WithLogger(logging.Nop{}),
	}
	if c.Region != "" {
		options = append(options, config.WithRegion(c.Region))
	}
	if c.Profile != "" {
		options = append(options, config.WithSharedConfigProfile(c.Profile))
	}
	if c.CAFile != "" {
		pem, err := input.ReadBytes(c.CAFile)
		if err != nil {
			return sdk.Config{}, nil, fmt.Errorf("ca_file: %w", err)
		}
		options = append(options, config.WithCustomCABundle(bytes.NewReader(pem)))
	}
	cfg, err := config.LoadDefaultConfig(ctx, options...)
	if err != nil {
		return cfg, nil, err
	}
	if c.Endpoint != "" {
		cfg.BaseEndpoint = &c.Endpoint
	}
	// The same client with a transport that can be closed. Redirects are not
	// followed: a signed request is meant for one host.
	transport := reconnect.New(cfg.HTTPClient.(*awshttp.BuildableClient).GetTransport, func(answer *http.Response) bool {
		return answer.StatusCode >= http.StatusInternalServerError
	})
	cfg.HTTPClient = &http.Client{
		Transport:     refusingPlain{transport, endpoint.TLS{CAFile: c.CAFile}},
		Timeout:       c.RequestTimeout,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return cfg, transport, nil
}

// refusingPlain looks at each request, because the SDK also takes endpoints from the environment
// and from profiles.
type refusingPlain struct {
	next  http.RoundTripper
	files endpoint.TLS
}

func (t refusingPlain) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := t.files.RefusePlain(r.URL.Scheme == "https", "tls", "https"); err != nil {
		if r.Body != nil {
			_ = r.Body.Close()
		}
		return nil, err
	}
	return t.next.RoundTrip(r)
}
