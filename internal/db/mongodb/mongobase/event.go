package mongobase

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/outbox"
)

// IDOf returns the row number of a seq. The server keeps the increment below 2^31, so the number
// is a positive int64 in the order of seq, also after 2038.
func IDOf(seq bson.Timestamp) storeapi.RowID { return storeapi.IntID(int64(seq.T)<<31 | int64(seq.I)) }

// SeqOf is the inverse of [IDOf].
func SeqOf(id storeapi.RowID) bson.Timestamp {
	return bson.Timestamp{T: uint32(id.Lo >> 31), I: uint32(id.Lo & math.MaxInt32)}
}

// UUID returns an event id as it is stored.
func UUID(id outbox.ID) bson.Binary { return bson.Binary{Subtype: bson.TypeBinaryUUID, Data: id[:]} }

// Match returns the filter for exactly the document that ref names.
func Match(ref storeapi.Ref) bson.M {
	return bson.M{"seq": SeqOf(ref.ID), "event_id": UUID(ref.EventID), "generation": Generation(ref.Generation)}
}

// Generation returns the condition for a generation. Writers leave the first one out.
func Generation(n int) any {
	if n == 0 {
		return bson.M{"$in": bson.A{nil, 0}}
	}
	return n
}

// Event is a document of the outbox, of the history or of the dead letters.
//
// A writer sets seq, event_id, lane, topic, key, payload, content_type, type, schema_version,
// subject_version, headers, available_at and created_at. The other fields are absent until a
// relay or an operator sets them:
//
//	generation             how often the event was replayed
//	first_delivered_at,    the first delivery of an event that was replayed
//	first_id
//	held, retry_at         as in SQL; a held document always has the field key
//	attempts, last_error,  as in SQL
//	failures
//	queued_at              when a scheduled or replayed event took its place; without it, the
//	                       time in seq counts
//	scheduled              true for an event that waits for available_at outside [IndexHot]
//	malformed              the original values of the fields that a relay had to replace
//
// In the history and the dead letters, headers is [OmittedHeaders] if the content is gone.
type Event struct {
	// Row.Flaw says what is wrong with the document, if anything is.
	storeapi.Row
	Held  storeapi.Held
	Retry time.Time
	// Lane is the stored lane, or -1.
	Lane int
	// Omitted says that payload and headers were erased or not kept.
	Omitted bool
	// Ended is delivered_at or died_at.
	Ended        time.Time
	Class, Cause string
	// FirstDelivered and FirstID are first_delivered_at and first_id.
	FirstDelivered time.Time
	FirstID        int64
	// Broken lists the fields with which the document cannot be found, ordered or settled.
	Broken []string
	// Parked says that the document has the field scheduled.
	Parked bool

	inserted   time.Time // created_at within the second of seq, by default the end of that second
	placed     bool      // it has queued_at
	failures   string
	identified bool // it has a valid event_id
}

// Unpromoted reports whether the event is scheduled and has not yet been given its place.
//
// An available_at that had passed at the insert schedules nothing. The time in seq can be ahead of
// the clock, so it alone never makes an event due.
func (e *Event) Unpromoted(now time.Time) bool {
	return e.Held == "" && (e.Parked || !e.placed && !e.Available.IsZero() && (e.Available.After(e.inserted) || e.Available.After(now)))
}

// Oversized is the cause for a document that has no room for a cause of its own.
const Oversized = "its document is too close to MongoDB's limit of 16 MiB"

// OmittedHeaders replaces the headers of an event whose payload was erased or not kept.
const OmittedHeaders = "omitted"

const maxHeaders = 1 << 20

// Decode reads a document, or some of its fields. It accepts any document, and the result shares
// no memory with it. Only [Event.Verify] finds required fields that are missing.
func Decode(doc bson.Raw) (e Event) {
	e.Lane, e.ContentType = -1, "application/json"
	var created, queued time.Time
	for rest := doc[min(4, len(doc)):]; len(rest) > 1; {
		element, next, ok := bsoncore.ReadElement(rest)
		if !ok {
			e.flaw("its document is not valid BSON")
			break
		}
		rest = next
		v, err := element.ValueErr()
		if err != nil {
			e.flaw("its document is not valid BSON")
			break
		}
		switch name := element.KeyBytes(); string(name) {
		case "created_at":
			created, _ = date(v)
		case "queued_at":
			queued, e.placed = date(v)
			e.require(e.placed || v.Type == bsoncore.TypeNull, "queued_at")
		default:
			if !e.readIdentity(name, v) && !e.readContent(name, v) {
				e.readState(name, v)
			}
		}
	}
	// The time in seq is cut to the second. The writer's clock adds the milliseconds if it agrees.
	e.Queued, e.Created = e.inserted, cmp.Or(created, e.inserted)
	if created.Unix() == e.inserted.Unix() {
		e.Queued, e.inserted = created, created
	} else if created.IsZero() || created.After(e.inserted) {
		e.inserted = e.inserted.Add(999 * time.Millisecond)
	}
	if e.placed {
		e.Queued = queued
	}
	return e
}

