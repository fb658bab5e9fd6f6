package modeltest

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/receive/calls"
	"github.com/postrider/postrider/internal/test/fault"
	"github.com/postrider/postrider/relay"
)

const (
	callPlaces  = 6
	callTimeout = time.Minute
)

// handlerApp is a process whose relay is its child, as with the libraries. Its calls outlive that relay.
type handlerApp struct {
	world *handlerWorld
	dead  chan struct{}

	mu      sync.Mutex
	child   *handlerChild    // nil between two relays
	running map[string]bool  // by the event's identity
	unsent  map[string]error // the outcomes of calls that have ended between two relays
}

// handlerChild is one relay of an application, and that relay's broker.
type handlerChild struct {
	app     *handlerApp
	pool    *calls.Pool
	process *fault.Injector
	gone    chan struct{}
	stop    func()
}

func (*handlerChild) Concurrency() int                 { return callPlaces }
func (*handlerChild) Destination(e relay.Event) string { return e.Topic }
func (*handlerChild) Types() []selfreport.TypeRule     { return nil }
func (*handlerChild) Handles(string) bool              { return true }
func (*handlerChild) Close(context.Context) error      { return nil }

func (c *handlerChild) Publish(ctx context.Context, events []relay.Event) []error {
	e := events[0]
	send := func() { c.app.world.work.Go(func() { c.app.call(c, e) }) }
	err := c.pool.Try(ctx, &calls.Request{Name: e.Identity, Topic: e.Topic, Send: send})
	if errors.Is(err, calls.ErrGone) {
		err = relay.Ambiguous(relay.Unavailable(err))
	}
	return []error{err}
}

// startRelay does nothing in an application that has ended.
func (a *handlerApp) startRelay() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.isDead() {
		return
	}
	ctx, stop := context.WithCancel(context.Background())
	c := &handlerChild{app: a, process: fault.New(nil), gone: make(chan struct{}), stop: stop}
	c.pool = calls.New(calls.Config{Places: callPlaces, Hung: relay.Unavailable(errors.New("hung")), Gone: c.gone})
	for name := range a.running {
		c.pool.Adopt(name)
	}
	for name, outcome := range a.unsent {
		c.pool.Adopt(name)
		c.pool.End(name, outcome)
	}
	clear(a.unsent)
	a.child = c
	a.world.work.Go(func() {
		a.world.runRelay(ctx, c)
		if !c.process.Crashed() {
			a.exit(false)
		}
	})
}

func (a *handlerApp) call(from *handlerChild, e relay.Event) {
	a.mu.Lock()
	if a.child != from {
		a.mu.Unlock()
		return
	}
	if a.running[e.Identity] || len(a.running) >= callPlaces {
		a.world.t.Errorf("event %s began beside its own call, or without a place", e.Payload)
	}
	a.running[e.Identity] = true
	a.mu.Unlock()

	outcome := a.world.handle(e, a.dead)

	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.running, e.Identity)
	if a.child == nil {
		a.unsent[e.Identity] = outcome
	} else if !a.child.pool.End(e.Identity, outcome) {
		a.world.t.Errorf("the relay does not know the call of event %s", e.Payload)
	}
}

func (a *handlerApp) relay() *handlerChild {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.child
}

// detach ends the stream, and reports whether there was one. The caller holds the lock.
func (a *handlerApp) detach(killRelay bool) bool {
	c := a.child
	if c == nil {
		return false
	}
	if killRelay {
		c.process.Crash()
	}
	a.child = nil
	c.stop()
	close(c.gone)
	return true
}

func (a *handlerApp) restartRelay(pause time.Duration) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.detach(true) {
		a.world.after(pause, a.startRelay)
	}
}

// stop is SIGTERM.
func (a *handlerApp) stop() {
	if c := a.relay(); c != nil {
		c.stop()
	} else {
		a.exit(false)
	}
}

func (a *handlerApp) exit(killRelay bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.isDead() {
		a.detach(killRelay)
		close(a.dead)
	}
}

func (a *handlerApp) isDead() bool {
	select {
	case <-a.dead:
		return true
	default:
		return false
	}
}
