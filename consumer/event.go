package consumer

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

// Event is what a handler applies.
type Event struct {
	// ID is the event's identity. It stays the same however often the event comes:
	// give it to what lies outside of the database, as the idempotency key of a
	// payment, for example. If another producer's id is no UUID, it is "<source> <id>".
	ID string
	// Source says which outbox it comes from: "postrider/<database>", or what its
	// route says.
	Source string
	// Topic is where it was received from: a topic, a subject, a queue.
	Topic string
	// Key orders: events of one key are handled one after the other.
	Key string
	// Type says what happened.
	Type string
	// ContentType is the media type of Payload; "" for a tombstone.
	ContentType string
	// Payload is what the writer wrote, byte for byte; nil is a tombstone.
	Payload []byte
	// Headers are the writer's own, with traceparent where there is a trace.
	Headers map[string]string
	// Properties has the rest of what the broker gave, as in [Delivery]. It may be nil.
	Properties map[string]string
	// SchemaVersion is the version of the payload's schema; 0 is none.
	SchemaVersion int
	// SubjectVersion is the version of what the event is about, after the change; 0 is
	// none.
	SubjectVersion int64
	// Created is when the writer inserted the event.
	Created time.Time
	// Replay is how often an operator has sent the event again; 0 is a first delivery.
	// A handler sees a replay only after the inbox has forgotten the event.
	Replay int
	// Attempt counts the tries of this process: 1, and more after a rejection. For a local
	// handler of a postrider.Service, it counts those of all processes.
	Attempt int
	// LastAttempt says that the event is not retried if this attempt fails.
	LastAttempt bool
}

// maxID is the length of the longest id that an inbox holds.
const maxID = 1024

// decode makes an event of a delivery. A message that is no event gets its fingerprint as
// its ID, by which the inbox and the dead letters recognize a redelivery. formerID is the ID
// that an older version has given the message, if that is another.
func (c *Consumer) decode(d *Delivery) (e Event, formerID string, err error) {
	e, err = c.cfg.Decode(*d)
	if err == nil && e.ID == "" {
		err = fmt.Errorf("empty id: %w", wire.ErrForeign)
	}
	qualified := e.Source + " " + e.ID // a source is a URI, and has no space
	switch {
	case c.cfg.IDsPerSource || e.Headers["webhook-id"] == qualified:
		e.ID = qualified
	case !c.ownDecode && needsSource(&e) && fitsInbox(qualified+inheritedMark):
		e.ID, formerID = qualified, e.ID
	}
	if err == nil && !fitsInbox(e.ID) {
		err = fmt.Errorf("id of %d bytes that an inbox cannot hold: %w", len(e.ID), wire.ErrForeign)
	}
	if err != nil {
		return Event{ID: fingerprint(d), Topic: d.Topic, ContentType: d.ContentType, Payload: d.Payload, Headers: d.Headers}, contentFingerprint(d), err
	}
	if e.Properties == nil {
		e.Properties = d.Properties
	}
	return e, formerID, nil
}

// needsSource reports whether another source may use the same id, as CloudEvents allows. A UUID is
// unique in the world, and so is an id of Postrider's.
func needsSource(e *Event) bool {
	_, notUUID := outbox.ParseID(e.ID)
	return notUUID != nil && e.Source != "" && !strings.HasPrefix(e.Source, "postrider/")
}

func fitsInbox(id string) bool { return len(id) <= maxID && id == storable(id) }

func decodeCloudEvent(d Delivery) (Event, error) {
	r, err := wire.Decode(d.Message)
	return Event{
		ID: r.Identity, Source: r.Source, Topic: d.Topic, Key: r.Key, Type: r.Type,
		ContentType: r.ContentType, Payload: r.Payload, Headers: r.Headers,
		SchemaVersion: r.SchemaVersion, SubjectVersion: r.SubjectVersion, Created: r.Created, Replay: r.Generation,
	}, err
}

// contentFingerprint is the fingerprint that versions up to the fourth release recorded.
func contentFingerprint(d *Delivery) string {
	return fingerprint(&Delivery{Message: d.Message, Topic: d.Topic})
}

// fingerprint covers all of a delivery that a redelivery leaves unchanged.
func fingerprint(d *Delivery) string {
	h := sha256.New()
	add := func(part string) {
		sum := sha256.Sum256([]byte(part))
		h.Write(sum[:])
	}
	add(d.Topic)
	add(d.ContentType)
	for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
		add(name)
		add(d.Headers[name])
	}
	sum := sha256.Sum256(d.Payload)
	h.Write(sum[:])
	if stable := property.Stable(d.Properties); d.Key+d.ID+d.Position+stable != "" {
		add(fmt.Sprintf("%x %x %x %d %s", d.Key, d.ID, d.Position, d.Time.UnixMicro(), stable))
	}
	return "sha256:" + hex.EncodeToString(h.Sum(nil))
}