func (e *Event) readIdentity(name []byte, v bsoncore.Value) (known bool) {
	var ok bool
	switch string(name) {
	case "seq":
		var seq bson.Timestamp
		if seq.T, seq.I, ok = v.TimestampOK(); ok && seq.T > 0 && seq.I <= math.MaxInt32 {
			e.ID, e.inserted = IDOf(seq), time.Unix(int64(seq.T), 0).UTC()
		}
	case "event_id":
		subtype, data, _ := v.BinaryOK()
		if e.require(subtype == bson.TypeBinaryUUID && len(data) == len(e.EventID), "event_id") {
			e.EventID, e.identified = outbox.ID(data), true
		}
	case "generation":
		n, ok := whole(v, math.MaxInt32)
		e.Generation = int(n)
		e.require(ok, "generation")
	case "topic":
		if topic, _ := v.StringValueOK(); len(topic) <= 255 {
			e.Topic = topic
		}
	case "key":
		key, ok := v.StringValueOK()
		if e.require(ok && len(key) <= 1024, "key") {
			e.Key.Key = key
		}
	case "lane":
		if n, ok := whole(v, 255); ok && v.Type != bsoncore.TypeNull {
			e.Lane = int(n)
		}
	case "available_at":
		e.Available, ok = date(v)
		e.require(ok || v.Type == bsoncore.TypeNull, "available_at")
	default:
		return false
	}
	return true
}

func (e *Event) readContent(name []byte, v bsoncore.Value) (known bool) {
	ok := true
	switch string(name) {
	case "payload":
		if _, data, isBinary := v.BinaryOK(); isBinary {
			e.Payload = append([]byte{}, data...)
		} else if text, isText := v.StringValueOK(); isText {
			e.Payload = append([]byte{}, text...)
		} else {
			ok = false
		}
	case "headers":
		text, _ := v.StringValueOK()
		ok, e.Omitted = e.readHeaders(v), text == OmittedHeaders
	case "type":
		e.Type, ok = v.StringValueOK()
	case "content_type":
		if v.Type != bsoncore.TypeNull {
			e.ContentType, ok = v.StringValueOK()
		}
	case "schema_version":
		var n int64
		n, ok = whole(v, math.MaxInt32)
		e.SchemaVersion = int(n)
	case "subject_version":
		e.SubjectVersion, ok = whole(v, math.MaxInt64)
	default:
		return false
	}
	if !ok && v.Type != bsoncore.TypeNull {
		e.flaw(Malformed(string(name)))
	}
	return true
}

func (e *Event) readHeaders(v bsoncore.Value) bool {
	doc, ok := v.DocumentOK()
	if len(doc) > maxHeaders {
		e.flaw("its headers are larger than 1 MiB")
		return true
	}
	elements, err := doc.Elements()
	if !ok || err != nil {
		return false
	}
	for _, element := range elements {
		value, ok := element.Value().StringValueOK()
		if !ok {
			e.Headers = nil
			return false
		}
		if e.Headers == nil {
			e.Headers = make(map[string]string, len(elements))
		}
		e.Headers[element.Key()] = value
	}
	return true
}

