package nats

import (
	"fmt"
	"sync"

	natsgo "github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// connection is shared by a client and its logs. It is safe for concurrent use.
type connection struct {
	mu     sync.Mutex
	own    jetstream.JetStream
	closed bool
}

func (c *connection) open(cfg Config) (jetstream.JetStream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed:
		return nil, errClosed
	case cfg.JetStream != nil:
		return cfg.JetStream, nil
	case c.own == nil:
		js, err := dial(cfg)
		if err != nil {
			return nil, fmt.Errorf("connect to nats: %w", err)
		}
		c.own = js
	}
	return c.own, nil
}

// leave goes on to the next of the servers that the URL or the cluster has named. A connection that
// the application has lent stays where it is.
func (c *connection) leave() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.own == nil {
		return
	}
	if conn := c.own.Conn(); conn.IsConnected() && len(conn.Servers()) > 1 {
		_ = conn.ForceReconnect() // it fails only on a closed connection
	}
}

func (c *connection) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed = true; c.own != nil {
		c.own.Conn().Close()
	}
}

// dial ignores repeated login failures, after which the library would close the connection for good.
func dial(cfg Config) (jetstream.JetStream, error) {
	if cfg.Connect != nil {
		return cfg.Connect()
	}
	conn, err := natsgo.Connect(cfg.URL, natsgo.Name("postrider consumer"), natsgo.MaxReconnects(-1), natsgo.IgnoreAuthErrorAbort())
	if err != nil {
		return nil, err
	}
	js, err := jetstream.New(conn)
	if err != nil {
		conn.Close()
	}
	return js, err
}
