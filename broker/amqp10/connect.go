package amqp10

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/broker/internal/dial"
	"github.com/postrider/postrider/broker/internal/shutdown"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/relay"
)

// dialer keeps one connection. Calls that find none wait for the same attempt, which goes on
// if they give up, so that a login may take longer than a call.
type dialer struct {
	settings amqp10conn.Settings
	closed   *shutdown.Signal

	mu    sync.Mutex
	last  *attempt
	calls int // those between enter and leave
}

// attempt has its conn or its err once done is closed.
type attempt struct {
	done chan struct{}
	conn *connection
	err  error
}

func (d *dialer) connect(ctx context.Context) (*connection, error) {
	d.mu.Lock()
	if d.closed.Raised() {
		d.mu.Unlock()
		return nil, relay.Unavailable(errClosed)
	}
	if d.last == nil || d.last.spent() {
		d.last = &attempt{done: make(chan struct{})}
		go d.dial(d.last)
	}
	a := d.last
	d.mu.Unlock()
	select {
	case <-a.done:
		return a.conn, a.err
	case <-ctx.Done():
		return nil, dial.Error("amqp10", context.Cause(ctx), "")
	}
}

// enter keeps the connection from being replaced until leave.
func (d *dialer) enter() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.calls++
}

// leave closes a connection on which a new link did not help. Only the last call does so,
// because the connection may still serve other destinations.
func (d *dialer) leave() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.calls--; d.calls > 0 || d.last == nil {
		return
	}
	select {
	case <-d.last.done:
		if conn := d.last.conn; conn != nil && conn.brokenLinks.Load() > 1 {
			d.last = nil
			go conn.Close()
		}
	default:
	}
}

// replace lets the next call dial another node. The calls that still use conn get time to end.
func (d *dialer) replace(conn *connection) {
	conn.Leave()
	conn.replaced.Store(true)
	go func() {
		select {
		case <-time.After(conn.Timeout()):
		case <-d.closed.Done():
		}
		conn.Close()
	}()
}

func (a *attempt) spent() bool {
	select {
	case <-a.done:
		return a.err != nil || a.conn.Ended() || a.conn.replaced.Load()
	default:
		return false
	}
}

func (d *dialer) dial(a *attempt) {
	defer close(a.done)
	ctx, cancel := d.closed.Bind(context.Background(), nil)
	defer cancel()
	conn, err := amqp10conn.Dial(ctx, d.settings)
	switch {
	case err == nil:
		a.conn = &connection{Conn: conn}
	case d.closed.Raised():
		a.err = relay.Unavailable(errClosed)
	default:
		a.err = dial.Error("amqp10", amqp10conn.Explain(err), "")
	}
}

// close ends the connection. The signal must be raised, which ends an attempt at once.
func (d *dialer) close() {
	d.mu.Lock()
	a := d.last
	d.mu.Unlock()
	if a != nil {
		if <-a.done; a.conn != nil {
			a.conn.Close()
		}
	}
}

// maxIdleLinks bounds the links that wait for another call.
const maxIdleLinks = 64

// connection is a connection with its idle links.
type connection struct {
	*amqp10conn.Conn
	// brokenLinks counts the links that broke since an event was accepted.
	brokenLinks atomic.Int32
	replaced    atomic.Bool

	mu   sync.Mutex
	idle []idleLink // oldest first
}

type idleLink struct {
	destination string
	sender      *amqp10conn.Sender
	since       time.Time
}

// take returns a link that no other call uses.
func (c *connection) take(destination string) (*amqp10conn.Sender, error) {
	c.mu.Lock()
	c.trim()
	for i, l := range slices.Backward(c.idle) {
		if l.destination == destination {
			c.idle = slices.Delete(c.idle, i, i+1)
			c.mu.Unlock()
			return l.sender, nil
		}
	}
	c.mu.Unlock()
	return c.NewSender(destination)
}

// keep takes back a link that has no unsettled message.
func (c *connection) keep(destination string, sender *amqp10conn.Sender) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.idle = append(c.idle, idleLink{destination, sender, time.Now()})
	c.trim()
}

func (c *connection) trim() {
	for len(c.idle) > maxIdleLinks || len(c.idle) > 0 && time.Since(c.idle[0].since) > amqp10conn.MaxIdle {
		go c.idle[0].sender.Discard()
		c.idle = slices.Delete(c.idle, 0, 1)
	}
}
