package relay

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

// resenders runs a resender for each [Locator] that a pump's routes use. It is safe for concurrent use.
type resenders struct {
	*env
	plans  *plans
	pauses sharedPauses
	// flush runs in the loop. It reports whether a broker's batches from before a time have
	// returned, and then arranges for done to be called when their outcomes have committed.
	flush func(broker string, before time.Time, done func()) bool

	mu      sync.Mutex
	ctx     context.Context //nolint:containedctx // the parent of what a reload adds
	all     map[string]*resender
	running sync.WaitGroup
}

// start keeps the resenders running until stop is called, because batches need them while the
// relay drains. stop makes their last rounds, and returns the errors that fail a Drain.
func (s *resenders) start(ctx context.Context) (stop func() error) {
	background, cancel := context.WithCancel(context.WithoutCancel(ctx))
	s.ctx, s.all = background, map[string]*resender{}
	s.health.inboxGaps.Store(0)
	s.gain()
	return func() error {
		s.mu.Lock()
		cancel()
		all := slices.Collect(maps.Values(s.all))
		s.mu.Unlock()
		s.running.Wait()
		if s.loop.once {
			return lastRounds(ctx, all)
		}
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), min(s.cfg.PublishTimeout, s.cfg.DrainTimeout))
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
func (s *resenders) of(rt *route) *resender {
	if l, ok := rt.broker.(Locator); s == nil || !ok || !l.Moves() {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	name := rt.Broker
	if r := s.all[name]; r != nil {
		return r
	}
	var archive Archive = noArchive{}
	if store, ok := s.db.Store.(Archiver); ok {
		archive = store.Archive()
	}
	r := &resender{
		env: s.env, name: name, logger: s.log.With("broker", name), plans: s.plans, pauses: &s.pauses, archive: archive, gate: newGate(),
		settled: func(ctx context.Context) error { return s.settled(ctx, name) }, unkept: s.metrics.historyLost.Load(),
	}
	if s.all[name] = r; s.ctx.Err() == nil {
		s.running.Go(func() { r.run(s.ctx) })
	}
	return r
}

// gain is told that the relay has got lanes, whose last events may be on another server.
func (s *resenders) gain() {
	for _, rt := range s.plans.latest.Load().routes {
		if r := s.of(rt); r != nil {
			r.gate.gain()
		}
	}
}

// publish hands the events of a batch to its broker. sent are the indexes of their items.
func (s *resenders) publish(ctx context.Context, b *batch, sent []int, events []Event) []error {
	r := s.of(b.items[0].queue.topic.route)
	if r == nil {
		return safePublish(ctx, b.outlet.broker, events)
	}
	keys, lowest := make([]Key, len(sent)), int64(math.MaxInt64)
	for j, i := range sent {
		row := &b.items[i].row
		keys[j], lowest = row.Key, min(lowest, r.archive.Position(row.Ref))
	}
	return r.gate.publish(ctx, b.outlet.broker, events, keys, lowest)
}

// settled waits until the outcomes of a broker's batches so far have committed. Competing claims
// keep no order between claims, and need no such wait.
func (s *resenders) settled(ctx context.Context, broker string) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	before, done := time.Now(), make(chan struct{})
	for asked := false; s.loop.serving.Load(); {
		if !asked {
			s.loop.call(ctx, func() { asked = s.flush(broker, before, func() { close(done) }) })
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
