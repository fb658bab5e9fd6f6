package pubsub

import (
	"encoding/json"
	"maps"
	"strings"

	"github.com/postrider/postrider/wire"
)

// Headers gives a message's headers back as the relay was given them, attributes of
// CloudEvents under "ce-". For consumers.
func Headers(attributes map[string]string) map[string]string {
	all := whole(attributes)
	contentType := all[attributeContentType]
	delete(all, attributeContentType)
	wire.DropDataContentType(all, contentType)
	if wire.IsEnvelope(contentType) && all[attributeEnvelopeType] == contentType {
		delete(all, attributeEnvelopeType)
	}
	return all
}

// ContentType gives a message's content type back; "" for a tombstone.
func ContentType(attributes map[string]string) string { return whole(attributes)[attributeContentType] }

// whole puts the pieces of the headers that could not be attributes together again.
func whole(attributes map[string]string) map[string]string {
	all := maps.Clone(attributes)
	if all == nil {
		all = map[string]string{}
	}
	delete(all, attributeEmpty)
	var rest strings.Builder
	for n := 0; ; n++ {
		piece, ok := attributes[restName(n)]
		if !ok {
			break
		}
		rest.WriteString(piece)
		delete(all, restName(n))
	}
	// What is no JSON was not made here; the attributes are all there is then.
	_ = json.Unmarshal([]byte(rest.String()), &all)
	return all
}
