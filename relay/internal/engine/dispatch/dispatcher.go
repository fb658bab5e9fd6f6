package dispatch

import (
	"slices"
	"time"

	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/membership"
	"github.com/postrider/postrider/relay/internal/engine/publish"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/settle"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
)

// Dispatcher sends the batches that the batcher forms. It owns the batches in flight.
type Dispatcher struct {
	*env.Env
	Membership *membership.Membership
	Buffer     *buffer.Buffer
	Rotation   *buffer.Rotation
	Batcher    *Batcher
	Freshness  *buffer.Freshness
	Throttle   *destinations.Throttle
	SlowStart  *settle.SlowStart
	Publisher  *publish.Publisher
	Recorder   *ResultHandler

	InFlight map[*state.Batch]time.Time // when each was sent
	// Forgotten counts those from before the last reset. The buffer no longer knows their keys,
	// so no other batch may start.
	Forgotten int
	// young counts the batches in flight that began after youngSince.
	young      int
	youngSince time.Time
}

// maxBatches bounds the batches that begin within stuckAfter and have not returned. Older ones
// do not count, or destinations that hang could take all places.
const maxBatches = 256

// Reset withdraws the batches that wait for a crash marker, because the settler forgets those.
func (s *Dispatcher) Reset() {
	for b := range s.InFlight {
		if s.SlowStart.Withholds(b) {
			s.returned(b)
		}
	}
	s.Forgotten = len(s.InFlight)
}

// Step sends as many batches as may be in flight.
func (s *Dispatcher) Step(now time.Time) {
	s.Recorder.recordStopped()
	s.SlowStart.Step(now, s.InFlight)
	if s.Loop.Stopping || s.Forgotten > 0 || !s.Membership.Serves() || !s.Throttle.AdmitsBatch(now) || !s.Membership.MayPublish(now) {
		return
	}
	s.Rotation.Round(func(o *state.Outlet) {
		for s.admits(o, now) {
			b := s.Batcher.Form(o, now)
			if len(b.Items) == 0 {
				return
			}
			s.Throttle.BookBatch(b, now)
			s.start(b, now)
		}
	})
	s.Recorder.recordStopped()
}

func (s *Dispatcher) admits(o *state.Outlet, now time.Time) bool {
	return s.Throttle.AdmitsBatch(now) && !s.SlowStart.OnTrial() && (o.Query == "" || s.Buffer.CanResolve()) && s.hasPlace(o, now)
}

// hasPlace applies maxBatches. An outlet that answers quickly always has a place.
func (s *Dispatcher) hasPlace(o *state.Outlet, now time.Time) bool {
	if now.Sub(s.youngSince) >= state.StuckAfter {
		s.young, s.youngSince = 0, now
	}
	if s.young < maxBatches || o.Took > 0 && o.Took < state.StuckAfter {
		return true
	}
	s.Loop.WakeBy(s.youngSince.Add(state.StuckAfter))
	return false
}

func (s *Dispatcher) start(b *state.Batch, now time.Time) {
	s.InFlight[b] = now
	s.young++
	if b.Outlet.Batches++; b.Retries > 0 {
		b.Outlet.Retries++
	}
	b.Outlet.BrokerLoad.Start(b.Retries > 0, now)
	for _, d := range b.Dests {
		d.Start(b.Retries > 0, now)
	}
	if s.Publisher.Prepare(b); b.Resolution != nil {
		s.Buffer.Reserve(b, s.Share.ResolveRoom)
	}
	if b.Sink() == routing.Splits {
		s.Buffer.NoteSettling(b.Items)
		s.Publisher.Splitting.Prepare(b)
	}
	if b.Marked {
		s.sendMarked(b)
		return
	}
	s.send(b)
}

// send publishes a batch in its own goroutine, so that encoding does not delay the loop.
func (s *Dispatcher) send(b *state.Batch) {
	parent, active, epoch := s.Membership.PublishContext(), s.Loop.ActiveCtx, s.Loop.ResetEpoch
	if b.Resolution != nil && b.Outlet.PerEvent() {
		s.freeUnusedRoom(b)
	}
	s.Loop.Spawn(func() func() {
		began := time.Now()
		errs, _ := s.Publisher.PublishWithin(parent, b, s.Cfg.PublishTimeout/2)
		membership.ExcuseExpired(parent, errs)
		took := time.Since(began)
		if s.SlowStart.BrokeOff(b, errs[0]) {
			backoff.Sleep(active, min(settle.ExitTime, s.Cfg.PublishTimeout)) // any longer, and the batch could be overdue
		}
		return func() {
			b.Outlet.Took = took
			s.returned(b)
			s.refresh(b) // before its results prove a destination
			if s.Loop.ResetEpoch == epoch {
				s.Recorder.record(b, errs, took)
			}
			s.refresh(b)
		}
	})
}

