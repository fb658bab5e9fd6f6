package storeapi

import (
	"context"
	"time"
)

// Archiver is the part of a [Store] that lets relays repeat deliveries to a [driver.Locator].
type Archiver interface {
	// Archive does no I/O.
	Archive() Archive
}

// Archive is the history of an outbox, and the relays' checkpoints. The relay uses it beside the
// methods of its open store, and from several goroutines.
type Archive interface {
	// Update replaces a broker's checkpoint with the result of change, atomically. A checkpoint is
	// an ASCII text of less than 64 KiB, and empty at first. change gets the database's time, and
	// may be called again after a conflict. The error wraps [errors.ErrUnsupported] if a missing
	// table or privilege is in the way.
	Update(ctx context.Context, broker string, change func(checkpoint string, now time.Time) string) error
	// Position is what Recall needs to find a delivered event besides the time. It is 0 if the
	// time suffices. It does no I/O.
	Position(ref Ref) int64
	// Recall calls each with the delivered events that q selects, in the order of each key. It may
	// add events that were delivered at other times. If some are no longer there, or may not be,
	// it goes on with the rest and says why in missing. The first error of each ends the call.
	Recall(ctx context.Context, q RecallQuery, each func(Row) error) (missing string, err error)
}

// RecallQuery selects delivered events.
type RecallQuery struct {
	// Since and Until bound when the delivery was recorded, by the database's clock.
	Since, Until time.Time
	// Lowest is the lowest [Archive.Position] of the events.
	Lowest int64
	// Topic reports whether a topic's events are wanted.
	Topic func(name string) bool
}
