// Package connpool keeps the connections of one store within their budget. It knows no driver.
//
// An idle store has one connection. It belongs to the lease, whose session lock it holds, and
// other calls borrow it in turn. Under load they have connections of their own, which are closed
// when the load has ended. A store is under load while it settles events steadily.
//
// Slowness is no load, because a busy server is the one that can least spare connections. A call
// of an idle store gets its own connection only after a wait that the server's speed does not
// explain. The statements of the lease, which are all short, measure that speed.
//
// A renewal does not wait for a slow borrower. The limit always leaves room for a second
// connection of the lease, which stands in until the first is back.
//
//	situation                        what happens
//	a borrower is slow               the lease uses a second connection, and the session lock
//	                                 stays on the first
//	the server refuses a connection  calls keep borrowing, also under load
//	the limit is reached             an unused connection of another kind is closed, or the call
//	                                 waits for its turn
package connpool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"
)

// Kind is the purpose of a call, and of the connection that is opened for it.
type Kind int

const (
	// Lease is for statements about the lease.
	Lease Kind = iota
	// Work is for fetches, settles and housekeeping.
	Work
	// Count is for counts that must not occupy the connections of Work.
	Count
	// Query is for an operator's queries. They never borrow, because they may change their session.
	Query
	// reserved stands for a connection that its owner opens by itself.
	reserved
)

const (
	// Least is the lowest limit that works. It has a connection each for the lease, for
	// delivery, for wake-ups, and for the switchover check.
	Least = 4
	// Queries is how many calls of the kind Query run at once, if the limit allows.
	Queries = 4
	// Patience is how long a call waits for the connection of the lease if the server is fast.
	Patience = 500 * time.Millisecond
	// mostPatience is that wait on the slowest server.
	mostPatience = 5 * Patience
	// turns is how many calls may be ahead of one that waits for the connection of the lease.
	turns = 4
	// Linger is how long a load lasts after its last sign, and how long an unused connection stays.
	Linger = 2 * time.Second
	// probation is how long a connection of the lease is kept after the last refusal of a borrower.
	probation = 30 * time.Second
)

// ErrClosed is returned by a pool that was closed.
var ErrClosed = errors.New("the connections are closed")

// CheckLimit returns an error if limit is neither 0, which sets none, nor at least least.
func CheckLimit(limit, least int) error {
	if limit == 0 || limit >= least {
		return nil
	}
	return fmt.Errorf("%d is too low: the lease, delivery, wake-ups and the switchover check need %d connections", limit, least)
}

// Config configures a [Pool] of connections of the type C.
type Config[C any] struct {
	// Open must end by a timeout of its own. It outlasts the call that needed the connection, or a
	// caller with little time would never get one.
	Open func(context.Context) (C, error)
	// Usable is asked before a connection is handed out. It may be nil.
	Usable func(C) bool
	// Close closes a connection. distrusted says that it was closed by a [Pool.Reset] of Lease.
	Close func(c C, distrusted bool)
	// Work is how many calls of that kind run at once. With 0, they always borrow.
	Work int
	// Limit caps all connections, the reserved ones included. 0 sets no limit.
	Limit int
}

// Pool hands out connections. It is safe for concurrent use.
type Pool[C any] struct {
	cfg       Config[C]
	limits    [reserved]int
	closed    chan struct{}
	load      Load
	mu        sync.Mutex
	conns     []*Conn[C]
	waiters   []*waiter[C]  // in the order of their arrival
	crowded   time.Time     // until when no connection is opened for a call that can borrow
	suspected time.Time     // when the connection of the lease is replaced; zero if it may be lent
	sweeper   *time.Timer   // nil unless a sweep is planned
	pace      time.Duration // how long the slower of the recent calls of the lease took
	acquired  int64
}

// Conn is a connection of a pool. Its holder calls Release or Discard once.
type Conn[C any] struct {
	Value C

	pool       *Pool[C]
	kind, user Kind
	state      state
	since      time.Time // when it was handed out or came back
	doomed     bool      // it is closed when it comes back
	distrusted bool
}

type state int

const (
	opening state = iota
	unused
	held
	closing
)

// New returns a pool without connections.
func New[C any](c Config[C]) *Pool[C] {
	p := &Pool[C]{cfg: c, closed: make(chan struct{})}
	p.limits = [reserved]int{Lease: 1, Work: c.Work, Count: 1, Query: Queries}
	if c.Limit > 0 { // slow queries must leave room for delivery
		p.limits[Query] = min(max(c.Limit-Least+1, 1), Queries)
	}
	return p
}

// Acquire waits for a connection until ctx ends.
func (p *Pool[C]) Acquire(ctx context.Context, kind Kind) (*Conn[C], error) {
	for {
		c, err := p.await(ctx, kind)
		if err != nil || p.cfg.Usable == nil || p.cfg.Usable(c.Value) {
			return c, err
		}
		c.Discard()
	}
}

// Reserve makes room for a connection that the caller opens by itself, until it calls release.
func (p *Pool[C]) Reserve(ctx context.Context) (release func(), err error) {
	c, err := p.await(ctx, reserved)
	if err != nil {
		return nil, err
	}
	return sync.OnceFunc(func() { p.change(func() { p.remove(c) }) }), nil
}

// Release gives the connection back.
func (c *Conn[C]) Release() { c.giveBack(false) }

// Discard gives the connection back to be closed.
func (c *Conn[C]) Discard() { c.giveBack(true) }