// freeUnusedRoom lowers a batch's reservation to the size of its payload once that is known. Whole
// reservations would allow only resolveShare requests at once.
func (s *Dispatcher) freeUnusedRoom(b *state.Batch) {
	s.Loop.Spawn(func() func() {
		<-b.Resolution.Done
		return func() { s.Buffer.Reserve(b, min(b.Reserved, b.Resolution.Bytes)) }
	})
}

func (s *Dispatcher) refresh(b *state.Batch) {
	for _, d := range b.Dests {
		if d.Unproven() {
			s.Freshness.Resumes(d)
		}
	}
}

// sendMarked sends a batch of one event after its crash marker has committed (slowstart.go).
func (s *Dispatcher) sendMarked(b *state.Batch) {
	it := b.Items[0]
	withdraw := func() {
		s.returned(b)
		s.Buffer.Returned(it.Queue, 1)
	}
	if s.SlowStart.OwesAttempt(it) {
		withdraw()
		s.Recorder.keyFailed(b, b.Items, errclass.Rejected(errclass.ErrCrashed))
		return
	}
	if m, held := s.SlowStart.Sentence(it); held {
		withdraw()
		s.Recorder.HeldKeys.Hold(b.Items, m)
		s.Loop.WakeBy(time.Now())
		return
	}
	// The wait for a trial or for the commit may outlast the lease.
	wanted := func() bool {
		return !s.Loop.Stopping && b.Term == s.Membership.Term && s.Membership.MayPublish(time.Now()) && s.Membership.OwnsRow(&it.Row)
	}
	s.SlowStart.Mark(b, wanted, func() {
		if wanted() {
			s.InFlight[b] = time.Now()
			s.send(b)
		} else if withdraw(); b.Term == s.Membership.Term {
			s.Recorder.HeldKeys.SettleFirst(b.Items, state.Verdict{Mark: state.LastError(it, it.Row.LastError)})
		} else {
			s.Buffer.Drop(it.Queue, b.Items)
		}
	})
}

// returned records that a batch is no longer in flight.
func (s *Dispatcher) returned(b *state.Batch) {
	if !s.InFlight[b].Before(s.youngSince) {
		s.young = max(s.young-1, 0)
	}
	delete(s.InFlight, b)
	s.Forgotten = max(s.Forgotten-1, 0)
	if b.Outlet.Batches--; b.Retries > 0 {
		b.Outlet.Retries--
	}
	s.Buffer.Reserve(b, 0)
	if b.Marked && s.Buffer.Items[b.Items[0].Row.ID] == b.Items[0] { // otherwise the pump was reset
		s.SlowStart.Returned(b)
	}
	now := time.Now()
	b.Outlet.BrokerLoad.End(b.Retries > 0, now)
	for _, d := range b.Dests {
		d.Load.End(b.Retries > 0, now)
	}
}

// Sends reports whether a batch in flight has an event that matches.
func (s *Dispatcher) Sends(match func(*state.Item) bool) bool {
	for b := range s.InFlight {
		if slices.ContainsFunc(b.Items, match) {
			return true
		}
	}
	return false
}

// Hanging returns the rows of calls that are silent at a destination whose calls time out. Waiting
// for them would avoid no duplicate, because the next timeout leaves their outcome open too.
func (s *Dispatcher) Hanging(now time.Time) map[*state.Item]bool {
	rows := map[*state.Item]bool{}
	for b, sent := range s.InFlight {
		if now.Sub(sent) < state.StuckAfter {
			continue
		}
		for _, it := range b.Items {
			rows[it] = !it.Dest.IsClosed() && it.Dest.Hangs()
		}
	}
	return rows
}

// Overdue reports whether a batch has not returned long after its context ended. Its keys
// are stuck here, so the relay stops renewing its lease.
func (s *Dispatcher) Overdue(now time.Time) bool {
	for b, sent := range s.InFlight {
		if now.Sub(sent) > 3*s.Cfg.PublishTimeout && !s.SlowStart.Withholds(b) {
			return true
		}
	}
	return false
}
