package attempt

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/postrider/postrider/internal/protocol/property"
	"github.com/postrider/postrider/internal/receive/received"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/wire"
)

// InheritedMark is appended to a former id once a message has inherited its entry.
const InheritedMark = " inherited"

// maxID is the length of the longest id that an inbox holds.
const maxID = 1024

// Decode makes an event of a delivery. A message that is no event gets its fingerprint as
// its ID, by which the inbox and the dead letters recognize a redelivery. formerID is the ID
// that an older version has given the message, if that is another.
func (a *Attempts) Decode(d *received.Delivery) (e received.Event, formerID string, err error) {
	decode := a.cfg.Decode
	if decode == nil {
		decode = decodeCloudEvent
	}
	e, err = decode(*d)
	if err == nil && e.ID == "" {
		err = fmt.Errorf("empty id: %w", wire.ErrForeign)
	}
	qualified := e.Source + " " + e.ID // a source is a URI, and has no space
	switch {
	case a.cfg.IDsPerSource || e.Headers["webhook-id"] == qualified:
		e.ID = qualified
	case a.cfg.Decode == nil && needsSource(&e) && fitsInbox(qualified+InheritedMark):
		e.ID, formerID = qualified, e.ID
	}
	if err == nil && !fitsInbox(e.ID) {
		err = fmt.Errorf("id of %d bytes that an inbox cannot hold: %w", len(e.ID), wire.ErrForeign)
	}
	if err != nil {
		return received.Event{ID: fingerprint(d), Topic: d.Topic, ContentType: d.ContentType, Payload: d.Payload, Headers: d.Headers}, contentFingerprint(d), err
	}
	if e.Properties == nil {
		e.Properties = d.Properties
	}
	return e, formerID, nil
}

// needsSource reports whether another source may use the same id, as CloudEvents allows. A UUID is
// unique in the world, and so is an id of Postrider's.
func needsSource(e *received.Event) bool {
	_, notUUID := outbox.ParseID(e.ID)
	return notUUID != nil && e.Source != "" && !strings.HasPrefix(e.Source, "postrider/")
}

func fitsInbox(id string) bool {
	return len(id) <= maxID && utf8.ValidString(id) && !strings.Contains(id, "\x00")
}

func decodeCloudEvent(d received.Delivery) (received.Event, error) {
	r, err := wire.Decode(d.Message)
	return received.Event{
		ID: r.Identity, Source: r.Source, Topic: d.Topic, Key: r.Key, Type: r.Type,
		ContentType: r.ContentType, Payload: r.Payload, Headers: r.Headers,
		SchemaVersion: r.SchemaVersion, SubjectVersion: r.SubjectVersion, Created: r.Created, Replay: r.Generation,
	}, err
}

// contentFingerprint is the fingerprint that versions up to the fourth release recorded.
func contentFingerprint(d *received.Delivery) string {
	return fingerprint(&received.Delivery{Message: d.Message, Topic: d.Topic})
}

// fingerprint covers all of a delivery that a redelivery leaves unchanged.
func fingerprint(d *received.Delivery) string {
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
