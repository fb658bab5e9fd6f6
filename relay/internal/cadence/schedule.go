package cadence

import (
	"cmp"
	"time"

	"github.com/postrider/postrider/internal/contract/pace"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/text/instant"
	"github.com/postrider/postrider/relay/internal/backoff"
)

// Settings are those of one database.
type Settings struct {
	Linger time.Duration // 0 for the default, and negative for none
	Poll   time.Duration
	Sweep  time.Duration
	Drain  bool       // the run is a Drain, which neither peeks nor keeps to the budget
	Relays func() int // the number of relays that read the outbox
}

// Schedule owns the time of the next fetch, and decides whether it is a peek.
type Schedule struct {
	cfg    Settings
	pacer  Pacer // counts the rows of the whole outbox, estimated from this relay's part
	stream Stream
	scan   KeyScan

	version   Version
	inStep    bool      // every row that a fetch could bring is still ahead in the stream
	restUntil time.Time // after futile fetches

	fetchState
}

// fetchState is the part of a schedule that another server does not share.
type fetchState struct {
	budget    Budget
	requested urgency
	cut       bool // the last fetch has left rows in the table
	backlog   bool // it was cut, and some of its rows entered the buffer
	notified  bool
	asleep    bool // the store is armed, and will notify the relay
	nextFetch time.Time
	dueAt     time.Time // when the next retry or scheduled row is due; zero if none waits
	lastFull  time.Time // when the last fetch that was not a peek was sent
	answered  time.Time // when the last fetch that has succeeded was sent
	nextPing  time.Time
	failures  backoff.Backoff
	// answeredBy is when the other relays should have answered the last notification.
	answeredBy time.Time
	// futileSince is since when all fetches have brought only rows that must be fetched again, or zero.
	futileSince time.Time
}

const (
	// ArmFor is how long an empty fetch arms the store.
	ArmFor = time.Second
	// answerTime is how long relays may take to answer a notification. It is well below the linger
	// time, so that a relay which has waited for that, less its jitter, need not arm twice.
	answerTime = pace.Linger / 2
	// fullEvery is the least time between two full fetches while rows arrive steadily.
	fullEvery = 100 * time.Millisecond
	peekRows  = 256
	// From manyDue due keys on, the next retries gather for a full fetch instead of causing one each.
	manyDue = 8
	// longestFutileRest bounds what a key that waits for a settlement adds to the latency of others.
	longestFutileRest = 250 * time.Millisecond
)

// NewSchedule returns a schedule whose first fetch is due at once.
func NewSchedule(cfg Settings, now time.Time) *Schedule {
	s := &Schedule{cfg: cfg, pacer: Pacer{Linger: max(cmp.Or(cfg.Linger, pace.Linger), 0), Poll: cfg.Poll}}
	s.stream.schedule, s.scan.sweep = s, cfg.Sweep
	s.Reset(now)
	return s
}

// Reset forgets what reads have shown, after a change of the server.
func (s *Schedule) Reset(now time.Time) {
	s.noteGap(now)
	s.fetchState = fetchState{requested: atOnce, failures: backoff.ForResume()}
	s.scan.reset()
	s.saw(0, now)
}

// Stream returns the times of the log stream.
func (s *Schedule) Stream() *Stream { return &s.stream }

// KeyScan returns the times of the scan of held keys.
func (s *Schedule) KeyScan() *KeyScan { return &s.scan }

// Rate is the number of rows that the outbox got in the last second.
func (s *Schedule) Rate(now time.Time) int { return s.pacer.Rate(now) }

// Requested reports whether some cause has asked for a fetch that was not sent yet.
func (s *Schedule) Requested() bool { return s.requested != asScheduled }

// Urgent reports whether the next fetch waits for nothing but room in the buffer.
func (s *Schedule) Urgent() bool { return s.requested == atOnce }

// Backlog reports whether the last fetch has brought rows and left others in the table.
func (s *Schedule) Backlog() bool { return s.backlog }

// FetchedSince reports whether a fetch that was sent at some time or later has succeeded.
func (s *Schedule) FetchedSince(t time.Time) bool { return !s.answered.Before(t) }

// saw records a sign of life in the outbox.
func (s *Schedule) saw(rows int, now time.Time) {
	s.pacer.Saw(rows*s.cfg.Relays(), now, s.budget.Next())
}

func (s *Schedule) fetchBy(t time.Time) { s.nextFetch = instant.Earlier(s.nextFetch, t) }

// Notify is told of a wake-up notification.
func (s *Schedule) Notify() { s.notified = true }

// Asleep reports whether the relay relies on a notification.
func (s *Schedule) Asleep() bool { return s.asleep }

// Wake is told that the relay no longer relies on a notification.
func (s *Schedule) Wake() { s.asleep = false }

// ListenerLost is told that notifications may have been missed.
func (s *Schedule) ListenerLost(now time.Time) { s.nextFetch = now }

// ArmingFailed makes a sleeping relay poll again.
func (s *Schedule) ArmingFailed(now time.Time) {
	s.asleep = false
	s.saw(0, now)
	s.nextFetch = now
}

