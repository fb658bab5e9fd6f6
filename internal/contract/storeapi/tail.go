package storeapi

import (
	"context"
	"errors"
	"time"
)

// Tailer is implemented by a [Store] that can follow its database's log:
// relay.Database.Read. The log is a hint, like a wake-up: losing it loses no event.
type Tailer interface {
	// Tail reads the log from now on, until ctx is done or that fails; the error says
	// why, and its errclass.Trouble labels a metric. It waits for nobody to take what it has
	// read, and leaves nothing on the server when it ends. The relay runs one at a time.
	Tail(ctx context.Context, t Tail) error
}

// DefaultTailer is a [Tailer] whose log needs no setup, and costs the database no more than
// polling does. relay.ReadAuto tails it.
type DefaultTailer interface {
	Tailer
	// TailsByDefault only marks the store.
	TailsByDefault()
}

// Tail is what a [Tailer] is given. All fields are required. The functions return
// soon, and are not called after Tailer.Tail has returned.
type Tail struct {
	// Bytes bounds the rows that were read and not yet taken. Above it they are
	// dropped, which is a gap.
	Bytes int64
	// Timeout is how long either end may be silent before the other gives it up.
	Timeout time.Duration
	// Waiting is told what the start waits for, if that takes long.
	Waiting func(why error)
	// Started is called once, when the log is being read. The stream is nil where the
	// store cannot make events of the log, and only rings.
	Started func(Stream)
	// Ring is called after each commit that inserted rows. A store that cannot read the log
	// may call it without Started, whenever rows may have come.
	Ring func()
}

// Stream holds the rows that a [Tailer] has read: all that take a place in the order,
// by an insert, a replay or a promotion. The relay compares streams with ==.
type Stream interface {
	// Next takes the first rows out of the stream, in commit order, and looks them up in
	// one snapshot of the table. A row whose transaction is not visible there stays in the
	// stream; one that is gone, held or scheduled is dropped. After an error, rows may be missing.
	//
	// A store whose log describes snapshots needs no look-up, and may order the rows as a fetch
	// does. It must still return no row that was committed after a pause that it has not reported.
	//
	// The relay runs it in the place of a Fetch, never beside one.
	Next(ctx context.Context, q StreamQuery) (Tailed, error)
}

// StreamQuery has those fields of a [FetchQuery] that apply to [Stream.Next].
type StreamQuery struct {
	Rows           int
	Bytes          int64
	WithoutRecords bool
}

// Tailed is the result of [Stream.Next].
type Tailed struct {
	// Of Fetched count Rows, Closed, More, Paused, Now, and Next for the scheduled rows
	// that were dropped. Now is zero if nothing was looked up; Paused says nothing then.
	Fetched
	// Gap says that the stream lacks rows: from before its start, dropped, or updated since.
	// It is said, with no rows, up to and including the first call that finds all their
	// transactions visible, so that the next fetch sees them, or else until a fetch has seen them.
	Gap bool
	// Waiting says that a transaction is not visible yet. Nothing rings when it is.
	Waiting bool
}

// ErrPollingOnly is wrapped by the error of a store's Listen or Tail if its kind of server can only
// be polled. That is no fault, unless tail mode was asked for.
var ErrPollingOnly = errors.New("can only be polled")
