// Package spell writes an event as a message of SQS and SNS, which have the same
// limits: a body that is text and not empty, and ten attributes. It also reads it
// back.
//
// SNS itself takes more than ten attributes, but drops messages that have more on
// their way into a queue with raw delivery.
package spell

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/protocol/replaymark"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// MaxEntries is how many messages a request may hold.
const MaxEntries = 10

const (
	maxAttributes = 10
	maxOwn        = maxAttributes - 2 // without attrHeaders and attrBody
	maxID         = 128               // of a group and of a de-duplication id

	attrContentType = "content-type"
	// attrHeaders holds, as a JSON object, the headers that are no attributes of
	// their own.
	attrHeaders = "postrider-headers"
	// attrBody says what the body stands for where it is not the payload itself.
	attrBody = "postrider-body"

	bodyBase64 = "base64"
	bodyEmpty  = "empty"
	bodyNull   = "null"
	// nothing is the body of a payload of 0 bytes, and of none.
	nothing = "null"
)

// Message is an event, spelled.
type Message struct {
	Body       string
	Attributes []Attribute
	// Group and Dedup are for FIFO queues and topics.
	Group, Dedup string
	// Size is what AWS counts: the body, and each attribute's name, type and value.
	Size int
}

// Attribute is a message attribute of the type String.
type Attribute struct{ Name, Value string }

// TypeString is the type of all attributes.
const TypeString = "String"

var errHeader = errors.New("a header that is no UTF-8 text, which SQS and SNS cannot carry")

// Spell spells an event. The names in first, and then those of leading, are
// attributes of their own before any other header is.
func Spell(e *relay.Event, first []string) (Message, error) {
	m := Message{Group: limited(e.Key), Dedup: limited(e.DedupID), Attributes: make([]Attribute, 0, maxAttributes)}
	if e.Key == "" {
		m.Group = limited(e.Identity)
	}
	var mark string
	m.Body, mark = body(e.Payload)
	if mark != "" {
		m.Attributes = append(m.Attributes, Attribute{attrBody, mark})
	}
	if err := m.addHeaders(e, first); err != nil {
		return m, err
	}
	m.Size = len(m.Body)
	for _, a := range m.Attributes {
		m.Size += len(a.Name) + len(TypeString) + len(a.Value)
	}
	return m, nil
}

// Encoder returns [Spell] as the encoder of a batch sender.
func Encoder(first []string) func(*relay.Event) (Message, int, error) {
	return func(e *relay.Event) (Message, int, error) {
		m, err := Spell(e, first)
		return m, m.Size, err
	}
}

func body(payload []byte) (text, mark string) {
	switch {
	case payload == nil:
		return nothing, bodyNull
	case len(payload) == 0:
		return nothing, bodyEmpty
	}
	if text = string(payload); isText(text) {
		return text, ""
	}
	return base64.StdEncoding.EncodeToString(payload), bodyBase64
}

// leading are the headers that a consumer needs to make sense of an event.
var leading = []string{"ce-id", "ce-type", "ce-source", "ce-specversion", "ce-subject", attrContentType}

// trailing are those that say again what stands elsewhere, or matter to few.
var trailing = []string{"ce-time", "ce-dataschemaversion", "ce-subjectversion", "ce-generation", "ce-traceparent", "ce-tracestate", wire.GenerationHeader, wire.OutboxTopic}

// addHeaders makes attributes of the first eight headers; two places are kept for
// what may come with any event. The names alone decide which: a filter policy on a
// header must not miss an event for what another header or the payload holds.
func (m *Message) addHeaders(e *relay.Event, first []string) error {
	headers := replaymark.Headers(e)
	if e.ContentType != "" {
		headers = maps.Clone(headers)
		if headers == nil {
			headers = map[string]string{}
		}
		headers[attrContentType] = e.ContentType
	}
	names := slices.SortedFunc(maps.Keys(headers), func(a, b string) int {
		return cmp.Or(cmp.Compare(rank(a, first), rank(b, first)), strings.Compare(a, b))
	})
	room, rest := maxOwn, map[string]string{}
	for _, name := range names {
		value := headers[name]
		if !utf8.ValidString(name) || !utf8.ValidString(value) {
			return errHeader
		}
		if room > 0 && attributeName(name) {
			room--
			if value != "" && isText(value) {
				m.Attributes = append(m.Attributes, Attribute{name, value})
				continue
			}
		}
		rest[name] = value
	}
	if len(rest) == 0 {
		return nil
	}
	text, err := json.Marshal(rest)
	if err != nil {
		return errHeader
	}
	m.Attributes = append(m.Attributes, Attribute{attrHeaders, noncharacters.Replace(string(text))})
	return nil
}