// NextFetch returns a time before which no fetch is due. A sleeping relay answers a notification at
// once and pays afterwards, because writers notify until it does.
func (s *Schedule) NextFetch(now time.Time) time.Time {
	switch {
	case s.Urgent(), s.notified && s.asleep:
		return now
	case s.Requested(), s.notified, !now.Before(s.nextFetch):
		return s.budget.Next()
	}
	return s.nextFetch
}

// BeginFetch completes the query of a fetch that is about to be sent. listening says that
// notifications would reach the relay.
func (s *Schedule) BeginFetch(q *storeapi.FetchQuery, listening bool, now time.Time) {
	if listening && !s.pacer.Busy(now) && !s.backlog {
		q.Arm = ArmFor
	}
	q.Disarm = s.notified
	if s.notified && s.cfg.Relays() > 1 {
		// The row may be another relay's. If this relay was awake, it answers late, when the other
		// may have armed the store again. The other may also stay awake, so this one arms the store
		// itself, after a linger time in which all have answered.
		q.Disarm = s.asleep
		s.pacer.Saw(0, now.Add(-pace.Linger), time.Time{})
		s.answeredBy = now.Add(answerTime)
	}
	s.choosePeek(q, now)
	s.notified, s.asleep = false, false
}

// choosePeek turns a query into a peek where that is enough. A peek asks for rows alone. A
// full fetch also tells what is held or scheduled, and costs the database about twice as
// much. A peek is enough while rows arrive steadily, and right after a notification.
// A full fetch follows a cut one, or peeks would mark a busy key's backlog a few rows at a time.
// Notifications that keep coming do not put off a full fetch for more than poll_interval.
func (s *Schedule) choosePeek(q *storeapi.FetchQuery, now time.Time) {
	sinceFull := now.Sub(s.lastFull)
	nothingDue := s.dueAt.IsZero() || now.Before(s.dueAt)
	steady := q.Arm == 0 && sinceFull < s.fullSpacing() && nothingDue
	woken := s.notified && (s.asleep || sinceFull < s.cfg.Poll)
	needsFull := s.cfg.Drain || s.Requested() || s.cut
	if !needsFull && (woken || steady) {
		q.Peek, q.Arm, q.Rows = true, 0, min(q.Rows, peekRows)
	} else {
		s.lastFull = now
	}
	s.requested = asScheduled
}

// fullSpacing is the time between two full fetches while rows arrive steadily.
func (s *Schedule) fullSpacing() time.Duration {
	return max(fullEvery, min(s.budget.FullEvery(s.cfg.Relays()), s.cfg.Poll))
}

// Failed delays the next fetch after an error.
func (s *Schedule) Failed(now time.Time) {
	s.futileSince = time.Time{}
	s.nextFetch = now.Add(s.failures.Next())
}

// Result describes a fetch that has succeeded.
type Result struct {
	Query   *storeapi.FetchQuery
	Reply   *storeapi.Fetched
	Sent    time.Time
	Version Version // when it was sent
	Taken   int     // the rows that the relay has kept
	Dropped bool    // a later fetch must bring some rows again
}

// Fetched sets the time of the next fetch. It reports whether the network should be measured again.
func (s *Schedule) Fetched(r Result, now time.Time) (ping bool) {
	s.failures.Reset()
	s.answered = r.Sent
	s.cut, s.backlog = r.Reply.More, r.Reply.More && r.Taken > 0
	if s.backlog {
		s.requested = atOnce
	} else if r.Taken > 0 || !r.Dropped { // otherwise its rows have waited once already
		ping = s.charge(r, now)
	}
	if r.Taken > 0 || r.Dropped {
		s.saw(r.Taken, now)
	} else if r.Reply.Armed {
		s.asleep = true
	}
	if !r.Query.Peek { // a peek does not tell what is due next
		s.dueAt = dueAt(r.Reply, now)
	}
	s.waitUntil(r.Sent.Add(backoff.JitterDown(s.pacer.Wait(r.Sent, s.asleep))))
	if s.asleep && r.Sent.Before(s.answeredBy) {
		// Another relay's answer may still disarm the store, so this arming must be repeated.
		s.fetchBy(r.Sent.Add(pace.Linger))
	}
	s.stream.fetched(r, now)
	return ping
}

// dueAt returns when to fetch the next retry or scheduled row, or zero if none waits.
func dueAt(f *storeapi.Fetched, now time.Time) time.Time {
	next := min(f.Next, time.Hour)
	if next <= 0 {
		return time.Time{}
	}
	if len(f.Due) >= manyDue {
		next = max(next, fullEvery)
	}
	return now.Add(next)
}

// waitUntil delays the next fetch until t, or until a row is due.
func (s *Schedule) waitUntil(t time.Time) {
	s.nextFetch = t
	if !s.dueAt.IsZero() {
		s.fetchBy(s.dueAt)
	}
}

// NoteFutile spaces the fetches whose rows cannot be taken, as while the database refuses the
// settlement of their key. The rest is an eighth of the time for which that has lasted.
func (s *Schedule) NoteFutile(futile bool, now time.Time) {
	switch {
	case !futile:
		s.futileSince = time.Time{}
	case s.futileSince.IsZero():
		s.futileSince = now
	default:
		s.restUntil = now.Add(min(now.Sub(s.futileSince)/8, longestFutileRest, s.cfg.Poll))
	}
}

// RestUntil returns the end of that rest. No read of any kind begins before it.
func (s *Schedule) RestUntil() time.Time { return s.restUntil }
