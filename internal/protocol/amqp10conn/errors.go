package amqp10conn

import (
	"errors"
	"net/http"
	"regexp"
	"strings"

	"github.com/Azure/go-amqp"

	"github.com/postrider/postrider/internal/contract/errclass"
)

// The error conditions of Service Bus that the adapters tell apart.
const (
	ServerBusy         amqp.ErrCond = "com.microsoft:server-busy"
	Timeout            amqp.ErrCond = "com.microsoft:timeout"
	OperationCancelled amqp.ErrCond = "com.microsoft:operation-cancelled"
	EntityDisabled     amqp.ErrCond = "com.microsoft:entity-disabled"
	ArgumentError      amqp.ErrCond = "com.microsoft:argument-error"
	ArgumentOutOfRange amqp.ErrCond = "com.microsoft:argument-out-of-range"
)

// Failed is the condition with which Artemis rejects a message for most causes.
const Failed amqp.ErrCond = "failed"

// Condition returns the condition of an error that the server sent, or "".
func Condition(err error) amqp.ErrCond {
	e, ok := errors.AsType[*amqp.Error](err)
	switch {
	case !ok:
		return ""
	case e.Condition == Failed && strings.HasPrefix(e.Description, "AMQ119002:"): // the queue of an open link was deleted
		return amqp.ErrCondNotFound
	case e.Condition == Failed && strings.HasPrefix(e.Description, "AMQ149005:"): // the headers exceed a record of the journal
		return amqp.ErrCondMessageSizeExceeded
	}
	return e.Condition
}

// AtConsumerLimit reports whether Artemis has refused a link because of the queue's max-consumers.
func AtConsumerLimit(err error) bool {
	e, ok := errors.AsType[*amqp.Error](err)
	return ok && strings.Contains(e.Description, "AMQ229200:")
}

// messageDump matches the start of a message in an error of Artemis.
var messageDump = regexp.MustCompile(`(?s)\w*Message[(\[].*`)

// Explain rewrites an error that the server sent without the messages and session ids that it
// may quote, and adds a hint. It returns other errors as they are.
func Explain(err error) error {
	explained := err
	e, sent := errors.AsType[*amqp.Error](err)
	if sent {
		text := strings.TrimSpace(messageDump.ReplaceAllString(e.Description, ""))
		if text == "" || strings.HasPrefix(string(e.Condition), "com.microsoft:session-") {
			explained = errors.New(string(e.Condition))
		} else {
			explained = errors.New(string(e.Condition) + ": " + errclass.CleanText(text, 500))
		}
	}
	switch condition, status := Condition(err), Status(err); {
	case condition == amqp.ErrCondNotFound, condition == amqp.ErrCondResourceDeleted, status == http.StatusNotFound:
		return errclass.Hint(explained, "create the queue, topic or exchange, or correct its name")
	case condition == amqp.ErrCondUnauthorizedAccess, status == http.StatusUnauthorized, status == http.StatusForbidden:
		return errclass.Hint(explained, "check the credentials and their permissions; Service Bus needs the claim Send or Listen, or the role Data Sender or Data Receiver")
	case condition == amqp.ErrCondResourceLimitExceeded:
		return errclass.Hint(explained, "the destination is full or a quota is used up: consume its messages, or raise the limit")
	case condition == EntityDisabled:
		return errclass.Hint(explained, "set the status of the queue, topic or subscription to Active")
	case condition == ServerBusy:
		return errclass.Hint(explained, "Service Bus is throttling the namespace: lower the load, or add capacity")
	}
	return explained
}
