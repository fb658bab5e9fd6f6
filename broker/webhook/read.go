package webhook

import (
	"iter"
	"net/http"
	"strings"

	"github.com/postrider/postrider/internal/webhooksig"
	"github.com/postrider/postrider/wire"
)

// ID gives the event's identity back. It stays the same however often the event is
// sent: consumers' inboxes work on it.
func ID(h http.Header) string { return wire.DecodeValue(h.Get(webhooksig.HeaderID)) }

// Headers gives a request's headers back as the relay was given them, under names in
// small letters, since HTTP's names know no case: values decoded, attributes under
// "ce-", without what the broker and the connection added. For consumers.
func Headers(h http.Header) map[string]string {
	headers, _ := wire.Restore(own(h))
	return headers
}

// ContentType gives a request's content type back; "" for a tombstone.
func ContentType(h http.Header) string {
	_, contentType := wire.Restore(own(h))
	return contentType
}

// own ranges over what the broker set of the event.
func own(h http.Header) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for name, values := range h {
			switch {
			case len(values) == 0, commands[name] && name != headerEncoded,
				name == "Authorization", name == "User-Agent", name == "Accept-Encoding":
				continue
			}
			if !yield(strings.ToLower(name), values[0]) {
				return
			}
		}
	}
}
