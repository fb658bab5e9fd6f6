package wire

import (
	"maps"
	"strings"
	"time"
)

// The content type alone does not tell the content mode of a message: a writer's payload
// may be a CloudEvents envelope, and binary mode sends it with the envelope's content
// type. Such a message has its own attributes in the headers. The sender of a structured
// message may also put attributes there, but then they repeat those of the envelope.

// headerMode marks a structured message whose writer gave it headers that look like
// the attributes of binary mode. Its value is the name of the format.
const headerMode = "postrider-content-mode"

// IsEnvelope reports whether a content type is that of CloudEvents' JSON envelope.
func IsEnvelope(contentType string) bool {
	media, _, _ := strings.Cut(contentType, ";")
	return strings.EqualFold(strings.TrimSpace(media), structuredType)
}

// markStructured returns the headers of a structured message. It copies the writer's
// headers only if it has to add headerMode.
func markStructured(headers map[string]string) map[string]string {
	for name := range headers {
		if strings.EqualFold(name, attrSpecVersion) {
			marked := maps.Clone(headers)
			marked[headerMode] = Structured
			return marked
		}
	}
	return headers
}

// claimsBinary reports whether the headers hold all attributes that CloudEvents requires,
// as those of every message in binary mode do. known are the attributes among them.
func claimsBinary(headers, known map[string]string) bool {
	for _, required := range [...]string{attrSpecVersion, attrID, attrSource, attrType} {
		if _, ok := known[required]; !ok {
			return false
		}
	}
	return headers[headerMode] != Structured
}

// repeats reports whether the attributes in the headers describe the envelope's event.
func repeats(known map[string]string, envelope *Received) bool {
	if subject, ok := known[attrSubject]; ok && subject != envelope.Key {
		return false
	}
	if at, err := time.Parse(time.RFC3339Nano, known[attrTime]); err == nil && !at.Equal(envelope.Created) {
		return false
	}
	return known[attrID] == envelope.Identity && known[attrSource] == envelope.Source && known[attrType] == envelope.Type
}