// noncharacters are the only ones that JSON leaves as they are and AWS refuses.
var noncharacters = strings.NewReplacer("\uFFFE", `\ufffe`, "\uFFFF", `\uffff`)

func rank(name string, first []string) int {
	if i := slices.Index(first, name); i >= 0 {
		return i
	}
	if i := slices.Index(leading, name); i >= 0 {
		return len(first) + i
	}
	return len(first) + len(leading) + 1 + slices.Index(trailing, name)
}

// limited is s where SQS takes it as a group or a de-duplication id, else its
// SHA-256.
func limited(s string) string {
	if len(s) <= maxID && !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r >= 0x7f }) {
		return s
	}
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

// isText reports whether AWS takes s as text: UTF-8 of the characters that XML 1.0
// has. It refuses a whole batch for one character outside of them.
func isText(s string) bool {
	ascii := true
	for i := range len(s) {
		switch c := s[i]; {
		case c >= 0x80:
			ascii = false
		case c < ' ' && c != '\t' && c != '\n' && c != '\r':
			return false
		}
	}
	return ascii || utf8.ValidString(s) && !strings.ContainsAny(s, "\uFFFE\uFFFF")
}

// attributeName reports whether a message attribute may have this name.
func attributeName(name string) bool {
	if name == "" || len(name) > 256 || name == attrHeaders || name == attrBody {
		return false
	}
	if name[0] == '.' || name[len(name)-1] == '.' || strings.Contains(name, "..") {
		return false
	}
	for _, reserved := range []string{"aws.", "amazon."} {
		if len(name) >= len(reserved) && strings.EqualFold(name[:len(reserved)], reserved) {
			return false
		}
	}
	return !strings.ContainsFunc(name, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '_' || r == '-' || r == '.')
	})
}

// CheckName refuses a name that no queue or topic can have, because AWS would report it
// with the same error as an invalid message. The kind is "queue" or "topic".
//
// An event's values are escaped, so they can only make a name too long. Any other fault is a
// mistake in the route, which must not turn all its events into dead letters.
func CheckName(kind, name string, maxLength int) error {
	bare := strings.TrimSuffix(name, ".fifo")
	wellFormed := bare != "" && !strings.ContainsFunc(bare, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '_' || r == '-')
	})
	if wellFormed && len(name) <= maxLength {
		return nil
	}
	err := fmt.Errorf("no %s can have the name that the route makes", kind)
	rule := fmt.Sprintf(`a %s's name has up to %d letters, digits, "-" and "_", and may end in ".fifo"`, kind, maxLength)
	if !wellFormed {
		return relay.Unavailable(relay.Hint(err, rule+": correct the route's destination"))
	}
	return relay.Permanent(relay.Hint(err, rule+": shorten the event's topic, or correct the route's destination"))
}

// Read undoes Spell. It reports false where marks and contents do not fit.
func Read(text string, attributes map[string]string) (headers map[string]string, contentType string, payload []byte, ok bool) {
	headers = make(map[string]string, len(attributes)+8)
	if rest, ok := attributes[attrHeaders]; ok && json.Unmarshal([]byte(rest), &headers) != nil || headers == nil {
		return nil, "", nil, false
	}
	for name, value := range attributes {
		if name != attrHeaders && name != attrBody {
			headers[name] = value
		}
	}
	contentType = headers[attrContentType]
	delete(headers, attrContentType)
	switch attributes[attrBody] {
	case "":
		payload = []byte(text)
	case bodyBase64:
		var err error
		if payload, err = base64.StdEncoding.DecodeString(text); err != nil {
			return nil, "", nil, false
		}
	case bodyEmpty:
		payload = []byte{}
	case bodyNull:
	default:
		return nil, "", nil, false
	}
	return headers, contentType, payload, true
}

// Unwrap takes a message out of a notification: the JSON that SNS delivers to queues,
// functions and URLs where raw delivery is off. It reports false for any other text.
func Unwrap(notification []byte) (body string, attributes map[string]string, ok bool) {
	var n struct {
		Type, Message     string
		MessageAttributes map[string]struct{ Value string }
	}
	if err := json.Unmarshal(notification, &n); err != nil || n.Type != "Notification" {
		return "", nil, false
	}
	attributes = make(map[string]string, len(n.MessageAttributes))
	for name, a := range n.MessageAttributes {
		attributes[name] = a.Value
	}
	return n.Message, attributes, true
}
