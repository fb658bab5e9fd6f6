package consume

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

// readPlain makes an event of a message that is no CloudEvent.
//
// A UUID is taken for unique. Any other id may name an entity, or start again in a new table, so
// it counts only together with the content, whose digest is part of the source. The inboxes of
// handlers hold these ids, so their derivation must never change.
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

	// A relay adds the generation of a replay to the broker's message id.
	brokerID, suffix, _ := strings.Cut(d.ID, "#")
	if generation, err := strconv.ParseUint(cmp.Or(suffix, "0"), 10, 31); err == nil && isUUID(brokerID) {
		r.Generation = int(generation)
	} else if brokerID = d.ID; d.Position != "" {
		brokerID = ""
	}
	// Debezium's JSON converter quotes the id.
	r.Identity = cmp.Or(d.Headers["_watermill_message_uuid"], strings.Trim(d.Headers["id"], `"`), brokerID)
	switch {
	case r.Identity == "" || r.Identity == (outbox.ID{}).String() || checkText("the id", r.Identity, maxID/2) != nil:
		r.Identity = positionID(d)
	case !isUUID(r.Identity):
		r.Source += "#" + digest(d)
	}
	return r
}

// positionID derives an id from the message's place. The time and the content tell it from a
// message at the same place in a recreated topic. Without a position, a redelivery cannot be told
// from an identical message, and the id is random.
func positionID(d consumer.Delivery) string {
	if d.Position == "" {
		return outbox.NewID().String()
	}
	return eventID(fmt.Sprintf("%x %x %d %s", d.Topic, d.Position, d.Time.UnixMicro(), digest(d))).String()
}

// digest identifies a message's key and content. A message without a payload, such as a Redis
// entry of plain fields, has its content in the headers.
func digest(d consumer.Delivery) string {
	h := sha256.New()
	h.Write(fmt.Appendf(nil, "%x ", d.Key))
	if h.Write(d.Payload); len(d.Payload) == 0 {
		for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
			h.Write(fmt.Appendf(nil, "%x %x ", name, d.Headers[name]))
		}
	}
	return fmt.Sprintf("%.16x", h.Sum(nil))
}

func isUUID(text string) bool {
	_, err := outbox.ParseID(text)
	return err == nil
}
