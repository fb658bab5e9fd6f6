package rabbitmq

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/postrider/postrider/broker/internal/errclass"
	"github.com/postrider/postrider/broker/internal/keychain"
	"github.com/postrider/postrider/relay"
)

// TestErrorCodes goes through every reply code of AMQP 0-9-1 with which a server can
// close a channel (a soft error) or a connection, for an event that was alone on its
// channel and for one of two.
func TestErrorCodes(t *testing.T) {
	t.Parallel()
	const unavailable, rejected, permanent, unknown = errclass.Unavailable, errclass.Rejected, errclass.Permanent, errclass.Unknown
	for _, c := range []struct {
		code          int
		soft          bool
		reason        string
		alone, shared errclass.Class
	}{
		{amqp.ContentTooLarge, true, "", rejected, unknown},
		{amqp.NoRoute, true, "", unavailable, unavailable},
		{amqp.NoConsumers, true, "", unavailable, unavailable},
		{amqp.AccessRefused, true, "", unavailable, unavailable},
		{amqp.NotFound, true, "", unavailable, unavailable},
		{amqp.ResourceLocked, true, "", unavailable, unavailable},
		{amqp.PreconditionFailed, true, "invalid message", rejected, unknown},
		{amqp.PreconditionFailed, true, "message size 10 is larger than configured max size 5", permanent, permanent},
		{amqp.PreconditionFailed, true, "message size 10 is larger than max size 5", permanent, permanent},
		{amqp.ConnectionForced, false, "", unknown, unknown},
		{amqp.InvalidPath, false, "", unknown, unknown},
		{amqp.FrameError, false, "", unknown, unknown},
		{amqp.SyntaxError, false, "", unknown, unknown},
		{amqp.CommandInvalid, false, "", unknown, unknown},
		{amqp.ChannelError, false, "", unknown, unknown},
		{amqp.UnexpectedFrame, false, "", unknown, unknown},
		{amqp.ResourceError, false, "", unknown, unknown},
		{amqp.NotAllowed, false, "", unknown, unknown},
		{amqp.NotImplemented, false, "", unknown, unknown},
		{amqp.InternalError, false, "", unknown, unknown},
	} {
		why := &amqp.Error{Code: c.code, Reason: c.reason, Server: true, Recover: c.soft}
		for inFlight, want := range map[int]errclass.Class{1: c.alone, 2: c.shared} {
			events := []relay.Event{{Payload: make([]byte, 10)}, {}}[:inFlight]
			chains, _ := keychain.New(events)
			turn := turn{call: &call{l: new(link), events: events, errs: make([]error, inFlight), chains: chains}}
			for i := range events {
				turn.flying = append(turn.flying, flight{int32(i), new(amqp.DeferredConfirmation)})
			}
			turn.lost(why)
			if got := errclass.Of(turn.errs[0]); got != want {
				t.Errorf("%v, %d in flight: %s, want %s", why, inFlight, got, want)
			}
		}
	}
}
