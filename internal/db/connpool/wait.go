package connpool

import (
	"context"
	"slices"
	"time"
)

// waiter is a call that waits for a connection. It takes the first that suits it, which need not
// be the one that was opened for it.
type waiter[C any] struct {
	ctx     context.Context //nolint:containedctx // its values reach Config.Open
	kind    Kind
	overdue bool  // it has waited for longer than [Pool.patience]
	opens   bool  // a connection is being opened for it
	failed  error // why that has failed

	done chan struct{}
	conn *Conn[C] // nil if it ends with failed
}

func (p *Pool[C]) await(ctx context.Context, kind Kind) (*Conn[C], error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	w := &waiter[C]{ctx: ctx, kind: kind, done: make(chan struct{})}
	var patience time.Duration
	p.change(func() { p.waiters, patience = append(p.waiters, w), p.patience(ctx) })
	select {
	case <-w.done:
		return w.result()
	default:
	}
	defer time.AfterFunc(patience, func() { p.change(func() { w.overdue = true }) }).Stop()
	var err error
	select {
	case <-w.done:
		return w.result()
	case <-ctx.Done():
		err = ctx.Err()
	case <-p.closed:
		err = ErrClosed
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.Index(p.waiters, w)
	if i < 0 {
		return w.result()
	}
	p.waiters = slices.Delete(p.waiters, i, i+1)
	return nil, err
}

func (w *waiter[C]) result() (*Conn[C], error) {
	if w.conn == nil {
		return nil, w.failed
	}
	return w.conn, nil
}

// patience returns how long a call waits before another connection is opened for it. That is longer
// on a slow server, but leaves the call half of its time.
func (p *Pool[C]) patience(ctx context.Context) time.Duration {
	least, most := Patience, mostPatience
	if deadline, ok := ctx.Deadline(); ok {
		left := time.Until(deadline)
		least, most = min(least, left/4), min(most, left/2)
	}
	return min(least+turns*p.pace, most)
}

// serve does what can be done for a waiter now, and reports whether its wait is over.
func (p *Pool[C]) serve(w *waiter[C]) bool {
	switch w.kind {
	case reserved:
		if p.makeRoom() {
			w.conn = p.add(reserved)
		}
	case Lease:
		w.conn = p.forLease(w)
	default:
		w.conn = p.forOthers(w)
	}
	switch {
	case w.conn != nil:
		w.conn.state, w.conn.user, w.conn.since = held, w.kind, time.Now()
		p.acquired++
	case w.failed == nil || p.canWait(w.kind):
		return false
	}
	close(w.done)
	return true
}

// canWait reports whether a connection is open that may come to serve a kind.
func (p *Pool[C]) canWait(kind Kind) bool {
	return nil != p.find(func(c *Conn[C]) bool {
		return (c.state == held || c.state == unused) && !c.doomed && (c.kind == kind || c.kind == Lease && p.lends(kind))
	})
}

// lends reports whether a kind may ever have the connection of the lease.
func (p *Pool[C]) lends(kind Kind) bool { return kind != Query && p.suspected.IsZero() }

func (p *Pool[C]) unused(kind Kind) *Conn[C] {
	return p.find(func(c *Conn[C]) bool { return c.kind == kind && c.state == unused })
}

// leases counts the connections of the lease that are open or being opened, and will be kept.
func (p *Pool[C]) leases() int {
	return p.count(func(c *Conn[C]) bool { return c.kind == Lease && c.state != closing && !c.doomed })
}

// forLease opens a second connection if the first is lent for too long, or takes too long to open.
func (p *Pool[C]) forLease(w *waiter[C]) *Conn[C] {
	if c := p.unused(Lease); c != nil {
		return c
	}
	inTurn := nil != p.find(func(c *Conn[C]) bool { return c.state == held && c.user == Lease && !c.doomed })
	if n := p.leases(); (n == 0 || n == 1 && w.overdue && !inTurn && p.cfg.Work > 0) && p.belowLimit() {
		p.open(w, Lease)
	}
	return nil
}

func (p *Pool[C]) forOthers(w *waiter[C]) *Conn[C] {
	limit := p.limits[w.kind]
	running := p.count(func(c *Conn[C]) bool { return c.state == held && c.user == w.kind })
	if running >= max(limit, 1) {
		return nil
	}
	if p.lends(w.kind) && (!p.load.High() || limit == 0) {
		if p.leases() == 0 && p.makeRoom() {
			p.open(w, Lease)
		}
		if c := p.borrow(); c != nil || limit == 0 || !w.overdue && !p.stuck(w.ctx) {
			return c
		}
	}
	if c := p.unused(w.kind); c != nil {
		return c
	}
	crowded := time.Now().Before(p.crowded) && p.canWait(w.kind)
	coming := p.count(func(c *Conn[C]) bool { return c.kind == w.kind && c.state == opening })
	if running+coming < limit && !crowded && !w.opens && w.failed == nil && p.makeRoom() {
		p.open(w, w.kind)
	}
	if p.lends(w.kind) && (crowded || w.failed != nil || w.overdue && coming > 0) {
		return p.borrow()
	}
	return nil
}

// stuck reports whether one call has had the connection of the lease for too long to wait for it.
func (p *Pool[C]) stuck(ctx context.Context) bool {
	c := p.lease()
	return c != nil && c.state == held && time.Since(c.since) >= p.patience(ctx)
}

// borrow returns the connection of the lease if it is unused, and there is room for a stand-in.
func (p *Pool[C]) borrow() *Conn[C] {
	c := p.lease()
	if c == nil || c.state != unused || !p.makeRoom() {
		return nil
	}
	return c
}

func (p *Pool[C]) belowLimit() bool { return p.cfg.Limit == 0 || len(p.conns) < p.cfg.Limit }

// makeRoom reports whether the limit allows one more connection beside that of the lease. If it
// does not, it begins to close an unused one.
func (p *Pool[C]) makeRoom() bool {
	others := p.count(func(c *Conn[C]) bool {
		return c.kind != Lease || c.state == closing || c.doomed || c.lent()
	})
	if p.cfg.Limit == 0 || others < p.cfg.Limit-1 && p.belowLimit() {
		return true
	}
	if c := p.find(isSpare); c != nil && p.find(func(c *Conn[C]) bool { return c.state == closing }) == nil {
		p.destroy(c)
	}
	return false
}

func (p *Pool[C]) add(kind Kind) *Conn[C] {
	c := &Conn[C]{pool: p, kind: kind, user: kind}
	p.conns = append(p.conns, c)
	return c
}

// open begins to open a connection, unless the waiter has tried that already.
func (p *Pool[C]) open(w *waiter[C], kind Kind) {
	if w.opens || w.failed != nil {
		return
	}
	w.opens = true
	c := p.add(kind)
	ctx, cancel := context.WithCancel(context.WithoutCancel(w.ctx))
	go func() {
		select {
		case <-p.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	go func() {
		defer cancel()
		value, err := p.cfg.Open(ctx)
		p.change(func() {
			if w.opens = false; err == nil {
				c.Value = value
				p.opened(c)
				return
			}
			p.remove(c)
			if p.crowded = time.Now().Add(Linger); slices.Contains(p.waiters, w) {
				w.failed = err
			}
		})
	}()
}

// opened puts a new connection to use.
func (p *Pool[C]) opened(c *Conn[C]) {
	if c.doomed {
		p.destroy(c)
		return
	}
	p.remove(c)
	switch {
	case c.kind != Lease:
	case p.lease() == nil:
		p.suspected = time.Time{}
	case p.probationIsOver():
		p.reset(Lease)
	}
	c.state, c.since = unused, time.Now()
	p.conns = append(p.conns, c) // last, so that it displaces no connection that was open earlier
}

// lease returns the first open connection of the lease, which is the only one that is lent, or nil.
func (p *Pool[C]) lease() *Conn[C] {
	return p.find(func(c *Conn[C]) bool { return c.kind == Lease && (c.state == unused || c.state == held) && !c.doomed })
}

// dropStandIn closes the second connection of the lease, unless the first is lent.
func (p *Pool[C]) dropStandIn() {
	first := p.lease()
	if first == nil || first.lent() {
		return
	}
	if c := p.find(func(c *Conn[C]) bool { return c != first && c.kind == Lease && c.state == unused }); c != nil {
		p.destroy(c)
	}
}

// lent reports whether another kind of call has this connection of the lease.
func (c *Conn[C]) lent() bool { return c.kind == Lease && c.state == held && c.user != Lease }
