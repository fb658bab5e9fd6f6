package fetch

import (
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/poll"
)

// StreamPacer decides, while the log is tailed, whether the next read is a fetch or comes
// from the log stream. It owns the stream and the times of both kinds of read.
//
// PostgreSQL and MySQL both log a commit before queries can see it, for example while it waits
// for a synchronous standby. A relay that ignored the log up to the position of its last query
// would therefore miss events. A relay that sent straight from the log could not remove the
// invisible row, and would repeat it. So each streamed row is looked up in the table, to check
// that it is visible, unchanged, and neither held nor paused. This costs a round trip, but needs
// no stored position and no cache of held or paused keys. The stream carries only inserts, so a
// scheduled row is reinserted when it becomes due. MongoDB's stream has only what queries can
// see, so its store continues the last fetch instead ([FetchQuery].Tailing).
//
// A fetch is always correct. Two rules make a read of the stream correct too:
//
//   - No row is sent twice or too early. The store looks up each row of the stream by its
//     id, so the read describes one snapshot and passes through a view, as a fetch does.
//   - No row overtakes an earlier row of its key. The stream is read only while it is in
//     step, which means that every row that a fetch could bring is still ahead in it.
//
// A fetch brings the stream in step, and a gap ends that:
//
//	             a fetch, sent after the last gap, left nothing behind
//	out of step ───────────────────────────────────────────────────────► in step
//	            ◄───────────────────────── a gap ───────────────────────
//
// A gap is anything that may leave a row in the table only: the stream began, overflowed or
// failed; rows were dropped from the buffer or from a reply; a key was held; or the excluded
// topics changed. A needless gap costs one fetch. A backlog needs no mode of its own: its
// fetches are full, so the stream stays out of step until the backlog is gone.
//
// In step, a fetch is still sent every sweep_interval, for what the log does not tell. If
// that fetch finds rows, the stream may be late. Fetches then continue at the pace of polling
// until the stream is first again.
type StreamPacer struct {
	*env.Env
	Poller  *poll.Poller
	Changes *buffer.Changes

	source    driver.Stream // nil if there is none, or if the log only notifies
	excluded  []string      // the topics that the last read excluded, sorted
	readAt    time.Time     // when to read the stream without a notification; zero for never
	waits     int           // consecutive reads that met a transaction which was not visible yet
	gapOpen   bool          // the last read said that its gap cannot be closed yet
	more      bool          // the last read left rows in the stream
	hadTurn   bool          // the last read came from the stream
	lastRead  time.Time
	pollUntil time.Time // set when a fetch was ahead of the stream
	nextScan  time.Time // the earliest time for a fetch without floors
}

const (
	// Without a linger time, reads are gatherTime apart from gatherRows a second on. Below
	// that rate no timer delays an event: the shortest takes about a millisecond.
	gatherRows = 1500
	gatherTime = time.Millisecond
)

// Attach switches to another stream, or to none. A new stream begins out of step.
func (s *StreamPacer) Attach(source driver.Stream) {
	*s = StreamPacer{Env: s.Env, Poller: s.Poller, Changes: s.Changes, source: source}
	s.Changes.Gap()
	s.Poller.FetchSoon()
}

// NextRead returns when the stream or the table must be read.
func (s *StreamPacer) NextRead(failing bool, now time.Time) time.Time {
	switch p := s.Poller; {
	case p.Urgent():
		return now
	case p.Soon:
		return p.Budget.Spent.Next()
	case failing: // notifications must not undo the back-off
		return p.NextFetch
	case s.more && s.Changes.InStep:
		return now
	case !s.Changes.InStep && !p.Budget.Allows(now): // the read would be a fetch
		return p.Budget.Spent.Next()
	case p.Notified && p.Pacer.Gather(now) > 0:
		return s.lastRead.Add(p.Pacer.Gather(now))
	case p.Notified && p.Pacer.Rate(now) >= gatherRows:
		return s.lastRead.Add(gatherTime)
	case p.Notified:
		return now
	case s.Changes.InStep && !s.readAt.IsZero():
		return backoff.Earliest(s.readAt, p.NextFetch)
	}
	return s.Poller.NextFetch
}

// BeginRead sorts the excluded topics, and reports whether the read comes from the stream.
// While fetches are always due, the two take turns, or the stream could never be first again.
func (s *StreamPacer) BeginRead(excluded []string, now time.Time) bool {
	slices.Sort(excluded)
	if !slices.Equal(excluded, s.excluded) {
		s.Changes.Gap()
	}
	s.excluded, s.lastRead, s.more = excluded, now, false
	s.Poller.TakeNotification(now)
	usable := s.Changes.InStep && !s.Poller.Soon && !(s.gapOpen && now.Before(s.readAt))
	s.hadTurn = usable && (!s.hadTurn || now.Before(s.Poller.NextFetch))
	return s.hadTurn
}

// needsScan reports whether the next fetch must do without floors. A fetch with floors may
// miss a topic, so it cannot bring the stream in step.
func (s *StreamPacer) needsScan(now time.Time) bool {
	return s.source != nil && !s.Changes.InStep && !now.Before(s.nextScan)
}

// Streamed is told of a read of the stream, of which taken rows entered the buffer.
func (s *StreamPacer) Streamed(t driver.Tailed, taken int, now time.Time) {
	s.Poller.Streamed(taken, t.Next, now)
	if taken > 0 {
		s.pollUntil = time.Time{}
		s.relyOnStream(now)
	}
	if t.Gap {
		s.Changes.Gap()
		s.Poller.FetchWithinBudget() // in some stores, each update is a gap
	}
	s.gapOpen, s.readAt = t.Gap && t.Waiting, time.Time{}
	if t.Waiting { // at once the first time: a commit is visible microseconds after it is logged
		s.readAt = now.Add(min(cadence.Shortest<<min(s.waits, 20)-cadence.Shortest, s.DB.PollInterval))
		s.waits++
	} else {
		s.waits = 0
	}
	if s.more = t.More; s.more {
		s.readAt = now
	}
}

// Fetched is told of a fetch, of which taken rows entered the buffer.
func (s *StreamPacer) Fetched(v *buffer.View, more bool, taken int, now time.Time) {
	if s.source == nil {
		return
	}
	if more {
		s.Changes.Gap()
	}
	if v.Query.Floors == nil {
		s.Changes.Scanned(v)
		s.nextScan = now.Add(poll.ScanRest * now.Sub(v.Sent))
	}
	if taken > 0 {
		s.pollUntil = now.Add(s.DB.PollInterval)
	}
	if s.readAt.IsZero() { // the fetch may have consumed the notification of a row that it could not see
		s.readAt = now
	}
	s.Poller.Swept(now)
	s.relyOnStream(now)
}

func (s *StreamPacer) relyOnStream(now time.Time) {
	if s.Changes.InStep && !now.Before(s.pollUntil) {
		s.Poller.WaitForSweep()
	}
}
