package redis

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/postrider/postrider/internal/conn/failover"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/xtime"
)

const (
	// requestTimeout is the time after which a silent server is given up.
	requestTimeout = 30 * time.Second
	// cancelGrace is how long a request may outlive its context. Only closing the client
	// interrupts a request, and that also fails the acknowledgements in flight.
	cancelGrace = 2 * time.Second

	privileges = "+eval +evalsha +script|load +exists +xinfo +xgroup +xreadgroup +xread +xrange +xrevrange +xpending +xack"
)

var (
	errClosed       = errors.New("closed")
	errDisconnected = errors.New("not connected")
)

// connection holds the client of the current master.
type connection struct {
	mu     sync.Mutex
	client *goredis.Client
	closed bool
}

func (c *connection) current() (*goredis.Client, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return nil, errClosed
	case c.client == nil:
		return nil, errDisconnected
	}
	return c.client, nil
}

// open connects if there is no client. One goroutine calls it at a time.
func (c *connection) open(ctx context.Context, cfg Config) error {
	if _, err := c.current(); !errors.Is(err, errDisconnected) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	client, err := cfg.Connect(ctx, cfg.Stream)
	if err != nil {
		return explain(err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return errors.Join(errClosed, client.Close())
	}
	c.client = client
	return nil
}

// do runs a request on the current client.
func (c *connection) do(ctx context.Context, request func(context.Context, *goredis.Client) error) error {
	client, err := c.current()
	if err != nil {
		return err
	}
	running, done := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer done()
	defer context.AfterFunc(ctx, func() {
		if xtime.Sleep(running, cancelGrace) {
			_ = client.Close() // the next read fails and reconnects
		}
	})()
	return explain(request(running, client))
}

// leave makes the method Connect of broker/redis.Config begin with another node.
func (c *connection) leave() {
	if client, err := c.current(); err == nil {
		failover.Leave(client.Options().Addr)
	}
}

// drop closes the client, so that open looks for the master again.
func (c *connection) drop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.client != nil {
		_ = c.client.Close()
		c.client = nil
	}
}

func (c *connection) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.drop()
}

// explain puts the remedy into the error's text, which is what a consumer logs.
func explain(err error) error {
	if err == nil {
		return nil
	}
	hint := errclass.HintOf(err)
	if text := err.Error(); strings.Contains(text, "NOPERM") || strings.Contains(text, "ACL failure") {
		hint = "allow the user these commands on the stream: " + privileges
	}
	if hint == "" {
		return err
	}
	return fmt.Errorf("%w (hint: %s)", err, hint)
}
