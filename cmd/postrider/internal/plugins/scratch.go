package plugins

import (
	"cmp"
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

	url string // replaces the broker's, if it is not empty
}

// scratchPlugin makes a temporary destination of a name at a kind of broker.
type scratchPlugin func(ctx context.Context, b config.Broker, options map[string]string, name string) (Scratch, error)

// liveOptions are those by which brokers make or trim the live destinations.
var liveOptions = []string{"create_stream", "stream", "subjects", "replicas", "duplicate_window", "max_age", "create_queue", "queue_type", "max_len"}

// NewScratch makes a destination of a name, where this kind of broker allows it, and
// changes b into a broker for it.
func NewScratch(ctx context.Context, b *config.Broker, name string) (Scratch, error) {
	s := Scratch{Remove: func() {}}
	b.Debezium = nil // its routers would lead to the live topics
	text, err := b.Connect()
	if err != nil {
		return s, err
	}
	options, err := b.AllOptions()
	if err != nil {
		return s, err
	}
	scheme, _ := config.SchemeOf(text)
	scratch := brokersByScheme()[scheme].scratch
	if scratch == nil {
		return s, nil
	}
	if s, err = scratch(ctx, *b, options, name); err != nil {
		return s, fmt.Errorf("broker %q: %w", b.Name, err)
	}
	b.URL, b.URLFile, b.Options = cmp.Or(s.url, text), "", map[string]any{}
	for option, value := range options {
		if !slices.Contains(liveOptions, option) {
			b.Options[option] = value
		}
	}
	return s, nil
}
