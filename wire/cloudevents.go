package wire

import (
	"cmp"
	"maps"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"
)

// Attributes are kept under this prefix until a broker spells them.
const prefix = "ce-"

// sourcePrefix begins the source of routes that name none.
const sourcePrefix = "postrider/"

const (
	attrSpecVersion   = prefix + "specversion"
	attrID            = prefix + "id"
	attrSource        = prefix + "source"
	attrType          = prefix + "type"
	attrSubject       = prefix + "subject"
	attrTime          = prefix + "time"
	attrTraceparent   = prefix + "traceparent"
	attrTracestate    = prefix + "tracestate"
	attrGeneration    = prefix + "generation"
	attrSchemaVersion = prefix + "dataschemaversion"
	attrVersion       = prefix + "subjectversion"
)

// OutboxTopic is the attribute that has the topic of an event as its writer named it.
const OutboxTopic = prefix + topicName

const (
	topicName = "outboxtopic"
	// maxTopicBytes is the outbox's limit. Only an adopted table can have a longer topic.
	maxTopicBytes = 255
)

// binary is CloudEvents in binary mode. The user's traceparent stays where the
// user put it, for consumers that know W3C headers, and is repeated as the
// extension of CloudEvents' own distributed tracing.
func (enc *Encoder) binary(e *Event) (Message, error) {
	m := Message{ContentType: e.ContentType, Payload: e.Payload}
	if e.Payload == nil {
		// No data, so nothing has a content type. It is also what tells a
		// tombstone from 0 bytes in protocols that cannot carry the difference.
		m.ContentType = ""
	}
	traceparent, traced := e.Headers["traceparent"]
	h := make(map[string]string, e.attributes(traced)+len(e.Headers))
	labelled := e.hasTopic()
	for name, value := range e.Headers {
		if enc.reserved(name) {
			return Message{}, &HeaderError{name, enc.format}
		}
		h[name] = value
		labelled = labelled && !spellsTopic(name)
	}
	if labelled {
		h[OutboxTopic] = e.Topic
	}
	h[attrSpecVersion] = "1.0"
	h[attrID] = e.Identity
	h[attrSource] = enc.source.of(e.Database)
	h[attrType] = e.eventType()
	if e.Key != "" { // an empty subject is no valid attribute
		h[attrSubject] = e.Key
	}
	if e.hasTime() {
		h[attrTime] = e.Created.UTC().Format(time.RFC3339Nano)
	}
	if traced {
		h[attrTraceparent] = traceparent
		if v, ok := e.Headers["tracestate"]; ok {
			h[attrTracestate] = v
		}
	}
	if e.Generation > 0 {
		h[attrGeneration] = strconv.Itoa(e.Generation)
	}
	if e.SchemaVersion != 0 {
		h[attrSchemaVersion] = strconv.Itoa(e.SchemaVersion)
	}
	if e.SubjectVersion != 0 {
		h[attrVersion] = strconv.FormatInt(e.SubjectVersion, 10)
	}
	m.Headers = h
	return m, nil
}

// attributes counts the attributes of an event. A map of up to 8 entries that is
// made for its size is one piece of memory and half as dear as a larger one, and
// most events have no more.
func (e *Event) attributes(traced bool) int {
	n := 5
	for _, there := range []bool{e.Key != "", e.hasTime(), traced, e.Generation > 0, e.SchemaVersion != 0, e.SubjectVersion != 0} {
		if there {
			n++
		}
	}
	return n
}

// hasTopic reports whether the event has a topic that every protocol can carry as an attribute.
func (e *Event) hasTopic() bool {
	return e.Topic != "" && len(e.Topic) <= maxTopicBytes && utf8.ValidString(e.Topic) && !strings.ContainsFunc(e.Topic, unicode.IsControl)
}

// spellsTopic reports whether a writer's header may have the name that some protocol gives to
// [OutboxTopic]. Such a header is not reserved: it stays, and the attribute gives way.
func spellsTopic(name string) bool {
	return len(name) >= len(topicName) && strings.EqualFold(name[len(name)-len(topicName):], topicName)
}

// hasTime reports whether the event has a time that RFC 3339 can express.
func (e *Event) hasTime() bool {
	year := e.Created.UTC().Year()
	return !e.Created.IsZero() && year >= 1 && year <= 9999
}

// eventType is the attribute "type", which CloudEvents requires.
func (e *Event) eventType() string { return cmp.Or(e.Type, e.Topic) }

// reserved reports whether the CloudEvents formats set a header of this name in
// some protocol: header names of HTTP know no case, so neither does this.
func (enc *Encoder) reserved(name string) bool {
	if name == "" || name[0]|0x20 != 'c' { // nearly every name ends here
		return false
	}
	if strings.EqualFold(name, "content-type") {
		return true
	}
	if enc.format != CloudEvents || len(name) < len(prefix) || !strings.EqualFold(name[:len(prefix)], prefix) {
		return false
	}
	switch prefix + strings.ToLower(name[len(prefix):]) {
	case attrSpecVersion, attrID, attrSource, attrType, attrSubject, attrTime,
		attrTraceparent, attrTracestate, attrGeneration, attrSchemaVersion, attrVersion,
		DataContentType:
		return true
	}
	return false
}

// sources makes the attribute "source" of each database once: a route may take
// events of several databases, and joining two strings per event is a tenth of
// the whole encoding.
type sources struct {
	fixed string
	made  atomic.Pointer[map[string]string]
}

func (s *sources) of(database string) string {
	if s.fixed != "" {
		return s.fixed
	}
	old := s.made.Load()
	if old != nil {
		if src, ok := (*old)[database]; ok {
			return src
		}
	}
	src := sourcePrefix + url.PathEscape(database)
	grown := map[string]string{database: src}
	if old != nil {
		maps.Copy(grown, *old)
	}
	s.made.CompareAndSwap(old, &grown) // one that lost the race is made again
	return src
}
