package consume

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/consumer"
	"github.com/postrider/postrider/internal/dbapi"
	"github.com/postrider/postrider/internal/input"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

// A row holds a complete CloudEvent in binary mode, with the attributes among its headers.
// The relay sends it in the format raw, which adds nothing.

// Topic is the topic of every row. The relay orders a key only within a topic, and the events
// of a key can arrive on several subjects of one stream.
const Topic = "received"

const (
	headerID         = "ce-id"
	headerSource     = "ce-source"
	headerTime       = "ce-time"
	headerGeneration = "ce-generation"
	// headerTopic is the topic, subject or queue that the message came from.
	headerTopic = "postrider-topic"
	// headerRefused marks a message that can never be delivered, and says why.
	headerRefused = "postrider-refused"
	// headerContentType is the content type of such a message.
	headerContentType = "postrider-content-type"
	// headerPosition is its place in the broker, which tells it from an identical message.
	headerPosition = "postrider-position"
)

// unknownSource is the source of an event that names none.
const unknownSource = "unknown"

// These limits, in bytes, are within those of the tables and of the relay.
const (
	maxID      = 1024
	maxKey     = 1024
	maxName    = 4096 // a type or a content type
	maxHeaders = 128 << 10
)

// decode never fails: a message that cannot be delivered is marked, and stored as a dead letter.
func decode(d consumer.Delivery) consumer.Event {
	e, problem := normalize(d)
	if problem != nil {
		headers := map[string]string{}
		if maps.Copy(headers, d.Headers); d.Position != "" {
			headers[headerPosition] = d.Position
		}
		e = refuse(consumer.Event{Topic: d.Topic, ContentType: d.ContentType, Headers: headers, Payload: d.Payload}, problem.Error())
	}
	return e
}

// normalize converts a message to binary mode, and checks that a row can hold it.
func normalize(d consumer.Delivery) (consumer.Event, error) {
	r, verbatim, err := readCloudEvent(d.Message)
	if err != nil {
		return consumer.Event{}, fmt.Errorf("%w (the producer must send the format cloudevents or structured)", err)
	}
	r.Topic, r.Source = cmp.Or(d.Topic, Topic), cmp.Or(r.Source, unknownSource)
	maps.DeleteFunc(r.Headers, func(name, _ string) bool {
		return strings.EqualFold(name, "content-type") || strings.EqualFold(name, wire.DataContentType)
	})
	encoder, err := wire.New(wire.CloudEvents, unknownSource)
	if err != nil {
		return consumer.Event{}, err
	}
	m, err := encoder.Encode(&r.Event)
	if err != nil {
		return consumer.Event{}, err
	}
	maps.Copy(m.Headers, verbatim)
	packUnfitHeaders(m.Headers)
	m.Headers[headerTopic], m.Headers[headerSource] = r.Topic, r.Source
	return consumer.Event{
			ID: inboxID(r), Topic: r.Topic, Key: orderingKey(r, d.Key), Type: r.Type,
			ContentType: m.ContentType, Headers: m.Headers, Payload: m.Payload, Created: r.Created,
		}, cmp.Or(
			checkText("the id", r.Identity, maxID), checkText("the source", r.Source, maxName),
			checkText("the id with its source", identity(r.Source, r.Identity), maxID),
			checkText("the key", r.Key, maxKey), checkText("the topic", r.Topic, maxName),
			checkText("the type", r.Type, maxName), checkText("the content type", m.ContentType, maxName), checkHeaders(m.Headers),
		)
}

// orderingKey returns the subject, or else the key by which the producer has ordered the event.
func orderingKey(r wire.Received, brokerKey string) string {
	key := cmp.Or(r.Key, r.Headers["ce-partitionkey"], brokerKey)
	if len(key) > maxKey || !isText(key) {
		return eventID(key).String()
	}
	return key
}

func checkText(what, text string, limit int) error {
	switch {
	case len(text) > limit:
		return fmt.Errorf("%s has %d bytes, and at most %d are allowed", what, len(text), limit)
	case !utf8.ValidString(text):
		return errors.New(what + " is not UTF-8")
	case strings.Contains(text, "\x00"):
		return errors.New(what + " contains NUL")
	}
	return nil
}

func checkHeaders(headers map[string]string) error {
	if size := headerBytes(headers); size > maxHeaders {
		return fmt.Errorf("the headers have %d bytes, and at most %d are allowed", size, maxHeaders)
	}
	return nil
}

func headerBytes(headers map[string]string) (size int) {
	for name, value := range headers {
		size += len(name) + len(value)
	}
	return size
}

// identity is what a destination recognizes duplicates by. An id that is no UUID is unique only
// within its source. The webhook decoders of the libraries accept exactly these two forms.
func identity(source, id string) string {
	if _, err := outbox.ParseID(id); err == nil {
		return id
	}
	return source + " " + id
}

