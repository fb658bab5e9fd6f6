package rabbitmq

import (
	"fmt"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/relay"
)

// unroutable is for a message that came back: it was confirmed, and no queue took
// it.
func (b *Broker) unroutable(e *relay.Event) error {
	exchange, key := split(b.Destination(*e))
	if exchange == "" {
		err := fmt.Errorf("publish to rabbitmq, topic %q: there is no queue %q", e.Topic, key)
		if _, queue := split(e.Destination); reserved(queue) {
			return relay.Permanent(relay.Hint(err, reservedHint))
		}
		return relay.Unavailable(relay.Hint(err, "declare the queue, durable, or set create_queue: true, or give the route a destination exchange/routing-key"))
	}
	err := fmt.Errorf("publish to rabbitmq, topic %q: exchange %q has no queue for routing key %q", e.Topic, exchange, key)
	return relay.Unavailable(relay.Hint(err, "bind a queue to the exchange for this routing key, or give the exchange an alternate exchange"))
}

// refused is for a negative confirm.
func refused(e *relay.Event) error {
	err := fmt.Errorf("publish to rabbitmq, topic %q: refused by a queue (nack)", e.Topic)
	return relay.Unavailable(relay.Hint(err, "a queue is full (x-overflow: reject-publish) or cannot store: see its length, limits and state"))
}

// closedFor makes the error of every event of an exchange, where that is what the
// server closed the channel for; else nil. The server's own text is left out: it
// may hold a routing key.
func closedFor(exchange string, why *amqp.Error) func(*relay.Event) error {
	what, hint := refusal(exchange, why)
	if what == "" {
		return nil
	}
	return func(e *relay.Event) error {
		err := fmt.Errorf("publish to rabbitmq, topic %q: %s", e.Topic, what)
		return relay.Unavailable(relay.Hint(err, hint))
	}
}

// refusal says what an answer means that is about an exchange; "" if it is not.
func refusal(exchange string, why *amqp.Error) (what, hint string) {
	switch {
	case !soft(why):
	case why.Code == amqp.NotFound:
		return fmt.Sprintf("there is no exchange %q", exchange), "declare the exchange, durable, and bind a queue to it"
	case why.Code == amqp.AccessRefused:
		return fmt.Sprintf("no right to write to exchange %q", exchange),
			"give the broker's user the permission to write to the exchange (for the default exchange: to amq.default)"
	case why.Code == amqp.NoRoute, why.Code == amqp.NoConsumers, why.Code == amqp.ResourceLocked:
		return fmt.Sprintf("exchange %q takes no messages now (reply code %d)", exchange, why.Code),
			"check the exchange's bindings and queues, and the server's log"
	}
	return "", ""
}

// forbidsKey reports whether a topic permission refused one routing key. Only the text tells
// that from a refusal of the whole exchange.
func forbidsKey(why *amqp.Error) bool {
	return soft(why) && why.Code == amqp.AccessRefused && strings.Contains(why.Reason, "access to topic '")
}

func forbiddenKey(e *relay.Event) error {
	exchange, _ := split(e.Destination)
	err := fmt.Errorf("publish to rabbitmq, topic %q: no permission for the routing key in exchange %q", e.Topic, exchange)
	return relay.Unavailable(relay.Hint(err, "allow the routing key in the topic permissions of the broker's user"))
}

// learn takes from a refusal what the server's limit is.
func (l *link) learn(why *amqp.Error) (limit int, tooLarge bool) {
	_, sizes, ok := strings.Cut(why.Reason, "message size ")
	if !ok || !soft(why) {
		return 0, false
	}
	// The server leaves the word out if the limit is the highest possible.
	sizes = strings.Replace(sizes, "configured ", "", 1)
	var size int
	if _, err := fmt.Sscanf(sizes, "%d is larger than max size %d", &size, &limit); err != nil {
		return 0, false
	}
	l.maxBody.Store(int64(limit))
	return limit, true
}

func closedBy(e *relay.Event, why *amqp.Error) error {
	if forbidsKey(why) { // the server's text has the routing key
		return fmt.Errorf("publish to rabbitmq, topic %q: channel closed before the confirm: a routing key was refused", e.Topic)
	}
	if soft(why) {
		return fmt.Errorf("publish to rabbitmq, topic %q: channel closed before the confirm: %s", e.Topic, why.Reason)
	}
	return fmt.Errorf("publish to rabbitmq, topic %q: connection lost before the confirm: %s", e.Topic, why.Reason)
}

// notSent is for events that found no channel.
func notSent(e *relay.Event, err error) error {
	if isClosed(err) {
		return relay.Unavailable(fmt.Errorf("publish to rabbitmq, topic %q: not connected", e.Topic))
	}
	return fmt.Errorf("publish to rabbitmq, topic %q: not sent: %w", e.Topic, err)
}

func gaveUp(e *relay.Event, sent bool, cause error) error {
	what := "not sent"
	if sent {
		what = "no confirm"
	}
	return fmt.Errorf("publish to rabbitmq, topic %q: %s: %w", e.Topic, what, cause)
}
