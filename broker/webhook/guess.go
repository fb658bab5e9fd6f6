package webhook

import (
	"errors"
	"net/http"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/internal/receive/calls"
	"github.com/postrider/postrider/relay"
)

var errOwnFailure = relay.Hint(errors.New("answered 503: the handler keeps failing for this event, while later events of its type pass"),
	"see the receiver's log")

// checkGuess returns the result of an answered request. A library's guess of an outage is a rejection
// once the evidence is against the event. Only the same URL gives evidence, because each can be down alone.
func (c *call) checkGuess(number uint64, t *target, e *relay.Event, answer *http.Response, result error) error {
	guessed := relay.IsUnavailable(result) && relay.RetryDelay(result) == 0 &&
		answer.StatusCode == http.StatusServiceUnavailable && answer.Header.Get(webhooksig.HeaderRetry) == webhooksig.RetryGuess
	if result != nil && !guessed {
		return result
	}
	r := calls.Request{Name: t.name + " " + e.Identity, Topic: t.name + " " + e.Topic, Type: e.Type}
	if !guessed {
		c.evidence.Passed(number, r)
	} else if c.evidence.Blames(number, r, errOwnFailure) {
		return relay.Rejected(errOwnFailure)
	}
	return result
}
