package webhook

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/webhooksig"
	"github.com/postrider/postrider/wire"
)

// receipt is a request that waits for its answer.
type receipt struct {
	delivery consumer.Delivery
	result   chan bool     // has room for the one answer, which may come late
	lost     chan struct{} // closed when the request has its answer
}

func newReceipt(r *http.Request, body []byte) *receipt {
	one := &receipt{result: make(chan bool, 1), lost: make(chan struct{})}
	one.delivery = consumer.Delivery{Message: message(r.Header, body), Topic: r.URL.Path, Lost: one.lost, Receipt: one}
	return one
}

// Ack implements [consumer.Receipt].
func (r *receipt) Ack(context.Context) error { r.result <- true; return nil }

// Return implements [consumer.Receipt].
func (r *receipt) Return(context.Context) error { r.result <- false; return nil }

// foreign are headers of the connection and of the signature, which are no event's.
var foreign = map[string]bool{
	"Accept-Encoding": true, "Authorization": true, "Connection": true, "Content-Length": true, "Expect": true, "User-Agent": true,
	webhooksig.HeaderID: true, webhooksig.HeaderTimestamp: true, webhooksig.HeaderSignature: true,
}

// message undoes what broker/webhook does to an event. Names are in small letters, since
// HTTP's know no case.
func message(h http.Header, body []byte) wire.Message {
	headers, contentType := wire.Restore(func(yield func(string, string) bool) {
		for name, values := range h {
			if len(values) > 0 && !foreign[name] && !yield(strings.ToLower(name), values[0]) {
				return
			}
		}
	})
	return wire.Message{Headers: headers, ContentType: contentType, Payload: body}
}

var (
	errSignature = errors.New("no signature of a secret that is valid here")
	errTimestamp = errors.New("webhook-timestamp: too far from now (a replay, or a clock that is wrong)")
	errIdentity  = errors.New("the event's id is not the webhook-id that is signed")
	errSecrets   = errors.New("this receiver cannot read its secrets")
)

// verify checks the signature, the time, and that the event is the one that was signed. A
// signed message that is no event passes: the consumer keeps it as a dead letter.
func (c *Client) verify(h http.Header, m wire.Message) error {
	if c.cfg.Unsigned {
		return nil
	}
	secrets, err := c.cfg.secrets()
	if err != nil {
		select { // the consumer's operator has to know; the sender has to wait
		case c.broken <- fmt.Errorf("secrets of the webhook consumer: %w", err):
		default:
		}
		return errSecrets
	}
	id, timestamp := h.Get(webhooksig.HeaderID), h.Get(webhooksig.HeaderTimestamp)
	if !webhooksig.Verify(secrets, id, timestamp, m.Payload, h.Get(webhooksig.HeaderSignature)) {
		return errSignature
	}
	seconds, err := strconv.ParseInt(timestamp, 10, 64)
	if err != nil || c.now().Sub(time.Unix(seconds, 0)).Abs() > c.cfg.Tolerance {
		return errTimestamp
	}
	if r, err := wire.Decode(m); err == nil && r.Identity != wire.DecodeValue(id) {
		return errIdentity
	}
	return nil
}
