package publish

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Resenders runs a resender for each [Locator] that a pump's routes use. It is safe for concurrent use.
type Resenders struct {
	*env.Env
	Plans  *routing.Plans
	Pauses SharedPauses
	// Flush runs in the loop. It reports whether a broker's batches from before a time have
	// returned, and then arranges for done to be called when their outcomes have committed.
	Flush func(broker string, before time.Time, done func()) bool

	mu      sync.Mutex
	ctx     context.Context //nolint:containedctx // the parent of what a reload adds
	all     map[string]*resender
	running sync.WaitGroup
}

// Start keeps the resenders running until stop is called, because batches need them while the
// relay drains. stop makes their last rounds, and returns the errors that fail a Drain.
func (s *Resenders) Start(ctx context.Context) (stop func() error) {
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.ctx, s.all = background, map[string]*resender{}
	s.Health.InboxGaps.Store(0)
	s.Gain()
	return func() error {
		s.mu.Lock()
		cancel()
		all := slices.Collect(maps.Values(s.all))
		s.mu.Unlock()
		s.running.Wait()
		if s.Loop.Once {
			return lastRounds(ctx, all)
		}
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(s.Cfg.PublishTimeout, s.Cfg.DrainTimeout))
		defer cancel()
		_ = lastRounds(last, all) // they have logged their errors
		return nil
	}
}

func lastRounds(ctx context.Context, all []*resender) error {
	errs := make([]error, len(all))
	var rounds sync.WaitGroup
	for i, r := range all {
		rounds.Go(func() { errs[i] = r.last(ctx) })
	}
	rounds.Wait()
	return errors.Join(errs...)
}

// of returns the resender of a route's broker, or nil if it needs none.
func (s *Resenders) of(rt *routing.Route) *resender {
	if l, ok := rt.Adapter.(driver.Locator); s == nil || !ok || !l.Moves() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	name := rt.Broker
	if r := s.all[name]; r != nil {
		return r
	}
	var archive driver.Archive = noArchive{}
	if store, ok := s.DB.Store.(driver.Archiver); ok {
		archive = store.Archive()
	}
	r := &resender{
		Env: s.Env, name: name, logger: s.Log.With("broker", name), plans: s.Plans, pauses: &s.Pauses, archive: archive, gate: newGate(),
		settled: func(ctx context.Context) error { return s.settled(ctx, name) }, unkept: s.Metrics.HistoryLost.Load(),
	}
	if s.all[name] = r; s.ctx.Err() == nil {
		s.running.Go(func() { r.run(s.ctx) })
	}
	return r
}

// Gain is told that the relay has got lanes, whose last events may be on another server.
func (s *Resenders) Gain() {
	for _, rt := range s.Plans.Latest.Load().Routes {
		if r := s.of(rt); r != nil {
			r.gate.gain()
		}
	}
}

// publish hands the events of a batch to its broker. sent are the indexes of their items.
func (s *Resenders) publish(ctx context.Context, b *state.Batch, sent []int, events []driver.Event) []error {
	r := s.of(b.Items[0].Queue.Topic.Route)
	if r == nil {
		return safePublish(ctx, b.Outlet.Broker, events)
	}
	keys, lowest := make([]driver.Key, len(sent)), int64(math.MaxInt64)
	for j, i := range sent {
		row := &b.Items[i].Row
		keys[j], lowest = row.Key, min(lowest, r.archive.Position(row.Ref))
	}
	return r.gate.publish(ctx, b.Outlet.Broker, events, keys, lowest)
}

// settled waits until the outcomes of a broker's batches so far have committed. Competing claims
// keep no order between claims, and need no such wait.
func (s *Resenders) settled(ctx context.Context, broker string) error {
	ctx, cancel := context.WithTimeout(ctx, settle.SettleTimeout)
	defer cancel()
	before, done := time.Now(), make(chan struct{})
	for asked := false; s.Loop.Serving.Load(); {
		if !asked {
			s.Loop.Call(ctx, func() { asked = s.Flush(broker, before, func() { close(done) }) })
		}
		select {
		case <-done:
			return nil
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// SharedPauses makes the repetitions, which run outside the loop, obey the pauses. Only a relay that
// delivers reads those, so a standby leaves all repetitions to the others. It is safe for concurrent use.
type SharedPauses struct {
	mu sync.Mutex
	// current has only the active pauses, and is nil while they are unknown.
	current *destinations.Pauses
	sending []*destinations.RepeatedEvent
}

var (
	errPausesUnread = fmt.Errorf("this relay has not read the pauses: %w", errclass.ErrNotSent)
	errRepeatPaused = errors.New("some of them are paused, and will be sent again when you resume them")
)

// Set takes a map that is never changed afterwards.
func (s *SharedPauses) Set(active map[destinations.Pause]int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = &destinations.Pauses{Active: active}
}

func (s *SharedPauses) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.current = nil
}

func (s *SharedPauses) known() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current != nil
}

// begin counts an event as in flight until end is called, or says why it may not be sent.
func (s *SharedPauses) begin(e *destinations.RepeatedEvent) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.current == nil:
		return errPausesUnread
	case s.current.Holds(e):
		return errRepeatPaused
	}
	s.sending = append(s.sending, e)
	return nil
}

func (s *SharedPauses) end(e *destinations.RepeatedEvent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sending = slices.DeleteFunc(s.sending, func(other *destinations.RepeatedEvent) bool { return other == e })
}

// Sends reports whether such an event is in flight.
func (s *SharedPauses) Sends(such func(*destinations.RepeatedEvent) bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.sending, such)
}

// noArchive stands in for the archive of a store that is no [Archiver].
type noArchive struct{}

func (noArchive) Update(context.Context, string, func(string, time.Time) string) error {
	return errors.ErrUnsupported
}

func (noArchive) Position(driver.Ref) int64 { return 0 }

func (noArchive) Recall(context.Context, driver.RecallQuery, func(driver.Row) error) (string, error) {
	return "this kind of store cannot read its history", nil
}
