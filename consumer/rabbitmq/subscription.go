package rabbitmq

import (
	"context"
	"errors"
	"net/url"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/property"
	"github.com/postrider/postrider/wire"
)

// subscription is a connection with a channel that receives. It is never mended: when it
// has ended, Receive makes another.
type subscription struct {
	conn     *amqp.Connection
	channel  *amqp.Channel
	messages <-chan amqp.Delivery
	// silence is for how long the server may owe an answer.
	silence time.Duration
	// over is closed when the channel has ended, and with it the server's patience for
	// its messages; cause is why, and may be read then.
	over  chan struct{}
	cause error
}

// subscribe opens a connection and begins to receive.
func subscribe(cfg Config, queue *presence) (*subscription, error) {
	conn, err := cfg.dial()
	if err != nil {
		return nil, err
	}
	s := &subscription{conn: conn, silence: silence(conn), over: make(chan struct{})}
	if conn.Config.Recovery != nil {
		s.hangUp()
		// Messages have numbers that begin anew with each channel.
		return nil, errors.New("dial: with Recovery an acknowledgement may go to another message (hint: leave it out, the client makes new connections itself)")
	}
	if err := s.ask(func() error { return s.begin(cfg, queue) }); err != nil {
		s.hangUp()
		return nil, err
	}
	go s.watch(s.channel.NotifyClose(make(chan *amqp.Error, 1)), cfg.Prefetch)
	return s, nil
}

func (c Config) dial() (*amqp.Connection, error) {
	conn, err := c.Dial()
	if _, unread := errors.AsType[*url.Error](err); unread { // it quotes the URL, password and all
		return nil, errors.New("dial: the URL cannot be read (hint: percent-encode user and password)")
	}
	return conn, err
}

// silence is as long as a connection without heartbeats is believed.
func silence(conn *amqp.Connection) time.Duration {
	if beat := conn.Config.Heartbeat; beat > 0 {
		return beat * 3 / 2
	}
	return 15 * time.Second
}

func (s *subscription) begin(cfg Config, queue *presence) (err error) {
	if err := s.ensure(cfg, queue); err != nil {
		return err
	}
	if s.channel, err = s.conn.Channel(); err != nil {
		return err
	}
	if err := s.channel.Qos(cfg.Prefetch, 0, false); err != nil {
		return err
	}
	s.messages, err = consume(s.channel, cfg.Queue)
	return err
}

// ask asks the server something. The library waits for the answer for ever, so the
// connection of one that owes it for too long is cut.
func (s *subscription) ask(question func() error) error {
	late := time.AfterFunc(s.silence, s.cut)
	defer late.Stop()
	return question()
}

func (s *subscription) cut() { _ = s.conn.CloseDeadline(time.Now()) }

// watch waits for the channel's end, and asks it something now and then. Heartbeats show
// no more than that the connection is there: a channel that hangs in a queue without a
// leader delivers nothing and answers nothing.
func (s *subscription) watch(closed <-chan *amqp.Error, prefetch int) {
	defer close(s.over)
	for {
		next := time.NewTimer(s.silence)
		select {
		case err, ok := <-closed:
			next.Stop()
			if ok && err != nil {
				s.cause = err
			}
			return
		case <-next.C:
			// The same again: it changes nothing. An error comes by the other way too.
			_ = s.ask(func() error { return s.channel.Qos(prefetch, 0, false) })
		}
	}
}

// end ends the subscription and says why it had ended before, if it had. The server puts
// back what is not acknowledged.
func (s *subscription) end() error {
	// A channel reads what was sent on it to the end before it answers to its close:
	// acknowledgements are not lost with the connection.
	_ = s.ask(s.channel.Close)
	s.hangUp()
	<-s.over
	if s.cause != nil {
		return s.cause
	}
	return errors.New("the server sends no more messages: was the queue deleted?")
}

// hangUp closes the connection, with or without the server's consent.
func (s *subscription) hangUp() { _ = s.conn.CloseDeadline(time.Now().Add(s.silence)) }

// receipt is a message in hand.
type receipt struct{ message amqp.Delivery }

// Ack implements [consumer.Receipt].
func (r receipt) Ack(context.Context) error { return r.message.Ack(false) }

// Return implements [consumer.Receipt]. The message goes back with the others that the
// channel has, when that ends: by itself it would come again behind them.
func (receipt) Return(context.Context) error { return nil }

// delivery undoes what broker/rabbitmq does to an event.
func (s *subscription) delivery(m amqp.Delivery, queue string) consumer.Delivery {
	headers := make(map[string]string, len(m.Headers))
	properties := fields(&m)
	for name, value := range m.Headers {
		text, ok := value.(string)
		if !ok {
			properties.Set(name, value)
			continue
		}
		for _, binding := range [2]string{"cloudEvents_", "cloudEvents:"} {
			if attribute, ok := strings.CutPrefix(name, binding); ok {
				name = "ce-" + attribute
			}
		}
		headers[name] = text
	}
	return consumer.Delivery{
		Message: wire.Message{Headers: headers, ContentType: m.ContentType, Payload: m.Body},
		Topic:   queue, ID: m.MessageId, Properties: properties, Lost: s.over, Receipt: receipt{m},
	}
}

// fields returns a message's route and those of its properties that a delivery has no field for.
func fields(m *amqp.Delivery) (p property.Map) {
	p.SetField("amqp-exchange", m.Exchange)
	p.SetField("amqp-routing-key", m.RoutingKey)
	p.SetField("amqp-type", m.Type)
	p.SetField("amqp-content-encoding", m.ContentEncoding)
	p.SetField("amqp-correlation-id", m.CorrelationId)
	p.SetField("amqp-reply-to", m.ReplyTo)
	p.SetField("amqp-timestamp", m.Timestamp)
	p.SetField("amqp-expiration", m.Expiration)
	p.SetField("amqp-priority", m.Priority)
	p.SetField("amqp-user-id", m.UserId)
	p.SetField("amqp-app-id", m.AppId)
	return p
}