// Keep is told that a connection of the lease holds the session lock. If it only stood in for
// another, the pool closes that other one.
func (c *Conn[C]) Keep() {
	p := c.pool
	p.change(func() {
		if first := p.lease(); first != c && !c.doomed {
			if first.doomed = true; first.state == unused {
				p.destroy(first)
			}
		}
	})
}

func (c *Conn[C]) giveBack(discard bool) {
	p := c.pool
	p.change(func() {
		if c.user == Lease {
			p.pace = min(max(time.Since(c.since), p.pace-p.pace/16), mostPatience)
		}
		if c.state, c.since = unused, time.Now(); discard || c.doomed {
			p.destroy(c)
		}
	})
}

// Settling is told that a number of events is about to be settled.
func (p *Pool[C]) Settling(events int) { p.load.Settling(events) }

// Loaded reports whether the store is under load.
func (p *Pool[C]) Loaded() bool { return p.load.High() }

// Reset closes the connections of the given kinds, and those in use when they come back.
func (p *Pool[C]) Reset(kinds ...Kind) {
	p.change(func() { p.reset(kinds...) })
}

// ResetAll is Reset for all kinds.
func (p *Pool[C]) ResetAll() { p.Reset(Lease, Work, Count, Query) }

func (p *Pool[C]) reset(kinds ...Kind) {
	all := slices.Contains(kinds, Lease)
	if all {
		p.suspected = time.Time{}
	}
	for _, c := range p.conns {
		if slices.Contains(kinds, c.kind) && c.state != closing {
			if c.doomed, c.distrusted = true, c.distrusted || all; c.state == unused {
				p.destroy(c)
			}
		}
	}
}

// Refresh gives the next calls of a kind new connections, after the server has refused one of
// them. A privilege that only housekeeping lacks must not end the session lock again and again.
// So the connection of the lease is no longer lent, and is replaced once the refusals have ended.
// Its successor logs in first, because peers take a relay without the lock for dead.
func (p *Pool[C]) Refresh(kind Kind) {
	p.change(func() {
		p.reset(kind)
		switch {
		case kind == Lease || kind == Query:
		case p.cfg.Work == 0:
			p.reset(Lease)
		default:
			p.suspected = time.Now().Add(probation)
		}
	})
}

// Kind returns the kind of the call that holds the connection.
func (c *Conn[C]) Kind() Kind { return c.user }

// Acquired counts the connections that were handed out.
func (p *Pool[C]) Acquired() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.acquired
}

// Close closes the unused connections, and the others when they come back.
func (p *Pool[C]) Close() {
	var idle []*Conn[C]
	p.change(func() {
		if p.isClosed() {
			return
		}
		close(p.closed)
		for _, c := range p.conns {
			if c.doomed = true; c.state == unused {
				c.state, idle = closing, append(idle, c)
			}
		}
		if p.sweeper != nil {
			p.sweeper.Stop()
		}
	})
	for _, c := range idle {
		p.cfg.Close(c.Value, false)
	}
}

func (p *Pool[C]) isClosed() bool {
	select {
	case <-p.closed:
		return true
	default:
		return false
	}
}

// change runs f under the lock, and then serves the calls that wait.
func (p *Pool[C]) change(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if f(); p.isClosed() {
		return
	}
	for _, leases := range []bool{true, false} { // the lease comes first
		p.waiters = slices.DeleteFunc(p.waiters, func(w *waiter[C]) bool { return (w.kind == Lease) == leases && p.serve(w) })
	}
	p.dropStandIn()
	if p.sweeper == nil && (!p.suspected.IsZero() || p.find(isSpare) != nil) {
		p.sweeper = time.AfterFunc(Linger/2, func() { p.change(p.sweep) })
	}
}

// isSpare reports whether the pool can do without a connection.
func isSpare[C any](c *Conn[C]) bool { return c.state == unused && c.kind != Lease }

// probationIsOver reports whether the next new connection of the lease replaces the present one.
func (p *Pool[C]) probationIsOver() bool {
	return !p.suspected.IsZero() && time.Now().After(p.suspected)
}

func (p *Pool[C]) sweep() {
	p.sweeper = nil
	if p.probationIsOver() && p.leases() <= 1 && p.belowLimit() && time.Now().After(p.crowded) {
		p.open(&waiter[C]{ctx: context.Background()}, Lease)
	}
	for _, c := range p.conns {
		if isSpare(c) && time.Since(c.since) >= Linger && !p.load.High() {
			p.destroy(c)
		}
	}
}

// destroy closes a connection. It counts against the limit until that is done.
func (p *Pool[C]) destroy(c *Conn[C]) {
	c.state = closing
	distrusted := c.distrusted
	go func() {
		p.cfg.Close(c.Value, distrusted)
		p.change(func() { p.remove(c) })
	}()
}

func (p *Pool[C]) remove(c *Conn[C]) {
	p.conns = slices.DeleteFunc(p.conns, func(other *Conn[C]) bool { return other == c })
}

// find returns the oldest connection that matches, or nil.
func (p *Pool[C]) find(match func(*Conn[C]) bool) *Conn[C] {
	if i := slices.IndexFunc(p.conns, match); i >= 0 {
		return p.conns[i]
	}
	return nil
}

func (p *Pool[C]) count(match func(*Conn[C]) bool) (n int) {
	for _, c := range p.conns {
		if match(c) {
			n++
		}
	}
	return n
}
