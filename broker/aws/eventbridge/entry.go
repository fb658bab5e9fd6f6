package eventbridge

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/service/eventbridge/types"

	"github.com/postrider/postrider/broker/aws"
	"github.com/postrider/postrider/broker/aws/internal/envelope"
	"github.com/postrider/postrider/relay"
)

// The limits of an entry's fields, in characters.
const (
	maxDetailType = 128
	maxSource     = 256
)

var (
	// A shortened type would match no rule, and the event would be discarded.
	errType = relay.Hint(fmt.Errorf("the detail type must be UTF-8 text of 1 to %d characters", maxDetailType),
		"give the event a shorter type, which is sent in place of its topic")
	errNoObject = relay.Hint(errors.New("the payload is not a JSON object, which payload_only requires"),
		"turn payload_only off, or give the route the format structured")
)

// checkSource refuses a source for which EventBridge would refuse every event.
func checkSource(source string) error {
	if !fits(source, maxSource) || strings.HasPrefix(source, "aws.") {
		return fmt.Errorf(`aws broker: source: must have 1 to %d characters, and not begin with "aws."`, maxSource)
	}
	return nil
}

func fits(s string, characters int) bool {
	return strings.TrimSpace(s) != "" && utf8.ValidString(s) && utf8.RuneCountInString(s) <= characters
}

// encode returns an event's entry, without its bus, and the size that EventBridge counts.
func (b *Broker) encode(e *relay.Event) (entry types.PutEventsRequestEntry, size int, err error) {
	detailType, detail := cmp.Or(e.Type, e.Topic), e.Payload
	switch {
	case !fits(detailType, maxDetailType):
		err = errType
	case !b.cfg.PayloadOnly:
		detail, err = envelope.Wrap(e, envelope.Parsed)
	case !envelope.IsObject(detail):
		err = errNoObject
	}
	entry = types.PutEventsRequestEntry{Source: &b.cfg.Source, DetailType: &detailType, Detail: new(string(detail))}
	return entry, len(b.cfg.Source) + len(detailType) + len(detail), err
}

// Read decodes the member "detail" of an event that a rule delivered, for consumers. It returns
// [aws.ErrMessage] unless the detail is an envelope, which it is not with the option PayloadOnly.
func Read(detail []byte) (aws.Message, error) { return envelope.Unwrap(detail) }
