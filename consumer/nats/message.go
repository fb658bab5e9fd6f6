package nats

import (
	"context"
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/wire"
)

// receipt is a message in hand.
type receipt struct {
	client *Client
	place  uint64    // in the stream
	stored time.Time // there
	from   uint64    // see [sourcelog.Place]
	msg    jetstream.Msg
	// doubted says that the server may not wait for it any more, until it comes again.
	doubted bool
}

// put takes a message in hand, and returns nil for a copy of one that is there.
func (h *hand) put(c *Client, m jetstream.Msg, meta *jetstream.MsgMetadata) *receipt {
	h.mu.Lock()
	defer h.mu.Unlock()
	if r := h.held[meta.Sequence.Stream]; r != nil && r.stored.Equal(meta.Timestamp) {
		r.msg, r.doubted = m, false
		return nil
	}
	r := &receipt{client: c, place: meta.Sequence.Stream, stored: meta.Timestamp, msg: m}
	h.held[r.place] = r
	return r
}

// end lets a message go and answers to its latest copy: that answer counts.
func (h *hand) end(r *receipt, answer func(jetstream.Msg) error) error {
	h.mu.Lock()
	there, m := h.held[r.place] == r, r.msg
	if there {
		delete(h.held, r.place)
		h.ended++
	}
	h.mu.Unlock()
	if !there {
		return errAnew
	}
	return answer(m)
}

var errAnew = errors.New("the consumer or its stream was made anew")

// forget lets all go without an answer.
func (h *hand) forget() {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.held)
}

// doubt asks the server to deliver again what is in hand, and returns the receipts that were
// not in doubt before. It all stays in hand.
func (h *hand) doubt() (asked []*receipt, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.held {
		if r.doubted {
			continue
		}
		// After Msg.Nak, the library would refuse the caller's own answer to this copy.
		if err := r.client.cfg.JetStream.Conn().Publish(r.msg.Reply(), []byte("-NAK")); err != nil {
			return nil, err
		}
		r.doubted, asked = true, append(asked, r)
	}
	return asked, nil
}

// doubted returns how many of the receipts are in doubt.
func (h *hand) doubted(receipts []*receipt) (n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range receipts {
		if r.doubted {
			n++
		}
	}
	return n
}

func (h *hand) empty() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.held) == 0
}

// count returns how many messages in hand the server waits for, and how many have ended.
func (h *hand) count() (held int, ended uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, r := range h.held {
		if !r.doubted {
			held++
		}
	}
	return held, h.ended
}

// awaited returns the messages in hand that are not in doubt. Extending one that is in doubt
// could keep it with a client that has died.
func (h *hand) awaited() []jetstream.Msg {
	h.mu.Lock()
	defer h.mu.Unlock()
	messages := make([]jetstream.Msg, 0, len(h.held))
	for _, r := range h.held {
		if !r.doubted {
			messages = append(messages, r.msg)
		}
	}
	return messages
}

func (r *receipt) message() jetstream.Msg {
	r.client.hand.mu.Lock()
	defer r.client.hand.mu.Unlock()
	return r.msg
}

// Ack implements [consumer.Receipt].
func (r *receipt) Ack(context.Context) error { return r.client.hand.end(r, jetstream.Msg.Ack) }

// Return implements [consumer.Receipt].
func (r *receipt) Return(context.Context) error { return r.client.hand.end(r, jetstream.Msg.Nak) }

// Place implements [sourcelog.Placed].
func (r *receipt) Place() sourcelog.Place {
	return sourcelog.Place{Partition: r.client.given.partitionName(), From: int64(r.from), Offset: int64(r.place), Shared: r.client.given.Shared}
}

func (r *receipt) delivery() consumer.Delivery {
	m := r.message()
	d := decode(&jetstream.RawStreamMsg{Subject: m.Subject(), Sequence: r.place, Header: m.Headers(), Data: m.Data(), Time: r.stored})
	d.Receipt, d.Lost = r, r.client.lost
	return d
}

// protocolHeader matches the message id, and the headers that only steer a publication or a request for messages.
var protocolHeader = regexp.MustCompile(`^Nats-(Msg-Id$|Pin-Id$|Batch-|Expected-|Required-Api-Level$)`)

// decode undoes what broker/nats does to an event.
func decode(m *jetstream.RawStreamMsg) consumer.Delivery {
	headers, contentType := wire.Restore(func(yield func(string, string) bool) {
		for name, values := range m.Header {
			if len(values) > 0 && !strings.HasPrefix(name, "Nats-") && !yield(name, values[0]) {
				return
			}
		}
	})
	var properties property.Map
	for name, values := range m.Header {
		if len(values) == 1 && strings.HasPrefix(name, "Nats-") && !protocolHeader.MatchString(name) {
			properties.Set(name, values[0])
		}
		properties.SetRepeated(name, values)
	}
	return consumer.Delivery{
		Message: wire.Message{Headers: headers, ContentType: contentType, Payload: m.Data}, Properties: properties,
		Topic: m.Subject, Position: strconv.FormatUint(m.Sequence, 10), ID: m.Header.Get(jetstream.MsgIDHeader), Time: m.Time,
	}
}
