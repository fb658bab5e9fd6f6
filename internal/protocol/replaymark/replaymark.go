// Package replaymark marks the replays of a format that has no place for a generation. Without the
// mark, a consumer that finds an id in the message takes a replay for a duplicate.
package replaymark

import (
	"maps"
	"strconv"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/wire"
)

// Needed reports whether an event is a replay, and its format does not say so.
func Needed(e *driver.Event) bool {
	if e.Generation == 0 || e.Headers[wire.GenerationHeader] == strconv.Itoa(e.Generation) {
		return false
	}
	r, err := wire.Decode(wire.Message{Headers: e.Headers, ContentType: e.ContentType, Payload: e.Payload})
	return err != nil || r.Generation != e.Generation
}

// Headers returns an event's headers, or a copy with [wire.GenerationHeader] if that is needed.
func Headers(e *driver.Event) map[string]string {
	if !Needed(e) {
		return e.Headers
	}
	marked := make(map[string]string, len(e.Headers)+1)
	maps.Copy(marked, e.Headers)
	marked[wire.GenerationHeader] = strconv.Itoa(e.Generation)
	return marked
}
