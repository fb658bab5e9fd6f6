package memory

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/relay/driver"
)

// ServerConfig configures a [Server]. The zero value accepts everything at once
// and keeps it.
type ServerConfig struct {
	// Dedup is how long the server remembers dedup ids: an event that it has
	// seen is acknowledged and not kept again. Default 0: it does not.
	Dedup time.Duration
	// Verdict decides about each event before it is kept; an error refuses it
	// and is its result. It is called without a lock held and may be called
	// from several goroutines. Default: everything is accepted.
	Verdict func(driver.Event) error
	// PerCall and PerEvent are how long a call takes, and each event in it.
	PerCall, PerEvent time.Duration
	// Destination names what fails as one, see [driver.Destinationer]. Default:
	// the whole server.
	Destination func(driver.Event) string
	// Mixes says that a call may hold events of several destinations.
	Mixes bool
	// Escape makes a token of an address safe. Default: as it is.
	Escape func(string) string
}

// Server is what a broker's server keeps. Safe for concurrent use.
type Server struct {
	mu         sync.Mutex
	cfg        ServerConfig
	accepted   []Accepted
	seen       map[string]time.Time // by dedup id
	repeated   int
	clients    int
	violations []string
}

// Accepted is an event that the server took.
type Accepted struct {
	driver.Event
	At time.Time
	// Client is the number of the [Broker] it came from, from 1.
	Client int
}

// Broker is one client of a [Server].
type Broker struct {
	*Server
	client int

	mu     sync.Mutex
	closed bool
	flying map[branchKey]int // keys in a call that is under way
}

// branchKey is a key within one branch, which has an order of its own.
type branchKey struct{ Topic, Branch, Key string }

var (
	_ driver.Broker        = (*Broker)(nil)
	_ driver.Destinationer = (*Broker)(nil)
	_ driver.Mixer         = (*Broker)(nil)
	_ driver.Addresser     = (*Broker)(nil)
	_ driver.Checker       = (*Broker)(nil)
)

// NewBroker makes an empty server and returns a client of it.
func NewBroker(cfg ServerConfig) *Broker {
	s := &Server{cfg: cfg, seen: map[string]time.Time{}}
	return s.Connect()
}

// Connect returns another client of the same server.
func (s *Server) Connect() *Broker {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clients++
	return &Broker{Server: s, client: s.clients, flying: map[branchKey]int{}}
}

// Configure changes the configuration; calls that are under way keep theirs.
func (s *Server) Configure(change func(*ServerConfig)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change(&s.cfg)
}

// Publish implements [driver.Broker]. It also checks what a relay owes to a
// broker, see [Server.Violations].
func (b *Broker) Publish(ctx context.Context, events []driver.Event) []error {
	cfg := b.config()
	b.enter(cfg, events)
	defer b.leave(events)

	if err := b.isClosed(); err != nil {
		return errclass.SameResult(err, len(events))
	}
	results := make([]error, len(events))
	failed := map[string]bool{}
	err := pause(ctx, cfg.PerCall)
	for i, e := range events {
		switch {
		case e.Key != "" && failed[e.Key]:
			results[i] = errclass.ErrHeld
			continue
		case err == nil:
			err = pause(ctx, cfg.PerEvent)
		}
		if results[i] = err; err == nil {
			results[i] = b.take(cfg, e)
		}
		failed[e.Key] = results[i] != nil
	}
	return results
}

// take lets the server decide about one event.
func (b *Broker) take(cfg ServerConfig, e driver.Event) error {
	if err := b.isClosed(); err != nil {
		return err
	}
	if cfg.Verdict != nil {
		if err := cfg.Verdict(e); err != nil {
			return err
		}
	}
	b.Server.mu.Lock()
	defer b.Server.mu.Unlock()
	now := time.Now()
	if at, ok := b.seen[e.DedupID]; ok && now.Sub(at) < cfg.Dedup {
		b.repeated++
		return nil
	}
	b.seen[e.DedupID] = now
	e.Payload, e.Headers = slices.Clone(e.Payload), maps.Clone(e.Headers)
	b.accepted = append(b.accepted, Accepted{e, now, b.client})
	return nil
}

