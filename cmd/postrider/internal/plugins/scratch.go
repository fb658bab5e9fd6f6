package plugins

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/postrider/postrider/cmd/postrider/internal/config"
	"github.com/postrider/postrider/relay"
)

// bench and verify run on the user's servers, but never on the live outbox or its
// destinations: they make tables and a destination of their own, and remove them.

// CleanupTime bounds each removal, which goes on when the command was interrupted.
const CleanupTime = time.Minute

// Scratch is a temporary destination, with the broker's bare client on it.
type Scratch struct {
	// Raw publishes as fast as that client can; nil where there is none.
	Raw func(ctx context.Context, events []relay.Event) error
	// Read passes on each payload that is there, those of a key in their order; nil
	// where no destination can be made.
	Read   func(ctx context.Context, each func(payload []byte)) error
	Remove func()
}

// liveOptions are those by which brokers make or trim the live destinations.
var liveOptions = []string{"create_stream", "stream", "subjects", "replicas", "duplicate_window", "max_age", "create_queue", "queue_type", "max_len"}

// NewScratch makes a destination of a name, where this kind of broker allows it, and
// changes b into a broker for it.
func NewScratch(ctx context.Context, b *config.Broker, name string) (Scratch, error) {
	s := Scratch{Remove: func() {}}
	text, err := b.Connect()
	if err != nil {
		return s, err
	}
	options, err := b.AllOptions()
	if err != nil {
		return s, err
	}
	switch scheme, _ := config.SchemeOf(text); scheme {
	case "amqp", "amqps":
		s, err = scratchRabbitMQ(ctx, *b, options, name)
	case "file":
		s, text, err = scratchFile(text, name)
	case "kafka":
		s, err = scratchKafka(ctx, *b, options, name)
	case "nats", "tls":
		s, err = scratchNATS(ctx, *b, options, name)
	case "redis", "rediss":
		s, err = scratchRedis(ctx, *b, options, name)
	default:
		return s, nil
	}
	if err != nil {
		return s, fmt.Errorf("broker %q: %w", b.Name, err)
	}
	b.URL, b.URLFile, b.Options = text, "", map[string]any{}
	for option, value := range options {
		if !slices.Contains(liveOptions, option) {
			b.Options[option] = value
		}
	}
	return s, nil
}
