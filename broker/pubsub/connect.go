package pubsub

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	apiv1 "cloud.google.com/go/pubsub/v2/apiv1"
	"google.golang.org/api/option"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"

	"github.com/postrider/postrider/internal/text/input"
	"github.com/postrider/postrider/relay"
)

// links has the client that calls use, and counts who uses it: one that is given up
// is closed by the last call that waits for an answer through it.
type links struct {
	mu      sync.Mutex
	current *link
	dialing *dialing
}

type link struct {
	client  *apiv1.TopicAdminClient
	uses    int
	retired bool
}

// dialing is the making of a client. It may look for credentials over the network,
// longer than a call waits for it.
type dialing struct {
	done chan struct{}
	err  error
}

// connect returns the client, to be given back with release.
func (b *Broker) connect(ctx context.Context) (*link, error) {
	for {
		b.links.mu.Lock()
		if b.closed.Raised() {
			b.links.mu.Unlock()
			return nil, relay.Unavailable(errClosed)
		}
		if l := b.links.current; l != nil {
			l.uses++
			b.links.mu.Unlock()
			return l, nil
		}
		d := b.links.dialing
		if d == nil {
			d = &dialing{done: make(chan struct{})}
			b.links.dialing = d
			go b.dial(d)
		}
		b.links.mu.Unlock()
		select {
		case <-d.done:
			if d.err != nil {
				return nil, d.err
			}
		case <-ctx.Done():
			return nil, fmt.Errorf("connect to pubsub: %w", context.Cause(ctx))
		}
	}
}

func (b *Broker) dial(d *dialing) {
	client, err := b.cfg.client()
	b.links.mu.Lock()
	defer b.links.mu.Unlock()
	b.links.dialing = nil
	switch {
	case err != nil:
		d.err = relay.Unavailable(relay.Hint(fmt.Errorf("connect to pubsub: %w", err), "name a service account's JSON file with the option credentials_file"))
	case b.closed.Raised():
		_ = client.Close()
	default:
		b.links.current = &link{client: client}
	}
	close(d.done)
}

// release gives a client back; the next call makes a new one if it is broken.
func (b *Broker) release(l *link, broken bool) {
	b.links.mu.Lock()
	defer b.links.mu.Unlock()
	l.uses--
	l.retired = l.retired || broken
	if l.retired && b.links.current == l {
		b.links.current = nil
	}
	if l.retired && l.uses == 0 {
		_ = l.client.Close()
	}
}

// retire gives up the client for all.
func (b *Broker) retire() {
	b.links.mu.Lock()
	l := b.links.current
	if l != nil {
		l.uses++
	}
	b.links.mu.Unlock()
	if l != nil {
		b.release(l, true)
	}
}

// ClientOptions returns the options of a Google client with a Broker's endpoint,
// credentials and timeouts. Each call reads CredentialsFile again.
func (c Config) ClientOptions() ([]option.ClientOption, error) {
	c = c.withDefaults()
	options := []option.ClientOption{
		// The relay decides when to try again. Left alone, the client would wait up
		// to two minutes for a server that is back.
		option.WithGRPCDialOption(grpc.WithConnectParams(grpc.ConnectParams{
			Backoff:           backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1.6, Jitter: 0.2, MaxDelay: 2 * time.Second},
			MinConnectTimeout: c.ConnectTimeout,
		})),
		// An unused connection is closed, not pinged: gRPC servers hang up on such pings.
		option.WithGRPCDialOption(grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: c.KeepAlive, Timeout: c.KeepAlive / 3})),
		option.WithGRPCDialOption(grpc.WithIdleTimeout(c.KeepAlive)),
		option.WithTelemetryDisabled(),
	}
	if emulator := cmp.Or(c.Emulator, os.Getenv("PUBSUB_EMULATOR_HOST")); emulator != "" {
		options = append(options, option.WithEndpoint(emulator), option.WithoutAuthentication(),
			option.WithGRPCDialOption(grpc.WithTransportCredentials(insecure.NewCredentials())))
	} else {
		options = append(options, option.WithGRPCConnectionPool(4))
		if c.Endpoint != "" {
			options = append(options, option.WithEndpoint(c.Endpoint))
		}
		if c.CredentialsFile != "" {
			credentials, err := readCredentials(c.CredentialsFile)
			if err != nil {
				return nil, err
			}
			options = append(options, credentials)
		}
	}
	return options, nil
}

// client makes a client of the library. It connects with the first request.
func (c Config) client() (*apiv1.TopicAdminClient, error) {
	options, err := c.ClientOptions()
	if err != nil {
		return nil, err
	}
	client, err := apiv1.NewTopicAdminClient(context.Background(), options...)
	if err != nil {
		return nil, err
	}
	// No retries and no timeout of its own: the relay has both.
	client.CallOptions = &apiv1.TopicAdminCallOptions{}
	return client, nil
}

// readCredentials never repeats what the file holds.
func readCredentials(file string) (option.ClientOption, error) {
	content, err := input.ReadBytes(file)
	if err != nil {
		return nil, fmt.Errorf("credentials_file: %w", err)
	}
	var kind struct{ Type option.CredentialsType }
	if json.Unmarshal(content, &kind) != nil || kind.Type == "" {
		return nil, errors.New("credentials_file: not the JSON file of a Google account")
	}
	return option.WithAuthCredentialsJSON(kind.Type, content), nil
}
