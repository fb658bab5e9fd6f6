package settle

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/postrider/postrider/internal/pace"
	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/callctx"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Settler owns the outcomes that have not committed yet, and writes them.
//
// One settlement is in flight at a time, and the next one gathers meanwhile. A failed
// settlement is repeated unchanged for as long as it takes. It contains only facts and
// absolute values, so repeating it is harmless. A row leaves the buffer only after its
// outcome has committed, so no fetch can bring it again before that.
type Settler struct {
	*env.Env
	Membership *membership.Membership
	Buffer     *buffer.Buffer
	Changes    *buffer.Changes
	// Delivered is told how many delivered rows have committed.
	Delivered func(rows int)

	Next     pending
	firstAt  time.Time // when next got its first outcome
	writing  bool
	failed   *pending // to be written again
	retryAt  time.Time
	failures backoff.Backoff
	Behind   int // counts the marks of rows that wait behind another
}

// pending is one settlement, with what waits for its commit.
type pending struct {
	state.Outcomes
	others []*state.Item // the items of its marks and dead letters
	then   []func()
}

func (p *pending) empty() bool { return p.Len() == 0 && len(p.then) == 0 }

// Traffic describes the pump's work, from which the settler decides how long outcomes gather.
type Traffic struct {
	Rate     int  // rows that arrived in the last second
	Busy     bool // a batch or a read is in flight, so more outcomes are likely
	Awaited  bool // some work continues only after the next commit
	Streamed bool // rows come from a stream and the buffer has room, so the unsettled ones delay no read
}

const (
	// Outcomes gather for a linger time, because a commit costs more than a row.
	BusyLinger    = 2 * time.Millisecond
	SteadyLinger  = 10 * time.Millisecond
	LongestLinger = 20 * time.Millisecond
	// A busy relay settles once for readsPerSettle times [Database].Linger, but at least every
	// SettleWithin. What was sent in that time is sent again after a crash.
	readsPerSettle = 4
	SettleWithin   = time.Second
	// Beside a stream, it waits up to streamedPatience times as long, until about streamedRows have gathered.
	streamedPatience = 5
	streamedRows     = 100
	SettleRows       = 4000 // the most delivered rows in one settlement
	settleAtOnce     = 500  // so many outcomes do not linger
	// SettleTimeout is long: nothing is lost while a settlement is in flight, and cancelling
	// it under load would only repeat the work.
	SettleTimeout = 30 * time.Second
)

func (s *Settler) Reset() {
	s.Next, s.writing, s.failed = pending{}, false, nil
	s.failures = env.ResumeBackoff()
}

// Idle reports whether all outcomes have committed.
func (s *Settler) Idle() bool { return !s.writing && s.failed == nil && s.Next.empty() }

func (s *Settler) Deliver(it *state.Item) {
	s.noteFirst()
	s.Buffer.FreeContent(it)
	s.Next.Deliver(it)
}

// DropUntaken queues the events that no branch takes, and calls then after the commit.
func (s *Settler) DropUntaken(items []*state.Item, then func()) {
	s.AfterCommit(then)
	s.Next.DropUntaken(items)
}

// Mark queues a change of a row that stays in the outbox. After the commit, it is released
// from the buffer and then is called. Both may be nil.
func (s *Settler) Mark(it *state.Item, m driver.Mark, then func()) {
	s.Add(it, state.Verdict{Mark: m}, then)
}

// Add is mark for any verdict.
func (s *Settler) Add(it *state.Item, v state.Verdict, then func()) {
	s.noteFirst()
	s.Next.Add(v)
	if v.Mark.Held == driver.HeldBehind {
		s.Behind++
	}
	if it != nil {
		s.Next.others = append(s.Next.others, it)
	}
	if then != nil {
		s.Next.then = append(s.Next.then, then)
	}
}

// AfterCommit calls then when the outcomes so far have committed.
func (s *Settler) AfterCommit(then func()) {
	s.noteFirst()
	s.Next.then = append(s.Next.then, then)
}

// unmark drops the marks of a row that have not been sent to the store.
func (s *Settler) unmark(it *state.Item) { s.Next.Unmark(it.Row.ID) }

func (s *Settler) noteFirst() {
	if s.Next.empty() {
		s.firstAt = time.Now()
		s.Loop.WakeBy(s.firstAt) // the settler's own step may be over
	}
}

// LeaseLost drops the dead letters that have not been written.
func (s *Settler) LeaseLost() {
	s.Next.ForgetDead()
	if s.failed != nil {
		s.failed.ForgetDead()
	}
}

func (s *Settler) Step(now time.Time, t Traffic) {
	switch {
	case s.writing:
	case s.failed != nil:
		if s.Loop.Reached(s.retryAt, now) {
			s.write(s.failed, now)
		}
	case s.Next.Len() >= settleAtOnce || !s.Next.empty() && s.Loop.Reached(s.firstAt.Add(s.Linger(t)), now):
		p := s.Next // with all marks: those of a key must commit together
		s.Next, s.firstAt = pending{Outcomes: p.Split(SettleRows)}, now
		s.write(&p, now)
	}
}

// Linger is how long outcomes gather. It grows with their rate, which leaves the processor
// to the writers. It is zero if no other outcome is likely to come.
func (s *Settler) Linger(t Traffic) time.Duration {
	byRate := min(time.Duration(t.Rate)*5*time.Microsecond, LongestLinger)
	switch {
	case len(s.Next.Untaken) > 0: // a split waits for the commit
	case t.Rate >= pace.BusyRows && !t.Awaited && s.Next.Len() < s.DB.Batch:
		wait := readsPerSettle * cmp.Or(s.DB.Linger, pace.Linger)
		if t.Streamed {
			wait = max(wait, min(streamedPatience*wait, streamedRows*time.Second/time.Duration(t.Rate)))
		}
		return max(byRate, SteadyLinger, min(wait, SettleWithin))
	case t.Busy:
		return max(byRate, BusyLinger)
	}
	return 0
}

func (s *Settler) write(p *pending, now time.Time) {
	s.writing, s.failed = true, nil
	if s.Membership.Leaser != nil && !s.Membership.Joined {
		p.ForgetDead() // without a fencing token the store could not refuse them
	}
	s.Buffer.NoteSettling(p.Delivered)
	settlement := p.Settlement(s.Membership.Fence)
	s.Loop.Query(SettleTimeout, func(ctx context.Context) func() {
		ctx, postponed := callctx.CountPostponed(ctx)
		result, err := s.DB.Store.Settle(ctx, settlement)
		locked := postponed()
		return func() {
			s.writing = false
			s.Health.Note("settle", err)
			s.Metrics.Settled(&p.Outcomes, result, locked, err, time.Since(now))
			if err == nil {
				s.Health.NoteHistory(result.History)
				s.Health.LogPostponed(locked)
				s.committed(p)
				return
			}
			s.failed, s.retryAt = p, time.Now().Add(s.failures.Next())
			if errors.Is(err, errclass.ErrLeaseLost) {
				p.ForgetDead()
				s.Membership.Lose()
			}
		}
	})
}

func (s *Settler) committed(p *pending) {
	s.failures.Reset()
	s.Buffer.Release(p.Delivered)
	s.Buffer.Release(p.others)
	if len(p.others) > 0 {
		s.Changes.Gap() // they may still be in the table, and only a fetch tells when they are due
	}
	s.Changes.Note()
	for _, then := range p.then {
		then()
	}
	s.Delivered(len(p.Delivered))
}
