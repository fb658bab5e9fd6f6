package state

import (
	"cmp"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/judge"
)

func CompareIDs(id driver.RowID, other driver.RowID) int {
	return cmp.Or(cmp.Compare(id.Hi, other.Hi), cmp.Compare(id.Lo, other.Lo))
}

func (it *Item) isDropped() bool { return it.Queue.Topic.Route.Adapter == routing.Drops }

func (it *Item) EventRef() EventRef {
	return EventRef{it.Row.ID, it.Row.EventID, it.Row.Generation, it.Row.Key}
}

func (it *Item) Standing() judge.Standing { return it.Dest.Judge.Standing(it.EventRef()) }

// IsRetry reports whether an event has failed before, or was held because others failed.
func (it *Item) IsRetry() bool { return ShowsFailure(&it.Row) || it.Standing().Rank > 0 }

func (it *Item) Result(err error) judge.Result[EventRef] {
	r := judge.Result[EventRef]{ID: it.EventRef(), Err: err, Attempted: it.Row.Attempts > 0, Failures: UncountedFailures(&it.Row)}
	switch {
	case err == nil:
		return r
	case errclass.Refused(err):
		r.Kind = judge.Refused
	case errclass.IsAmbiguous(err):
		r.Kind = judge.Ambiguous
	default:
		r.Kind = judge.Failed
	}
	r.RetryAfter, r.Halts = errclass.RetryDelay(err), errclass.WantsPause(err)
	r.Shared, r.Panicked = errclass.ClassOf(err) == errclass.ClassUnknown, errclass.Panicked(err)
	return r
}

// Item is a row in the buffer.
type Item struct {
	Row   driver.Row
	Queue *Queue
	Dest  *Destination
	Bytes int64
	Held  *HeldKey  // the held key among whose rows it counts, if any
	Added time.Time // when it was queued

	Confirmed bool // a fetch has shown that it is in the table (exclusion.go)
	Settling  bool // a settlement is removing it from the table
}

// Queue holds the waiting rows of one key, in order. A key is in at most one batch at a
// time, so its queue is not ready while sending is above 0. A row with an empty key has a
// queue of its own, which is in no map.
type Queue struct {
	Key     driver.Key
	Topic   *Topic
	Dest    *Destination // of its first row
	Waiting []*Item
	Sending int
	Ready   bool // it is in dest.ready or dest.retries
	Held    bool // its rows are already held in the store
}

// IsEvent reports whether a probed row is the same event.
func IsEvent(r *driver.Row, probed driver.Ref) bool {
	return probed.EventID == r.EventID && (probed.Created.IsZero() || probed.Created.Equal(r.Created))
}

// HeldKey exists while this relay works on a key, and not while the key only waits in the
// store. While it exists, no fetched row of the key is sent.
type HeldKey struct {
	Key      driver.Key
	Pending  int // settlements that decide about its rows and have not committed
	Items    int // its rows in the buffer
	Reading  bool
	Queued   bool // it is in toRead
	WantRead bool
}
