package amqp10

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/protocol/amqp10conn"
	"github.com/postrider/postrider/relay"
)

// throttleDelay is the wait that Service Bus asks for when it throttles a namespace. The relay
// tries again after these two seconds at the earliest.
const throttleDelay = 2 * time.Second

// outcomeError returns the result of a message that the server has settled.
func outcomeError(state amqp.DeliveryState) error {
	switch state := state.(type) {
	case *amqp.StateAccepted:
		return nil
	case *amqp.StateReleased:
		return relay.Unavailable(relay.Hint(errors.New("released: the message reached no queue"), "bind a queue to the exchange and routing key"))
	case *amqp.StateModified:
		return relay.Unavailable(relay.Hint(errors.New("modified: the server cannot take the message now"), "see whether the destination is full"))
	case *amqp.StateRejected:
		if state.Error == nil { // RabbitMQ
			return relay.Unavailable(relay.Hint(errors.New("rejected: a queue did not take the message"), "see whether the queue is full or has no leader"))
		}
		return rejection(state.Error)
	}
	return errors.New("the server settled the message without an outcome")
}

// rejection classifies the condition with which the server refused one message.
//
// A malformed message is a rejection, and uses an attempt. The conditions amqp:not-allowed and
// Artemis's failed are ambiguous: they count as an outage until other events pass while this one keeps
// failing. A message that is too large fails permanently. After any other condition, such as
// amqp:internal-error, the event is sent again and uses no attempt.
func rejection(cause *amqp.Error) error {
	err := amqp10conn.Explain(cause)
	switch amqp10conn.Condition(cause) {
	case amqp.ErrCondMessageSizeExceeded:
		return errclass.TooLarge(relay.Permanent(relay.Hint(err, sizeHint)))
	case amqp.ErrCondDecodeError, amqp.ErrCondInvalidField, amqp10conn.ArgumentError, amqp10conn.ArgumentOutOfRange:
		return relay.Rejected(err)
	case amqp.ErrCondNotAllowed, amqp10conn.Failed:
		return relay.Ambiguous(relay.Unavailable(err))
	case amqp10conn.Timeout, amqp10conn.OperationCancelled: // it may have been stored
		return err
	}
	return outage(cause)
}

// outage returns the error of a destination that takes no messages.
func outage(cause error) error {
	err := amqp10conn.Explain(cause)
	if amqp10conn.Condition(cause) == amqp10conn.ServerBusy || amqp10conn.Status(cause) == http.StatusServiceUnavailable {
		return relay.RetryAfter(err, throttleDelay)
	}
	return relay.Unavailable(err)
}

// attachError returns the result of a message whose link could not be attached.
func attachError(err error) error {
	if relay.IsPermanent(err) { // no destination can have that name
		return err
	}
	return outage(err)
}

// unsettledError returns the result of a message whose link ended before its outcome. The
// cause can count against the event only if it was alone on the link.
func unsettledError(err error, alone bool) error {
	cause, sent := errors.AsType[*amqp.Error](err)
	if !sent {
		return err
	}
	if alone && blamesMessage(err) {
		return rejection(cause)
	}
	switch cause.Condition {
	case amqp.ErrCondNotFound, amqp.ErrCondResourceDeleted, amqp.ErrCondUnauthorizedAccess, amqp.ErrCondResourceLimitExceeded,
		amqp10conn.EntityDisabled, amqp10conn.ServerBusy:
		return outage(cause)
	}
	return amqp10conn.Explain(cause)
}

// blamesMessage reports whether the server ended a link because of one of that link's messages.
func blamesMessage(err error) bool {
	switch amqp10conn.Condition(err) {
	case amqp.ErrCondMessageSizeExceeded, amqp.ErrCondDecodeError, amqp.ErrCondInvalidField:
		_, shared := errors.AsType[*amqp.ConnError](err)
		return !shared
	}
	return false
}

// isBroken reports a condition that can last as long as the link or its connection, although
// the server leaves both open.
func isBroken(err error) bool {
	switch amqp10conn.Condition(err) {
	case amqp.ErrCondInternalError, amqp.ErrCondIllegalState, amqp.ErrCondTransferLimitExceeded, amqp.ErrCondDetachForced, amqp.ErrCondConnectionForced:
		return true
	}
	return false
}

// tooLarge reports whether the library refused a message because of the limit that the server
// gave the link. Errors from the server are wrapped in those of a link, session or connection.
func tooLarge(err error) bool {
	return amqp10conn.Condition(err) == amqp.ErrCondMessageSizeExceeded && errors.Unwrap(err) == nil
}

const sizeHint = "make the event smaller, or raise the destination's maximum message size"

func sizeError(limit uint64) error {
	return errclass.TooLarge(relay.Permanent(relay.Hint(fmt.Errorf("the message with its headers exceeds %d bytes", limit), sizeHint)))
}
