package handlerstream

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/broker/webhook"
	"github.com/postrider/postrider/internal/contract/brokerapi"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/wire"
)

// timeLayout is the one form of RFC 3339 that the standard library of each language reads.
const timeLayout = "2006-01-02T15:04:05.000000+00:00"

// jobPrefix begins the name of a call for a job of BullMQ or a task of Celery.
const jobPrefix = "job-"

// request is the frame that starts a call.
type request struct {
	// name is the same whenever a relay repeats this delivery. It differs for a replay, and for each branch.
	name       string
	head, body []byte
}

// newRequest decodes a route's message, so that a handler gets what a consumer would.
func newRequest(e *relay.Event, attempt brokerapi.Attempt) (request, error) {
	got, err := wire.Decode(wire.Message{ContentType: e.ContentType, Payload: e.Payload, Headers: e.Headers})
	if err != nil {
		return request{}, relay.Rejected(relay.Hint(err, "a handler's route needs the format cloudevents or structured"))
	}
	head := append(make([]byte, 0, 512), `{"kind":"event"`...)
	head = appendText(head, "id", got.Identity)
	head = appendText(head, "source", got.Source)
	head = appendText(head, "topic", topicOf(e.Destination))
	head = appendText(head, "key", got.Key)
	head = appendText(head, "type", got.Type)
	head = strconv.AppendInt(append(head, `,"generation":`...), int64(got.Generation), 10)
	head, err = appendHeaders(head, got.Headers)
	if err != nil {
		return request{}, relay.Permanent(err)
	}

	// The remaining fields can change between two tries, for example with a resolved payload.
	sum := sha256.Sum256(append(head, e.Database+"\x00"+e.Branch...))
	name := hex.EncodeToString(sum[:16])
	if brokerapi.IsTask(got.Type, got.ContentType) {
		name = jobPrefix + name
	}
	head = appendText(head, "call", name)
	head = appendText(head, "content_type", got.ContentType)
	head = strconv.AppendInt(append(head, `,"schema_version":`...), int64(got.SchemaVersion), 10)
	head = appendText(head, "subject_version", strconv.FormatInt(got.SubjectVersion, 10)) // a double cannot hold each
	created := ""
	if !got.Created.IsZero() {
		created = got.Created.Format(timeLayout)
	}
	head = appendText(head, "created", created)
	head = strconv.AppendBool(append(head, `,"tombstone":`...), got.Payload == nil)
	if attempt.Used > 0 {
		head = strconv.AppendInt(append(head, `,"attempt":`...), int64(attempt.Used)+1, 10)
	}
	if attempt.Last {
		head = append(head, `,"last_attempt":true`...)
	}
	head = append(head, '}')
	if len(head) > maxHeadBytes || len(got.Payload) > maxBodyBytes {
		return request{}, relay.Permanent(errors.New("too large for a handler, which takes 64 MiB of headers and 2 GiB of payload"))
	}
	return request{name: name, head: head, body: got.Payload}, nil
}

// topicOf returns a destination without the queue of BullMQ or Celery that a library's route has added.
func topicOf(destination string) string {
	destination, _, _ = strings.Cut(destination, "#")
	destination, _, _ = strings.Cut(destination, ";queue=")
	return webhook.UnescapeToken(destination)
}

// appendHeaders writes the names in lower case, so that one handler can also serve a webhook.
func appendHeaders(head []byte, headers map[string]string) ([]byte, error) {
	if len(headers) == 0 {
		return append(head, `,"headers":{}`...), nil
	}
	head = append(head, `,"headers":{`...)
	seen := make(map[string]bool, len(headers))
	for i, name := range slices.Sorted(maps.Keys(headers)) {
		lower := strings.ToLower(name)
		if seen[lower] {
			return nil, fmt.Errorf("header %q: there twice, since a handler gets the names in lower case", name)
		}
		seen[lower] = true
		if i > 0 {
			head = append(head, ',')
		}
		head = append(appendString(head, lower), ':')
		head = appendString(head, headers[name])
	}
	return append(head, '}'), nil
}

func appendText(head []byte, name, value string) []byte {
	head = append(head, `,"`...)
	head = append(head, name...)
	head = append(head, `":`...)
	return appendString(head, value)
}

// isPlain reports whether a byte stands for itself in a JSON string.
func isPlain(c byte) bool { return ' ' <= c && c < utf8.RuneSelf && c != '"' && c != '\\' }

// appendString writes a JSON string, in which a byte that is not UTF-8 is a lone surrogate.
// Package json would write U+FFFD, and an inbox would then take two different ids for one.
func appendString(to []byte, text string) []byte {
	to = append(to, '"')
	plain := 0
	for plain < len(text) && isPlain(text[plain]) {
		plain++
	}
	to, text = append(to, text[:plain]...), text[plain:]
	for i, r := range text {
		switch {
		case r == utf8.RuneError && !strings.HasPrefix(text[i:], "\ufffd"):
			to = fmt.Appendf(to, `\udc%02x`, text[i])
		case r < ' ':
			to = fmt.Appendf(to, `\u%04x`, r)
		case r == '"' || r == '\\':
			to = append(to, '\\', byte(r))
		default:
			to = utf8.AppendRune(to, r)
		}
	}
	return append(to, '"')
}
