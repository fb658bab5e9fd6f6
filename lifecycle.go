package postrider

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/postrider/postrider/relay"
)

// closeTimeout bounds the closing of one broker or client.
const closeTimeout = 5 * time.Second

// Run runs the relay and the subscriptions until ctx ends. It then waits for the publishes and
// handlers in progress, by default for up to 20 seconds. Finally it closes the brokers, the
// clients and the relay's database connections, and returns nil. Close the pool only after Run
// has returned. Run can be called once.
//
// An unreachable database or broker is logged and retried without limit. Run returns an error
// if waiting cannot help, for example if a table or a privilege is missing at the start. It
// then stops all its parts and also logs the error, so "go svc.Run(ctx)" does not hide it.
func (s *Service[T]) Run(ctx context.Context) error {
	err := s.work(ctx, true, s.run)
	if err == nil {
		return nil
	}
	s.cfg.Logger.Error("postrider stopped", "error", err)
	return fmt.Errorf("postrider: %w", err)
}

// Drain delivers the events that are committed and due, to the local handlers or the broker, and
// returns. It is for tests and scheduled jobs. Call it any number of times in place of Run, and
// then call Close. It does not run the consumers of [Service.Subscribe].
//
// A handler's failure is no error of Drain: the report lists the event under Left, or counts it as
// Dead. Drain fails if the database is unreachable, or if ctx ends first.
//
// Two failures that Run would retry end differently here. An event whose payload does not decode
// becomes a dead letter at once, and one whose handler exceeds its Timeout stays for a later Drain.
func (s *Service[T]) Drain(ctx context.Context) (report relay.DrainReport, err error) {
	err = s.work(ctx, false, func(ctx context.Context) (err error) {
		report, err = s.drain(ctx)
		return err
	})
	if err != nil {
		return report, fmt.Errorf("postrider: %w", err)
	}
	return report, nil
}

// Close closes the brokers, the clients and the relay's database connections, and leaves the pool
// open. It first stops a Run or Drain in progress, and waits for it. A service whose Run has
// returned is already closed. Close can be called again, and Write keeps working.
func (s *Service[T]) Close() {
	s.mu.Lock()
	s.closed = true
	s.interrupt()
	s.mu.Unlock()
	s.working.Wait()
	s.release(context.Background())
}

// work runs do as the service's only Run or Drain, with a context that Close ends.
func (s *Service[T]) work(ctx context.Context, isRun bool, do func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := s.begin(isRun, cancel); err != nil {
		return err
	}
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.draining = false
		s.working.Done()
	}()
	return do(ctx)
}

func (s *Service[T]) begin(isRun bool, interrupt func()) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.started:
		return errors.New("this service has already been run")
	case s.closed:
		return errors.New("this service is closed")
	case s.draining:
		return errors.New("another call is draining this service")
	}
	s.started = isRun
	s.draining = !isRun
	s.interrupt = interrupt
	s.working.Add(1)
	return nil
}

func (s *Service[T]) run(ctx context.Context) error {
	defer s.release(context.WithoutCancel(ctx))
	var parts []func(context.Context) error
	if s.relay != nil {
		parts = append(parts, s.relay.Run)
	}
	if s.local.prunes() {
		parts = append(parts, s.local.pruner.Run)
	}
	for _, sub := range s.subscriptions {
		if err := sub.requireHandler(); err != nil {
			return err
		}
		parts = append(parts, sub.Consumer.Run)
	}
	if len(parts) == 0 {
		return errors.New("nothing to run (hint: set Config.Local or Config.Broker, or call Subscribe)")
	}
	if err := s.awaitSchema(ctx); err != nil || ctx.Err() != nil {
		return err
	}
	if err := s.checkLocal(ctx); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	errs := make([]error, len(parts))
	var running sync.WaitGroup
	for i, part := range parts {
		running.Go(func() {
			defer stop()
			errs[i] = withHint(part(ctx))
		})
	}
	running.Wait()
	return errors.Join(errs...)
}

func (s *Service[T]) drain(ctx context.Context) (report relay.DrainReport, err error) {
	if s.relay == nil {
		return report, errors.New("nothing to drain (hint: set Config.Local or Config.Broker)")
	}
	if err := s.checkSchema(ctx); err != nil {
		return report, err
	}
	if err := s.checkLocal(ctx); err != nil {
		return report, err
	}
	report, err = s.relay.Drain(ctx)
	if err == nil && s.local.prunes() {
		s.local.pruner.PruneIfDue(ctx)
	}
	return report, withHint(err)
}

func (s *Service[T]) checkLocal(ctx context.Context) error {
	if s.local == nil {
		return nil
	}
	if err := s.local.subscription.requireHandler(); err != nil {
		return err
	}
	return s.local.broker.CheckInbox(ctx)
}

// release closes what the service owns, once. A failure loses no event, so it is only logged.
func (s *Service[T]) release(ctx context.Context) {
	var closing sync.WaitGroup
	start := func(what string, closer func(context.Context) error) {
		closing.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, closeTimeout)
			defer cancel()
			if err := closer(ctx); err != nil {
				s.cfg.Logger.Warn("cannot close "+what, "error", err)
			}
		})
	}
	s.released.Do(func() {
		for _, sub := range s.subscriptions {
			start("the client of subscription "+sub.name, sub.client.Close)
		}
		for name, broker := range s.brokers {
			if broker != nil {
				start("broker "+name, broker.Close)
			}
		}
		if release := s.releasePage.Load(); release != nil {
			start("the web page's connections", func(context.Context) error { return (*release)() })
		}
		start("the store", func(context.Context) error { return s.store.Close() })
		closing.Wait()
	})
}
