package consume

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

// readPlain makes an event of a message that is no CloudEvent. Its id may be empty.
func readPlain(d consumer.Delivery) wire.Received {
	r := wire.Received{Source: wire.EncodeValue(d.Topic), Event: wire.Event{
		Headers: maps.Clone(d.Headers), Payload: d.Payload, Created: d.Time,
		ContentType: cmp.Or(d.ContentType, header(d.Headers, "content-type")),
	}}
	if storableKey(d.Key) == d.Key {
		r.Key = d.Key
	}
	switch {
	case len(d.Payload) == 0 && r.ContentType == "":
		r.Payload = nil
	case len(d.Payload) == 0:
		r.Payload = []byte{}
	case r.ContentType != "":
	case json.Valid(d.Payload):
		r.ContentType = outbox.ContentTypeJSON
	default:
		r.ContentType = "application/octet-stream"
	}

	delete(r.Headers, wire.GenerationHeader)
	var unique bool
	r.Generation = generationOf(d)
	if r.Identity, unique = plainID(d); r.Identity != "" && !unique {
		r.Source += digestMark + digest(d)
	}
	return r
}

// digestMark precedes the digest in the source of a message whose id may not be unique.
const digestMark = "#digest-"

const headerWatermill = "_watermill_message_uuid"

// plainID returns the id that a message carries, or "".
//
// Only a UUID from Watermill, or one by which the broker itself drops duplicates, is taken for
// unique. Any other id may name an entity, or start again in a new table, so it counts only together
// with the content. Giving the bare id to the first such message would not do: after a prune of
// the reader's entries, a later one would get it too, and the handler's inbox would skip it.
//
// The inboxes of handlers hold these ids, so their derivation must never change.
func plainID(d consumer.Delivery) (id string, unique bool) {
	brokerID, _ := brokerUUID(d)
	if brokerID == "" && d.Position == "" {
		brokerID = d.ID
	}
	watermill, debezium := d.Headers[headerWatermill], unquote(d.Headers["id"])
	namesEntity := debezium == unquote(d.Key) || isUUID(debezium) && strings.Contains(d.Key+d.Topic, debezium)
	if namesEntity && !strings.HasPrefix(d.ID, debezium) {
		debezium = "" // an entity can have the same content twice
	}
	id = cmp.Or(watermill, debezium, brokerID)
	if id == (outbox.ID{}).String() || checkText("the id", id, maxID/2) != nil {
		id = ""
	}
	return id, isUUID(id) && (id == watermill || id == brokerID && d.Position != "")
}

// mayNameEntity reports whether another message could have the id of a plain one. A relay replays
// only events, and Watermill changes a message's headers when it sends the message again.
func mayNameEntity(d consumer.Delivery, r wire.Received) bool {
	return r.Identity != "" && r.Generation == 0 && !isUUID(d.Headers[headerWatermill])
}

// generationOf returns the number with which a relay has marked a replay outside of the event, or 0.
func generationOf(d consumer.Delivery) int {
	if n, err := strconv.ParseUint(d.Headers[wire.GenerationHeader], 10, 31); err == nil {
		return int(n)
	}
	_, generation := brokerUUID(d)
	return generation
}

// otherID returns the broker's message id, unless that only repeats the event's id.
func otherID(d consumer.Delivery, id string) string {
	if before, _ := cutMarks(d.ID); d.ID == id || before == id || wire.DecodeValue(before) == id {
		return ""
	}
	return d.ID
}

// brokerUUID returns the broker's message id if it is a UUID.
func brokerUUID(d consumer.Delivery) (id string, generation int) {
	id, suffix := cutMarks(d.ID)
	if n, err := strconv.ParseUint(cmp.Or(suffix, "0"), 10, 31); err == nil && isUUID(id) {
		return id, int(n)
	}
	return "", 0
}

// cutMarks removes what a relay appends to a message id: a branch, and then the generation of a replay.
func cutMarks(messageID string) (id, generation string) {
	id, generation, _ = strings.Cut(messageID, "#")
	id, _, _ = strings.Cut(id, wire.BranchMark)
	return id, generation
}

// unquote removes the quotes that Debezium's JSON converter adds.
func unquote(text string) string { return strings.Trim(text, `"`) }

// positionID derives an id from the message's place. The time and the content tell it from a
// message at the same place in a recreated topic. Without a position, a redelivery cannot be told
// from an identical message, and the id is random.
//
// An event that its producer sends twice has two positions, and is therefore applied twice. That can
// happen with a relay's format raw on Kafka, whose messages carry no id.
func (dec Decoder) positionID(d consumer.Delivery) string {
	if d.Position == "" {
		return dec.randomID
	}
	return eventID(fmt.Sprintf("%x %x %d %s", d.Topic, d.Position, d.Time.UnixMicro(), digest(d))).String()
}

// varyingHeader matches the headers that tracers, brokers and Debezium change when a message is sent again.
// It is part of the derivation of ids, so it must never change.
var varyingHeader = regexp.MustCompile(`(?i)^(` +
	`(traceparent|tracestate|baggage|b3|uber-trace-id|x-amzn-trace-id|sentry-trace|elasticapmtraceparent|newrelic|diagnostic-id)$|` +
	`x-b3-|x-datadog-|dd-pathway-|x-(delivery|acquired)-count|x-(first-|last-)?death|x-stream-offset|x-opt-|_amq|googclient_|` +
	`__debezium|__dbz|postrider-generation)`)

// digest identifies a message's key, payload and headers.
func digest(d consumer.Delivery) string {
	h := sha256.New()
	brokerID, _ := brokerUUID(d)
	h.Write(fmt.Appendf(nil, "%x %s %d ", d.Key, brokerID, len(d.Payload)))
	h.Write(d.Payload)
	for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
		if !varyingHeader.MatchString(name) {
			h.Write(fmt.Appendf(nil, "%x %x ", name, d.Headers[name]))
		}
	}
	return fmt.Sprintf("%.16x", h.Sum(nil))
}

func isUUID(text string) bool {
	_, err := outbox.ParseID(text)
	return err == nil
}
