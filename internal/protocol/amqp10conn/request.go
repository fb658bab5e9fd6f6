package amqp10conn

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/Azure/go-amqp"
)

// MaxIdle is how long a link is kept without use. Service Bus detaches one after ten minutes,
// and the next message on it would fail.
const MaxIdle = 5 * time.Minute

// nodes are the links to the addresses that answer requests. One request is in flight at a
// time, and links that failed are not used again, so a reply always belongs to the last request.
type nodes struct {
	mu   sync.Mutex
	open map[string]*node
}

type node struct {
	session  *amqp.Session
	requests *amqp.Sender
	replies  *amqp.Receiver
	replyTo  string
	used     time.Time
}

// request sends m to an address and returns the reply.
func (c *Conn) request(address string, m *amqp.Message) (reply *amqp.Message, err error) {
	c.nodes.mu.Lock()
	defer c.nodes.mu.Unlock()
	n := c.nodes.open[address]
	delete(c.nodes.open, address)
	if n != nil && time.Since(n.used) > MaxIdle {
		_ = c.Do(n.session.Close)
		n = nil
	}
	if n == nil {
		if n, err = c.openNode(address); err != nil {
			return nil, err
		}
	}
	if m.Properties == nil {
		m.Properties = &amqp.MessageProperties{}
	}
	m.Properties.MessageID, m.Properties.ReplyTo = rand.Text(), &n.replyTo
	err = c.Do(func(ctx context.Context) error {
		if err := n.requests.Send(ctx, m, nil); err != nil {
			return err
		}
		reply, err = n.replies.Receive(ctx, nil)
		return err
	})
	if err != nil {
		_ = c.Do(n.session.Close)
		return nil, err
	}
	if c.nodes.open == nil {
		c.nodes.open = map[string]*node{}
	}
	n.used, c.nodes.open[address] = time.Now(), n
	return reply, nil
}

func (c *Conn) openNode(address string) (*node, error) {
	session, err := c.Session()
	if err != nil {
		return nil, err
	}
	n := &node{session: session, replyTo: "reply-" + rand.Text()}
	settled := amqp.SenderSettleModeSettled.Ptr()
	out, in := amqp.SenderOptions{}, amqp.ReceiverOptions{Credit: 100, RequestedSenderSettleMode: settled}
	switch c.Server {
	case RabbitMQ: // a link pair, of which both have one name
		paired := map[string]any{"paired": true}
		out.Name, out.Properties, out.SettlementMode = n.replyTo, paired, settled
		in.Name, in.Properties = n.replyTo, paired
		n.replyTo = "$me"
	case ServiceBus:
		in.TargetAddress = n.replyTo
	default: // a temporary queue
		in.DynamicAddress = true
	}
	err = c.Do(func(ctx context.Context) error {
		// The receiver comes first, because the library grants its credit in the background.
		if n.replies, err = session.NewReceiver(ctx, address, &in); err != nil {
			return err
		}
		if in.DynamicAddress {
			n.replyTo = n.replies.Address()
		}
		n.requests, err = session.NewSender(ctx, address, &out)
		return err
	})
	if err != nil {
		_ = c.Do(session.Close)
		return nil, err
	}
	return n, nil
}

// StatusError is the reply to a request that failed. Its code is as in HTTP.
type StatusError struct {
	Code int
	Text string
}

func (e *StatusError) Error() string { return fmt.Sprintf("status %d: %s", e.Code, e.Text) }

// Status returns the code of a [StatusError], or 0.
func Status(err error) int {
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Code
	}
	return 0
}

// operate makes a request of Service Bus, and returns the body of the reply.
func (c *Conn) operate(address string, properties map[string]any, body any) (any, error) {
	reply, err := c.request(address, &amqp.Message{ApplicationProperties: properties, Value: body})
	if err != nil {
		return nil, err
	}
	// Tokens and entities spell the two properties differently.
	for _, names := range [][2]string{{"status-code", "status-description"}, {"statusCode", "statusDescription"}} {
		if code, ok := reply.ApplicationProperties[names[0]].(int32); ok {
			if code/100 == 2 {
				return reply.Value, nil
			}
			text, _ := reply.ApplicationProperties[names[1]].(string)
			return nil, &StatusError{int(code), text}
		}
	}
	return nil, errors.New("the server's reply has no status")
}
