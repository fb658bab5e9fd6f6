package switchover

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/postrider/postrider/relay/driver"
)

// pooledClient has one connection, which it offers to its tracker when it gives it up.
type pooledClient struct {
	client
	closed chan struct{}
}

func newPooledClient(t *testing.T, first *server) *pooledClient {
	c := &pooledClient{}
	c.Tracker = Pooled(func(context.Context) (Probe, error) {
		s := c.resolve()
		s.probes.Add(1)
		return s, nil
	}, c)
	c.point(first)
	c.reconnect()
	c.expect(t, driver.Switchover{}, first)
	return c
}

func (c *pooledClient) reconnect() {
	c.on, c.closed = c.resolve(), make(chan struct{})
	c.Add(Link{Server: c.on.Server, Closed: c.closed, End: func() {}})
}

func (c *pooledClient) Reserve(context.Context) (func(), error) { return func() {}, nil }

func (c *pooledClient) ResetAll() {
	if c.Offer(c.on.ID, c.on) {
		c.on.probes.Add(1)
	}
	close(c.closed)
	c.reconnect()
}

func TestPooled_CountsOnTheOldServerWithoutAProbeOfItsOwn(t *testing.T) {
	for name, readOnlyFirst := range map[string]bool{"the pool stays": false, "the pool leaves first": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				blue, green := primary("blue"), primary("green")
				c := newPooledClient(t, blue)
				c.ResetAll() // a false alarm
				if c.expect(t, driver.Switchover{}, blue); blue.probes.Load() != 0 {
					t.Errorf("%d probes stay open", blue.probes.Load())
				}
				if blue.pending = 3; readOnlyFirst {
					blue.Writable = false
					c.ResetAll()
					c.expect(t, driver.Switchover{}, blue)
				}
				if c.point(green); readOnlyFirst {
					c.ResetAll()
				}
				c.expect(t, driver.Switchover{From: "blue", To: "green", Moved: true, Left: 3}, green)
				blue.pending = 1
				if c.expect(t, driver.Switchover{From: "blue", To: "green", Left: 1}, green); blue.probes.Load() != 1 || green.probes.Load() != 0 {
					t.Errorf("%d connections to the old server and %d probes of the new one", blue.probes.Load(), green.probes.Load())
				}
				c.ResetAll()
				if c.Close(); blue.probes.Load() != 0 || green.probes.Load() != 0 {
					t.Error("connections are open after Close")
				}
			})
		})
	}
}