// inboxID identifies duplicates on arrival. A producer's replay is no duplicate here, because
// the destination decides whether to apply it.
func inboxID(r wire.Received) string {
	id := identity(wire.EncodeValue(r.Source), wire.EncodeValue(r.Identity))
	if r.Generation > 0 {
		id += fmt.Sprint(" generation ", r.Generation)
	}
	if len(id) > maxID {
		return eventID(id).String()
	}
	return id
}

// eventID returns the UUID under which the event with an id is stored.
func eventID(id string) outbox.ID {
	if parsed, err := outbox.ParseID(id); err == nil && !parsed.IsZero() {
		return parsed
	}
	sum := sha256.Sum256([]byte(id))
	sum[6], sum[8] = sum[6]&0x0f|0x80, sum[8]&0x3f|0x80 // version 8 of RFC 9562
	return outbox.ID(sum[:16])
}

// StoredIDs translates the ids that an operator has typed. "id:" marks an original id, and "row:"
// a row number. It refuses a text that could name two different events.
func StoredIDs(typed []string) ([]string, error) {
	ids := slices.Clone(typed)
	for i, text := range typed {
		clean := input.Clean(text)
		_, short := input.ParseShortID(text)
		_, notUUID := input.UUID(text)
		switch {
		case strings.HasPrefix(text, "id:"):
			ids[i] = eventID(text[len("id:"):]).String()
		case strings.HasPrefix(text, "row:") && isNumber(text[len("row:"):]):
			ids[i] = text[len("row:"):]
		case isNumber(clean):
			return nil, fmt.Errorf("%s is ambiguous: write id:%[1]s for the event's original id, or row:%[1]s for a row number", clean)
		case short && !strings.ContainsAny(clean, ".…"):
			return nil, fmt.Errorf("%s is ambiguous: write id:%[1]s for the event's original id, or %[1]s... or ...%[1]s for a part of a UUID", clean)
		case notUUID != nil && !short && clean != "":
			ids[i] = eventID(text).String()
		}
	}
	return ids, nil
}

func isNumber(text string) bool { return text != "" && strings.Trim(text, "0123456789") == "" }

// refuse returns a message in a form that every database can store without losing a byte.
// Its ID depends on the whole content, so that only a redelivery counts as a duplicate.
func refuse(e consumer.Event, cause string) consumer.Event {
	headers := map[string]string{}
	for name, value := range e.Headers {
		headers[wire.EncodeValue(name)] = wire.EncodeValue(value)
	}
	headers[headerTopic], headers[headerContentType] = wire.EncodeValue(cmp.Or(e.Topic, Topic)), wire.EncodeValue(e.ContentType)
	text, _ := json.Marshal(headers) // a map of strings cannot fail
	id := eventID(fmt.Sprintf("%s%x", text, sha256.Sum256(e.Payload)))
	if headerBytes(headers) > maxHeaders {
		e.Payload, headers = slices.Concat(text, []byte("\n"), e.Payload), map[string]string{headerTopic: Topic}
		cause += "; the first line of the payload holds the headers"
	}
	headers[headerRefused] = cause
	return consumer.Event{ID: id.String(), Topic: e.Topic, ContentType: "application/octet-stream", Headers: headers, Payload: e.Payload}
}

// maxRejections is the number of safer forms that a message has, if the database rejects its values.
const maxRejections = 1

// rowsOf returns the row of an event. The relay can load payloads of maxPayload bytes, and the
// database accepts maxStored. A payload beyond that is split into several dead letters.
func rowsOf(e consumer.Event, rejections, maxPayload, maxStored int) []dbapi.Row {
	id := e.Headers[headerID]
	switch {
	case e.Headers[headerRefused] != "":
		id = cmp.Or(wire.DecodeValue(id), e.ID)
	case len(e.Payload) > maxStored:
		e = refuse(e, fmt.Sprintf("the payload has %d bytes, and the database accepts %d", len(e.Payload), maxStored))
	case rejections > 0:
		e = refuse(e, "the database refused a value of the event (the log has its error)")
	}
	row := dbapi.Row{
		Event: outbox.Event{ID: eventID(id), Topic: Topic, Key: e.Key, Type: e.Type, ContentType: e.ContentType, Headers: e.Headers, Payload: e.Payload},
		Cause: e.Headers[headerRefused],
	}
	if row.Cause == "" && len(row.Payload) > maxPayload {
		row.Cause = fmt.Sprintf("the payload has %d bytes, and relay.memory admits %d (raise it, then retry the dead letter)", len(row.Payload), maxPayload)
	}
	if len(row.Payload) <= maxStored {
		return []dbapi.Row{row}
	}
	parts := slices.Collect(slices.Chunk(row.Payload, maxStored))
	rows := slices.Repeat([]dbapi.Row{row}, len(parts))
	for i, part := range parts {
		rows[i].Payload, rows[i].Cause = part, fmt.Sprintf("%s; part %d of %d", row.Cause, i+1, len(parts))
	}
	return rows
}
