package webhook

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/postrider/postrider/internal/protocol/webhooksig"
	"github.com/postrider/postrider/relay"
)

// forwardingError is the failure of a library's forwarder. Its user has set up no webhook, so the
// text is the task queue's error. The status still decides what kind of failure it is.
type forwardingError struct {
	cause string
	kind  error
}

func (e *forwardingError) Error() string { return e.cause }
func (e *forwardingError) Unwrap() error { return e.kind }

// forwardingFailure returns nil unless the answer is a failure that has a forwarder's cause.
func forwardingFailure(kind error, t *target, answer *http.Response, r *http.Request, e *relay.Event) error {
	text := answer.Header.Get(webhooksig.HeaderCause)
	if kind == nil || text == "" || t.foreign {
		return nil
	}
	if cause := quote([]byte(text[:min(len(text), answerBytes)]), r, e); cause != "" {
		return &forwardingError{cause, kind}
	}
	return nil
}

// failedStep says what the relay was doing when it got err.
func failedStep(err error, topic string) string {
	if _, ok := errors.AsType[*forwardingError](err); ok {
		return fmt.Sprintf("forward to the task queue, topic %q", topic)
	}
	return "webhook"
}
