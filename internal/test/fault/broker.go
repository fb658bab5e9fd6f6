package fault

import (
	"context"

	"github.com/postrider/postrider/relay/driver"
)

// Broker wraps a broker. It passes on what the broker says about itself, and
// has each optional interface with its default where the broker has none.
type Broker struct {
	inner driver.Broker
	in    *Injector
}

var (
	_ driver.Broker        = (*Broker)(nil)
	_ driver.Destinationer = (*Broker)(nil)
	_ driver.Mixer         = (*Broker)(nil)
	_ driver.Queuer        = (*Broker)(nil)
	_ driver.Addresser     = (*Broker)(nil)
	_ driver.Checker       = (*Broker)(nil)
)

// NewBroker wraps a broker.
func NewBroker(b driver.Broker, in *Injector) *Broker { return &Broker{b, in} }

// Publish implements [driver.Broker].
func (b *Broker) Publish(ctx context.Context, events []driver.Event) []error {
	f, err := b.in.begin(ctx, "Publish", len(events))
	if err != nil {
		return fill(len(events), err)
	}
	sent := events
	if f.Events > 0 && f.Events < len(events) {
		sent = events[:f.Events]
	}
	alive, cancel := b.in.alive(ctx)
	results := b.inner.Publish(alive, sent)
	cancel()
	if lost := b.in.end(ctx, f); lost != nil {
		return fill(len(events), lost)
	}
	return append(results, fill(len(events)-len(sent), ErrHung)...)
}

func fill(n int, err error) []error {
	out := make([]error, n)
	for i := range out {
		out[i] = err
	}
	return out
}

// Close implements [driver.Broker]. It is passed on also after a crash, for a
// test to clean up.
func (b *Broker) Close(ctx context.Context) error { return b.inner.Close(ctx) }

// Destination implements [driver.Destinationer].
func (b *Broker) Destination(e driver.Event) string {
	if d, ok := b.inner.(driver.Destinationer); ok {
		return d.Destination(e)
	}
	return ""
}

// MixesDestinations implements [driver.Mixer].
func (b *Broker) MixesDestinations() bool {
	m, ok := b.inner.(driver.Mixer)
	return ok && m.MixesDestinations()
}

// Concurrency implements [driver.Queuer].
func (b *Broker) Concurrency() int {
	if q, ok := b.inner.(driver.Queuer); ok {
		return q.Concurrency()
	}
	return 0
}

// EscapeToken implements [driver.Addresser].
func (b *Broker) EscapeToken(token string) string {
	if a, ok := b.inner.(driver.Addresser); ok {
		return a.EscapeToken(token)
	}
	return token
}

// EscapeTopic implements [driver.TopicAddresser].
func (b *Broker) EscapeTopic(topic string) string {
	if a, ok := b.inner.(driver.TopicAddresser); ok {
		return a.EscapeTopic(topic)
	}
	return b.EscapeToken(topic)
}

// Check implements [driver.Checker].
func (b *Broker) Check(ctx context.Context) ([]driver.Finding, error) {
	c, ok := b.inner.(driver.Checker)
	if !ok {
		return nil, nil
	}
	return do(ctx, b.in, "Check", 0, c.Check)
}
