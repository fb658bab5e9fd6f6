package consume

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

// parsedAttributes are those that [wire.Decode] drops if it cannot parse them.
var parsedAttributes = []string{headerTime, headerGeneration, "ce-dataschemaversion", "ce-subjectversion"}

// readCloudEvent decodes the message of any producer. verbatim has its parsedAttributes as they were sent.
func readCloudEvent(m wire.Message) (r wire.Received, verbatim map[string]string, err error) {
	verbatim = map[string]string{}
	for name, value := range m.Headers {
		if name = strings.ToLower(name); name == "content-type" {
			m.ContentType = cmp.Or(m.ContentType, value)
		} else if slices.Contains(parsedAttributes, name) {
			verbatim[name] = value
		}
	}
	if r, err = wire.Decode(m); err != nil { // an envelope may come without its content type
		m.ContentType = "application/cloudevents+json"
		if envelope, envelopeErr := wire.Decode(m); envelopeErr == nil {
			r, err = envelope, nil
		}
	}
	if err == nil && len(r.Payload) < len(m.Payload) { // the payload came out of an envelope
		verbatim, err = readEnvelope(&r, m.Payload)
	}
	return r, verbatim, err
}

// readEnvelope converts the data of a structured event to binary mode, and returns its parsedAttributes.
func readEnvelope(r *wire.Received, envelope []byte) (map[string]string, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(envelope, &members); err != nil {
		return nil, err
	}
	r.ContentType = cmp.Or(r.ContentType, outbox.ContentTypeJSON)
	if text, ok := jsonString(members["data"]); ok && !isJSON(r.ContentType) {
		r.Payload = []byte(text)
	}
	verbatim := map[string]string{}
	for name, value := range members {
		if name = "ce-" + strings.ToLower(name); !slices.Contains(parsedAttributes, name) {
			continue
		}
		if text, ok := jsonString(value); ok {
			verbatim[name] = text
		} else if string(value) != "null" {
			verbatim[name] = string(value)
		}
	}
	return verbatim, nil
}

func jsonString(value json.RawMessage) (text string, ok bool) {
	ok = len(value) > 0 && value[0] == '"' && json.Unmarshal(value, &text) == nil
	return text, ok
}

func isJSON(contentType string) bool {
	media, _, _ := strings.Cut(strings.ToLower(contentType), ";")
	media = strings.TrimSpace(media)
	return strings.HasSuffix(media, "/json") || strings.HasSuffix(media, "+json")
}

// claimsCloudEvent reports whether a message that cannot be decoded is a faulty CloudEvent, and
// not a message of another format.
func claimsCloudEvent(m wire.Message) bool {
	return header(m.Headers, "ce-specversion") != "" || header(m.Headers, headerID) != "" ||
		wire.IsEnvelope(cmp.Or(m.ContentType, header(m.Headers, "content-type")))
}
