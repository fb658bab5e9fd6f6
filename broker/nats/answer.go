package nats

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	natsgo "github.com/nats-io/nats.go"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay"
)

var (
	ackPrefix = []byte(`{"stream":"`)
	ackSeq    = []byte(`"seq":`)
	ackError  = []byte(`"error"`)
)

// answer turns what came to an event's reply subject into its outcome.
//
// A duplicate counts as accepted: the server has stored the event before, under
// the same dedup id. Most answers are plain acks and are told by three look-ups;
// whatever looks otherwise (a stream named error, too) is decoded.
func (b *Broker) answer(e *relay.Event, msg *natsgo.Msg) error {
	data := msg.Data
	if bytes.HasPrefix(data, ackPrefix) && bytes.Contains(data, ackSeq) && !bytes.Contains(data, ackError) {
		b.streams.note(data[len(ackPrefix):])
		return nil
	}
	if len(data) == 0 && msg.Header.Get("Status") == "503" {
		return b.noStream(e)
	}
	var ack struct {
		Stream string    `json:"stream"`
		Seq    uint64    `json:"seq"`
		Error  *apiError `json:"error"`
	}
	if err := json.Unmarshal(data, &ack); err != nil {
		return fmt.Errorf("publish to nats, topic %q: an answer that is no ack", e.Topic)
	}
	if ack.Error != nil {
		return ack.Error.classify(e)
	}
	if ack.Stream == "" || ack.Seq == 0 {
		return fmt.Errorf("publish to nats, topic %q: an answer that is no ack", e.Topic)
	}
	return nil
}

func (b *Broker) noStream(e *relay.Event) error {
	hint := "create a stream that takes the topic's subjects, or set create_stream: true"
	if b.cfg.CreateStream {
		b.streams.miss(e.Destination)
		hint = "no stream takes the topic's subjects; see the option subjects"
	}
	err := fmt.Errorf("publish to nats, topic %q: no stream answers (no responders)", e.Topic)
	return relay.Unavailable(relay.Hint(err, hint))
}

// apiError is JetStream's refusal of a message.
type apiError struct {
	ErrCode     int    `json:"err_code"`
	Description string `json:"description"`
}

// Error codes of JetStream. The numbers are part of its protocol.
const (
	errAccountResources      = 10002
	errInsufficientResources = 10023
	errMessageExceedsMaximum = 10054
	errStoreFailed           = 10077
	errHeaderExceedsMaximum  = 10097
	errStreamSealed          = 10109
	errNoLimits              = 10120
	// errDuplicateInProcess: the same dedup id is being stored at this moment
	// (a cluster's leader says so); whether it will be is not known yet.
	errDuplicateInProcess = 10158
	errCounterStream      = 10169
)

// refusalHints say what an operator can do about a stream that takes no events.
var refusalHints = map[int]string{
	errAccountResources:      "raise the JetStream limits of the account, or remove messages from its streams",
	errInsufficientResources: "raise max_file_store or max_memory_store of the server, or remove messages from its streams",
	errStoreFailed:           "check the stream's limits and the server's log",
	errStreamSealed:          "a sealed stream never takes messages again: give its subjects to a new stream",
	errNoLimits:              "give the account JetStream limits for the stream's number of replicas",
	errCounterStream:         "a stream of counters takes no events: choose another destination",
}

// classify counts only an event's size against it. Every other refusal is about the
// stream, the account or the server, because an event cannot set the Nats- headers
// that JetStream validates. The HTTP-like code does not tell: a full account is 400.
func (a *apiError) classify(e *relay.Event) error {
	err := fmt.Errorf("publish to nats, topic %q: refused: %s (%d)", e.Topic, a.Description, a.ErrCode)
	switch {
	case a.ErrCode == errMessageExceedsMaximum, a.ErrCode == errHeaderExceedsMaximum:
		return errclass.TooLarge(relay.Permanent(relay.Hint(err, "raise max_msg_size of the stream, or make the event smaller")))
	case a.ErrCode == errStoreFailed && (a.Description == "message too large" || a.Description == "message to large"): // older servers misspell it
		return relay.Permanent(relay.Hint(err, "the stream's storage cannot hold a message of this size: make the event smaller"))
	case a.ErrCode == errDuplicateInProcess:
		return err
	}
	if hint, ok := refusalHints[a.ErrCode]; ok {
		err = relay.Hint(err, hint)
	}
	return relay.Unavailable(err)
}

// sendError is for what the client itself said of a message.
func sendError(e *relay.Event, err error) error {
	wrapped := fmt.Errorf("publish to nats, topic %q: %w", e.Topic, err)
	switch {
	case errors.Is(err, natsgo.ErrMaxPayload):
		// Headers count too. The limit is that of the server of this moment.
		return errclass.TooLarge(relay.Permanent(relay.Hint(wrapped, "raise max_payload of the server, or make the event smaller")))
	case errors.Is(err, natsgo.ErrReconnectBufExceeded), errors.Is(err, natsgo.ErrConnectionClosed),
		errors.Is(err, natsgo.ErrConnectionReconnecting), errors.Is(err, natsgo.ErrDisconnected):
		return relay.Unavailable(fmt.Errorf("publish to nats, topic %q: not connected", e.Topic))
	case errors.Is(err, natsgo.ErrHeadersNotSupported):
		return relay.Unavailable(relay.Hint(wrapped, "use nats-server 2.9 or later"))
	case errors.Is(err, natsgo.ErrBadSubject):
		return relay.Permanent(wrapped)
	}
	return wrapped // a write that broke off: of unknown fate
}
