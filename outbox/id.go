package outbox

import (
	"crypto/rand"
	"encoding/binary"
	"sync/atomic"
	"time"
	"uuid"
)

// ID identifies an event for ever: a UUID, version 7 where NewID makes it. It
// never changes on a retry or a replay, so consumers recognise repeats by it.
type ID [16]byte

// newest is the time part of the last ID that NewID gave out. It is the one
// mutable variable of the package: ids are monotonic within the process only if
// every caller in the process shares it.
var newest atomic.Uint64

// NewID returns a UUID version 7 (RFC 9562): 48 bits of milliseconds, 12 bits
// of the millisecond's fraction, 62 random bits. Within a process every ID is
// greater than all that were returned before, also when the clock stands still
// or is set back. It is safe for concurrent use.
//
// The order of ids is a convenience for people and indexes. The order of events
// is the order of the rows, never that of the ids.
func NewID() ID { return newID(time.Now()) }

// newID is not uuid.NewV7, whose ids fall when the clock is set back.
func newID(now time.Time) ID {
	stamp := nextStamp(now)
	var id ID
	// The top 48 bits are the milliseconds, the low 12 the fraction.
	binary.BigEndian.PutUint64(id[:8], stamp>>12<<16|stamp&0xfff)
	rand.Read(id[8:])
	id[6] = id[6]&0x0f | 0x70 // version 7
	id[8] = id[8]&0x3f | 0x80 // RFC 9562 variant
	return id
}

// nextStamp returns milliseconds<<12 | fraction, greater than any before.
func nextStamp(now time.Time) uint64 {
	ms := max(now.UnixMilli(), 0)
	fraction := uint64(now.Nanosecond()%int(time.Millisecond)) << 12 / uint64(time.Millisecond)
	stamp := uint64(ms)<<12 | fraction
	for {
		last := newest.Load()
		next := max(stamp, last+1)
		if newest.CompareAndSwap(last, next) {
			return next
		}
	}
}

// ParseID reads the 36 characters of a UUID of any version, in either case:
// xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx.
func ParseID(s string) (ID, error) {
	id, err := uuid.Parse(s)
	if err != nil || len(s) != 36 { // uuid reads other spellings too
		return ID{}, errMalformedID
	}
	return ID(id), nil
}

// String returns the 36 lower-case characters that ParseID reads.
func (id ID) String() string { return uuid.UUID(id).String() }

// IsZero reports whether id is the zero ID, which stands for "not set".
func (id ID) IsZero() bool { return id == ID{} }

// MarshalText returns String's bytes, so that an ID is a string in JSON.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText reads what ParseID reads.
func (id *ID) UnmarshalText(text []byte) error {
	parsed, err := ParseID(string(text))
	if err != nil {
		return err
	}
	*id = parsed
	return nil
}