func (b *Broker) isClosed() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed {
		return errclass.Unavailable(errors.New("memory broker is closed"))
	}
	return nil
}

// pause waits for d, or until ctx is done.
func pause(ctx context.Context, d time.Duration) error {
	if !xtime.Sleep(ctx, d) {
		return fmt.Errorf("publish to memory: %w", ctx.Err())
	}
	return nil
}

// Close implements [driver.Broker].
func (b *Broker) Close(context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	return nil
}

// Destination implements [driver.Destinationer].
func (b *Broker) Destination(e driver.Event) string {
	if f := b.config().Destination; f != nil {
		return f(e)
	}
	return ""
}

// MixesDestinations implements [driver.Mixer].
func (b *Broker) MixesDestinations() bool { return b.config().Mixes }

// EscapeToken implements [driver.Addresser].
func (b *Broker) EscapeToken(token string) string {
	if f := b.config().Escape; f != nil {
		return f(token)
	}
	return token
}

// Check implements [driver.Checker].
func (b *Broker) Check(context.Context) ([]driver.Finding, error) {
	return []driver.Finding{{Problem: "events are kept in memory only", Hint: "use this broker in tests"}}, nil
}

func (s *Server) config() ServerConfig {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg
}

// Log returns what the server accepted, in order.
func (s *Server) Log() []Accepted {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.accepted)
}

// At returns what the server accepted for one destination name, in order.
func (s *Server) At(destination string) []Accepted {
	return slices.DeleteFunc(s.Log(), func(a Accepted) bool { return a.Event.Destination != destination })
}

// Repeated returns how many events were acknowledged because their dedup id was
// known.
func (s *Server) Repeated() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.repeated
}

// Violations returns what relays did against the rules of a Publish call:
//
//   - a key of one branch in two calls of one client at once: its order would
//     be the network's;
//   - an event twice in one call;
//   - a call without events;
//   - a call that mixes destinations of a broker that does not mix;
//   - an event without an identity or a dedup id.
//
// Two clients may well send one key at once: a relay that was paused beyond its
// lease does.
func (s *Server) Violations() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.violations)
}

// enter notes the keys of a call and records what is wrong with it.
func (b *Broker) enter(cfg ServerConfig, events []driver.Event) {
	var wrong []string
	note := func(format string, args ...any) {
		wrong = append(wrong, fmt.Sprintf("client %d: ", b.client)+fmt.Sprintf(format, args...))
	}
	if len(events) == 0 {
		note("a call without events")
	}
	seen := map[string]bool{}
	keys := map[branchKey]bool{}
	destinations := map[string]bool{}
	for _, e := range events {
		if e.Identity == "" || e.DedupID == "" {
			note("event of topic %q and key %q without an identity", e.Topic, e.Key)
		}
		if seen[e.Identity] {
			note("event %s twice in a call", e.Identity)
		}
		seen[e.Identity] = true
		if e.Key != "" {
			keys[branchKey{e.Topic, e.Branch, e.Key}] = true
		}
		if cfg.Destination != nil {
			destinations[cfg.Destination(e)] = true
		}
	}
	if len(destinations) > 1 && !cfg.Mixes {
		note("a call of %d destinations", len(destinations))
	}
	b.mu.Lock()
	for k := range keys {
		if b.flying[k]++; b.flying[k] > 1 {
			note("topic %q key %q in %d calls at once", k.Topic, k.Key, b.flying[k])
		}
	}
	b.mu.Unlock()

	b.Server.mu.Lock()
	defer b.Server.mu.Unlock()
	b.violations = append(b.violations, wrong...)
}

func (b *Broker) leave(events []driver.Event) {
	b.mu.Lock()
	defer b.mu.Unlock()
	keys := map[branchKey]bool{}
	for _, e := range events {
		keys[branchKey{e.Topic, e.Branch, e.Key}] = true
	}
	for k := range keys {
		if b.flying[k]--; b.flying[k] <= 0 {
			delete(b.flying, k)
		}
	}
}
