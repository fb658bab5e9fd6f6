package cadence

import (
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/instant"
)

// Stream decides, while the log is tailed, when the next read is due and whether it is a fetch or
// comes from the log stream.
//
// PostgreSQL and MySQL both log a commit before queries can see it, for example while it waits
// for a synchronous standby. A relay that ignored the log up to the position of its last query
// would therefore miss events. A relay that sent straight from the log could not remove the
// invisible row, and would repeat it. So each streamed row is looked up in the table, to check
// that it is visible, unchanged, and neither held nor paused. This costs a round trip, but needs
// no stored position and no cache of held or paused keys. The stream carries only inserts, so a
// scheduled row is reinserted when it becomes due. MongoDB's stream has only what queries can
// see, so its store continues the last fetch instead ([storeapi.FetchQuery].Tailing).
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
type Stream struct {
	schedule *Schedule

	attached  bool      // false also if the log only notifies
	excluded  []string  // the topics that the last read excluded, sorted
	readAt    time.Time // when to read the stream without a notification; zero for never
	waits     int       // consecutive reads that met a transaction which was not visible yet
	gapOpen   bool      // the last read said that its gap cannot be closed yet
	more      bool      // the last read left rows in the stream
	hadTurn   bool      // the last read came from the stream
	lastRead  time.Time
	pollUntil time.Time // set when a fetch was ahead of the stream
	nextScan  time.Time // the earliest time for a fetch without floors
}

const (
	// Without a linger time, reads are gatherTime apart from gatherRows a second on. Below
	// that rate no timer delays an event: the shortest takes about a millisecond.
	gatherRows = 1500
	gatherTime = time.Millisecond
	// ScanRest is how many times as long as a read without floors took the next one waits.
	ScanRest = 10
)

// Switch is told that there is another stream, or none. A new stream begins out of step.
func (t *Stream) Switch(attached bool, now time.Time) {
	*t = Stream{schedule: t.schedule, attached: attached}
	t.schedule.Note(streamSwitched, now)
}

// InStep reports whether every row that a fetch could bring is still ahead in the stream.
func (t *Stream) InStep() bool { return t.schedule.inStep }

// NextRead returns when the stream or the table must be read. failing says that the last fetch failed.
func (t *Stream) NextRead(failing bool, now time.Time) time.Time {
	switch s := t.schedule; {
	case s.Urgent():
		return now
	case s.Requested():
		return s.budget.Next()
	case failing: // notifications must not undo the back-off
		return s.nextFetch
	case t.more && s.inStep:
		return now
	case !s.inStep && now.Before(s.budget.Next()): // the read would be a fetch
		return s.budget.Next()
	case s.notified && s.pacer.Gather(now) > 0:
		return t.lastRead.Add(s.pacer.Gather(now))
	case s.notified && s.pacer.Rate(now) >= gatherRows:
		return t.lastRead.Add(gatherTime)
	case s.notified:
		return now
	case s.inStep && !t.readAt.IsZero():
		return instant.Earlier(t.readAt, s.nextFetch)
	default:
		return s.nextFetch
	}
}

// BeginRead sorts the excluded topics, and reports whether the read comes from the stream.
// While fetches are always due, the two take turns, or the stream could never be first again.
func (t *Stream) BeginRead(excluded []string, now time.Time) bool {
	s := t.schedule
	slices.Sort(excluded)
	if !slices.Equal(excluded, t.excluded) {
		s.Note(RowsLeftBehind, now)
	}
	t.excluded, t.lastRead, t.more = excluded, now, false
	if s.notified {
		s.saw(0, now) // if a fetch does not see the row yet, the next follows soon
	}
	s.notified = false
	awaitsCommit := t.gapOpen && now.Before(t.readAt)
	usable := s.inStep && !s.Requested() && !awaitsCommit
	t.hadTurn = usable && (!t.hadTurn || now.Before(s.nextFetch))
	return t.hadTurn
}

// BeginFetch completes the query of a read that does not come from the stream. Beside a stream, it
// counts as a sweep only if it succeeds.
func (t *Stream) BeginFetch(q *storeapi.FetchQuery, now time.Time) {
	s := t.schedule
	if !t.attached {
		s.choosePeek(q, now)
		return
	}
	q.Tailing, q.Sweep = true, s.inStep && !s.Requested()
	s.requested = asScheduled
}

// NeedsScan reports whether the next fetch must do without floors. A fetch with floors may
// miss a topic, so it cannot bring the stream in step.
func (t *Stream) NeedsScan(now time.Time) bool {
	return t.attached && !t.schedule.inStep && !now.Before(t.nextScan)
}

// Streamed is told of a read of the stream, of which taken rows entered the buffer.
func (t *Stream) Streamed(read *storeapi.Tailed, taken int, now time.Time) {
	s, due := t.schedule, now.Add(read.Next)
	if read.Next > 0 && (s.dueAt.IsZero() || due.Before(s.dueAt)) {
		s.dueAt = due
		s.fetchBy(due)
	}
	if taken > 0 {
		s.saw(taken, now)
		t.pollUntil = time.Time{}
		t.waitForSweep(now)
	}
	if read.Gap {
		s.Note(streamHasGap, now)
	}
	t.gapOpen, t.more, t.readAt = read.Gap && read.Waiting, read.More, time.Time{}
	if read.Waiting { // at once the first time: a commit is visible microseconds after it is logged
		t.readAt = now.Add(min(Shortest<<min(t.waits, 20)-Shortest, s.cfg.Poll))
		t.waits++
	} else {
		t.waits = 0
	}
	if t.more {
		t.readAt = now
	}
}

// fetched brings the stream in step if the fetch has seen the whole table, and no gap has occurred
// since it was sent.
func (t *Stream) fetched(r Result, now time.Time) {
	s := t.schedule
	if !t.attached {
		return
	}
	if r.Reply.More {
		s.Note(RowsLeftBehind, now)
	}
	if r.Query.Floors == nil {
		s.inStep = r.Version.gaps == s.version.gaps
		t.nextScan = now.Add(ScanRest * now.Sub(r.Sent))
	}
	if r.Taken > 0 {
		t.pollUntil = now.Add(s.cfg.Poll)
	}
	if t.readAt.IsZero() { // the fetch may have consumed the notification of a row that it could not see
		t.readAt = now
	}
	s.lastFull = now
	t.waitForSweep(now)
}

// waitForSweep delays the next fetch until the sweep, if the relay can rely on the stream.
func (t *Stream) waitForSweep(now time.Time) {
	if s := t.schedule; s.inStep && !now.Before(t.pollUntil) {
		s.waitUntil(s.lastFull.Add(s.cfg.Sweep))
	}
}
