package wire

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// Received is a decoded message.
type Received struct {
	// Event is the event as its writer made it, but for what the format does not
	// carry: Topic is empty, and Type is the topic where the writer gave none.
	// Database is "" where the route has a source of its own. Headers are the
	// writer's, with the attributes of extensions that are not Postrider's.
	Event
	// Source is the CloudEvents attribute.
	Source string
}

// ErrForeign is returned by Decode for a message that is no CloudEvent of
// version 1.0 with an id: something else sent it, or the route has another
// format. It will be the same at the next try.
var ErrForeign = errors.New("not a CloudEvent of version 1.0 with an id")

// Decode is the twin of [Encoder.Encode] for the formats cloudevents and
// structured. The client has undone what its protocol does to headers: attributes
// stand under "ce-", values are plain.
//
// A message with the content type application/cloudevents+json is structured, unless
// its headers describe another event than its body does. In that case the body is the
// writer's payload.
//
// The event's payload is a part of m's, and byte for byte what was written. An
// empty body without a content type is a tombstone, also where the protocol has
// only one kind of empty body.
func Decode(m Message) (Received, error) {
	r := Received{Event: Event{ContentType: m.ContentType, Payload: m.Payload}}
	switch {
	case len(m.Payload) > 0:
	case m.ContentType == "":
		r.Payload = nil
	default:
		r.Payload = []byte{}
	}
	known := make(map[string]string, 10)
	for name, value := range m.Headers {
		if attribute, ok := attributeOf(name); ok && attributes[attribute] {
			known[attribute] = value
			continue
		}
		r.header(name, value)
	}
	if IsEnvelope(m.ContentType) {
		envelope, err := decodeStructured(m)
		if !claimsBinary(m.Headers, known) || err == nil && repeats(known, &envelope) {
			return envelope, err
		}
	}
	return r, r.fill(known)
}

// attributes are those that the encoder sets.
var attributes = map[string]bool{
	attrSpecVersion: true, attrID: true, attrSource: true, attrType: true, attrSubject: true, attrTime: true,
	attrTraceparent: true, attrTracestate: true, attrGeneration: true, attrSchemaVersion: true, attrVersion: true,
}

// attributeOf returns the attribute's name as the encoder writes it: in HTTP, names
// come in any case.
func attributeOf(name string) (string, bool) {
	if len(name) < len(prefix) || !strings.EqualFold(name[:len(prefix)], prefix) {
		return "", false
	}
	return strings.ToLower(name), true
}

func (r *Received) header(name, value string) {
	if r.Headers == nil {
		r.Headers = map[string]string{}
	}
	r.Headers[name] = value
}

// fill sets the fields that attributes carry. What is no number or time there is
// left out, but for the two attributes without which nothing can be applied once.
func (r *Received) fill(known map[string]string) error {
	if known[attrSpecVersion] != "1.0" || known[attrID] == "" {
		return fmt.Errorf("message with %d headers and %d bytes: %w", len(r.Headers)+len(known), len(r.Payload), ErrForeign)
	}
	r.Identity, r.Source = known[attrID], known[attrSource]
	r.Type, r.Key = known[attrType], known[attrSubject]
	if name, ok := strings.CutPrefix(r.Source, sourcePrefix); ok {
		if name, err := url.PathUnescape(name); err == nil {
			r.Database = name
		}
	}
	if at, err := time.Parse(time.RFC3339Nano, known[attrTime]); err == nil {
		r.Created = at.UTC()
	}
	r.Generation = int(number(known[attrGeneration], 32))
	r.SchemaVersion = int(number(known[attrSchemaVersion], 32))
	r.SubjectVersion = number(known[attrVersion], 64)
	for attribute, name := range map[string]string{attrTraceparent: "traceparent", attrTracestate: "tracestate"} {
		if value, ok := known[attribute]; ok && r.Headers[name] == "" {
			r.header(name, value)
		}
	}
	return nil
}

func number(s string, bits int) int64 {
	n, err := strconv.ParseInt(s, 10, bits)
	if err != nil {
		return 0
	}
	return n
}
