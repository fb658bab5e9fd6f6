package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/internal/conn/failover"
	brokerplace "github.com/postrider/postrider/internal/contract/stored/place"
	"github.com/postrider/postrider/relay"
)

// Broker publishes to Kafka. It implements [relay.Broker] and the optional
// Destinationer, Addresser, Checker and DestinationChecker. Safe for concurrent use.
//
// It is no Mixer: Publish returns when its last event has an answer, and a
// partition that waits for its replicas would hold up the results of the others.
type Broker struct {
	told

	cfg        Config
	compressor kgo.Compressor // nil for none
	pick       partitioner

	mu      sync.Mutex
	client  *kgo.Client // nil until it is needed
	servers []string    // that client was made for
	closed  bool

	topics    topics
	producers producers
	buffers   sync.Pool     // *[]byte of answered batches
	turn      atomic.Uint32 // partition of the next event without a key

	foundLimit atomic.Int64 // of a request; 0 until a server has closed a connection above it
}

type told = brokerplace.Told

var (
	_ relay.Broker             = (*Broker)(nil)
	_ relay.Destinationer      = (*Broker)(nil)
	_ relay.Addresser          = (*Broker)(nil)
	_ relay.Checker            = (*Broker)(nil)
	_ relay.DestinationChecker = (*Broker)(nil)
)

var errClosed = errors.New("kafka broker: closed")

// New returns a broker. It does not connect: the first Publish or Check does.
func New(cfg Config) (*Broker, error) {
	cfg = cfg.withDefaults()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	compressor, err := kgo.DefaultCompressor(codecs[cfg.Compression])
	if err != nil {
		return nil, err
	}
	return &Broker{told: brokerplace.Tell("kafka", cfg.URL), cfg: cfg, compressor: compressor, pick: partitioners[cfg.Partitioner]}, nil
}

// Publish implements [relay.Broker].
func (b *Broker) Publish(ctx context.Context, events []relay.Event) []error {
	errs := make([]error, len(events))
	if len(events) == 0 {
		return errs
	}
	c := &call{b: b, events: events, errs: errs}
	if b.cfg.Encoder != nil {
		c.records = make([]Record, len(events))
	}
	if err := c.run(ctx); err != nil {
		return keychain.FailAll(errs, err)
	}
	// A leader that is silent or cut off does not say that it has been replaced.
	if slices.ContainsFunc(errs, failover.MayBeTheNode) {
		for place := range c.parts {
			b.topics.expire(place.topic)
		}
	}
	return keychain.Postpone(errs)
}

// Destination implements [relay.Destinationer]. It is the Kafka topic, with the
// partition where the route names one.
func (b *Broker) Destination(e relay.Event) string {
	if b.cfg.Encoder != nil {
		return cmp.Or(b.cfg.Encoder.Topic(e.Topic), e.Destination)
	}
	return e.Destination
}

// Close implements [relay.Broker].
func (b *Broker) Close(context.Context) error {
	b.mu.Lock()
	b.closed = true
	client := b.client
	b.client = nil
	b.mu.Unlock()
	if client != nil {
		client.Close()
	}
	return nil
}

func (b *Broker) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closed
}