func (e *Event) readState(name []byte, v bsoncore.Value) {
	switch string(name) {
	case "held":
		text, _ := v.StringValueOK()
		if e.Held = storeapi.Held(text); v.Type != bsoncore.TypeNull && e.Held != storeapi.HeldRetry && e.Held != storeapi.HeldBehind {
			e.Held = storeapi.HeldBlocked
		}
		e.require(v.Type != bsoncore.TypeNull, "held")
		if v.Type == bsoncore.TypeBoolean {
			e.LastError = cmp.Or(e.LastError, "the event cannot be sent: "+Oversized)
		}
	case "retry_at":
		e.Retry, _ = date(v)
	case "attempts":
		n, _ := whole(v, math.MaxInt32)
		e.Attempts = int(n)
	case "last_error":
		e.LastError, _ = v.StringValueOK()
		e.Failures = storeapi.DecodeFailures(e.LastError, e.failures)
	case "failures": // the two fields come in either order
		e.failures, _ = v.StringValueOK()
		e.Failures = storeapi.DecodeFailures(e.LastError, e.failures)
	case "scheduled":
		e.Parked = v.Type != bsoncore.TypeNull
	case "malformed":
		e.flaw(`it still has the field "malformed", with the values that were not valid`)
	case "delivered_at", "died_at":
		e.Ended, _ = date(v)
	case "first_delivered_at":
		e.FirstDelivered, _ = date(v)
	case "first_id":
		e.FirstID, _ = v.Int64OK()
	case "cause_class":
		e.Class, _ = v.StringValueOK()
	case "cause":
		e.Cause, _ = v.StringValueOK()
	}
}

// Verify completes Broken and Flaw for a document of the outbox of which all identifying fields
// were read. It checks the lane, which no validator can compute.
func (e *Event) Verify() {
	e.require(e.ID != storeapi.RowID{}, "seq")
	e.require(e.identified, "event_id")
	e.require(e.Topic != "", "topic")
	if lane := int(storeapi.LaneOf(e.Key.Key, e.EventID)); e.Lane != lane {
		e.flaw(fmt.Sprintf("its lane must be %d, the first byte of the SHA-256 of its key, or of its event_id if the key is empty", lane))
	}
}

func (e *Event) require(ok bool, field string) bool {
	if !ok && !slices.Contains(e.Broken, field) {
		e.Broken = append(e.Broken, field)
		e.flaw(Malformed(field))
	}
	return ok
}

func (e *Event) flaw(text string) { e.Flaw = cmp.Or(e.Flaw, text) }

// Malformed says what a field must be.
func Malformed(field string) string {
	return "its field " + field + " is not " + map[string]string{
		"seq": "a timestamp that the server has filled in", "event_id": "a UUID (binary subtype 4)",
		"topic": "a string of 1 to 255 bytes", "key": "a string of at most 1024 bytes",
		"payload": "binary data, a string or null", "headers": "a document of strings",
		"type": "a string", "content_type": "a string", "available_at": "a date",
		"schema_version": "an integer from 0 to 2147483647", "subject_version": "an integer of at least 0",
		"generation": "as a relay sets it", "queued_at": "as a relay sets it", "held": "as a relay sets it",
	}[field]
}

// date reads a date. The zero time means "none" to the relay, so that instant moves by a millisecond.
func date(v bsoncore.Value) (time.Time, bool) {
	ms, ok := v.DateTimeOK()
	if !ok {
		return time.Time{}, false
	}
	if ms == (time.Time{}).UnixMilli() {
		ms++
	}
	return time.UnixMilli(ms).UTC(), true
}

// whole reads an integer from 0 to most. Null is 0.
func whole(v bsoncore.Value, most int64) (int64, bool) {
	n, ok := v.AsInt64OK()
	if f, isDouble := v.DoubleOK(); isDouble && (f != math.Trunc(f) || f >= math.MaxInt64) {
		ok = false
	}
	if !ok || n < 0 || n > most {
		return 0, v.Type == bsoncore.TypeNull
	}
	return n, true
}

// Rewrite returns a copy of a document without the dropped fields, and with the given fields in
// place of those of the same names. The given fields come first, so give _id first.
func Rewrite(doc bson.Raw, set bson.D, drop ...string) (bson.Raw, error) {
	first, err := bson.Marshal(set)
	if err != nil {
		return nil, err
	}
	elements, err := bsoncore.Document(doc).Elements()
	if err != nil {
		return nil, errors.New("a document is not valid BSON")
	}
	start, out := bsoncore.AppendDocumentStart(make([]byte, 0, len(first)+len(doc)))
	out = append(out, first[4:len(first)-1]...)
	for _, element := range elements {
		name := element.KeyBytes()
		if !slices.ContainsFunc(set, func(e bson.E) bool { return e.Key == string(name) }) &&
			!slices.ContainsFunc(drop, func(d string) bool { return d == string(name) }) {
			out = append(out, element...)
		}
	}
	return bsoncore.AppendDocumentEnd(out, start)
}
