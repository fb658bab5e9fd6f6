package mqtt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/eclipse/paho.golang/paho"
	"github.com/eclipse/paho.golang/paho/session"

	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
)

// Reason codes of MQTT 5 (2.4) that mean something to a publisher.
const (
	codeNoSubscribers      = 0x10
	codeMalformed          = 0x81
	codeProtocolError      = 0x82
	codeBadVersion         = 0x84
	codeBadClientID        = 0x85
	codeBadLogin           = 0x86
	codeNotAuthorized      = 0x87
	codeBanned             = 0x8a
	codeBadMethod          = 0x8c
	codeSessionTakenOver   = 0x8e
	codeBadTopic           = 0x90
	codePacketIDInUse      = 0x91
	codePacketTooLarge     = 0x95
	codeQuotaExceeded      = 0x97
	codeBadPayloadFormat   = 0x99
	codeRetainNotSupported = 0x9a
	codeQoSNotSupported    = 0x9b
)

var meanings = map[byte]string{
	0x80:                   "unspecified error",
	codeMalformed:          "malformed packet",
	codeProtocolError:      "protocol error",
	0x83:                   "implementation specific error",
	codeBadVersion:         "unsupported protocol version",
	codeBadClientID:        "client identifier not valid",
	codeBadLogin:           "bad user name or password",
	codeNotAuthorized:      "not authorized",
	0x88:                   "server unavailable",
	0x89:                   "server busy",
	codeBanned:             "banned",
	0x8b:                   "server shutting down",
	codeBadMethod:          "bad authentication method",
	0x8d:                   "keep alive timeout",
	codeSessionTakenOver:   "session taken over",
	codeBadTopic:           "topic name invalid",
	codePacketIDInUse:      "packet identifier in use",
	0x93:                   "receive maximum exceeded",
	codePacketTooLarge:     "packet too large",
	0x96:                   "message rate too high",
	codeQuotaExceeded:      "quota exceeded",
	0x98:                   "administrative action",
	codeBadPayloadFormat:   "payload format invalid",
	codeRetainNotSupported: "retain not supported",
	codeQoSNotSupported:    "QoS not supported",
	0x9c:                   "use another server",
	0x9d:                   "server moved",
	0x9f:                   "connection rate exceeded",
}

func meaning(code byte) string {
	if text, ok := meanings[code]; ok {
		return fmt.Sprintf("%s (0x%02X)", text, code)
	}
	return fmt.Sprintf("reason code 0x%02X", code)
}

func topicError(e *relay.Event, err error) error {
	return fmt.Errorf("publish to mqtt, topic %q: %w", e.Topic, err)
}

func notSent(err error) error { return keychain.Untried(fmt.Errorf("not sent: %w", err)) }

// answer turns the PUBACK of an event into its outcome. The reason string that
// may come with it is left out: a server is free to quote the message there.
//
// A code without a cause, such as 0x80 or 0x83, leaves the outcome unknown, so the event is sent again.
func (b *Broker) answer(e *relay.Event, ack *paho.PublishResponse) error {
	code := ack.ReasonCode
	if code == codeNoSubscribers && b.cfg.needsSubscriber() {
		return relay.Unavailable(errUnheard)
	}
	if code < 0x80 {
		return nil
	}
	err := topicError(e, errors.New("refused: "+meaning(code)))
	switch code {
	case codeNotAuthorized:
		return relay.Unavailable(relay.Hint(err, "allow the broker's user to publish to the topic's names"))
	case codeQuotaExceeded:
		return relay.Unavailable(err)
	case codePacketTooLarge:
		return errclass.TooLarge(relay.Permanent(relay.Hint(err, "raise the server's limit of a message's size, or make the event smaller")))
	case codeBadTopic, codeBadPayloadFormat:
		return relay.Permanent(err)
	}
	// The others name no cause, and a server that is overloaded or has lost its
	// cluster gives them to each event.
	return err
}

var errOwing = errors.New("the server owes acks")

// noAnswer is the outcome of an event that got no PUBACK.
func (b *Broker) noAnswer(ctx context.Context, l *link, e *relay.Event, err error) error {
	switch {
	case errors.Is(err, paho.ErrInvalidArguments): // what the server announced: QoS 0 only, or no retained messages
		return relay.Unavailable(relay.Hint(topicError(e, err), "turn retain off, or use a server that takes QoS 1"))
	case b.isClosed():
		return relay.Unavailable(errClosed)
	case errors.Is(err, session.ErrNoConnection):
		return relay.Unavailable(topicError(e, notSent(l.lost())))
	case l.isDown():
		if blames(l.code) && l.trial.on() {
			return relay.Permanent(topicError(e, errors.New("the server ends the connection for it: "+meaning(l.code))))
		}
		return topicError(e, fmt.Errorf("no ack: %w", l.lost()))
	}
	l.trial.spoil.Store(true)
	now := time.Now().UnixNano()
	l.silent.CompareAndSwap(0, now)
	since := l.silent.Load() // 0 if an ack came just now
	// It may answer pings, and yet have lost what it had of this connection, or owe acks for its whole
	// Receive Maximum. The number of events without an ack proves neither, because they may only have queued for a place.
	if since != 0 && now-since >= int64(b.cfg.KeepAlive) {
		l.socket.fail(errOwing)
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return topicError(e, fmt.Errorf("no ack: %w", err))
}
