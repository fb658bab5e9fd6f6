package settle

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/naming"
)

// SlowStart owns the limits on batches after a crash, because a row can kill the process that
// sends it.
//
// After a takeover from a relay that did not release its lanes, the batches of each destination
// hold 1, 2, 4 … events. Each waits until the one before is settled. Destinations do not wait for
// each other. The slow start ends when a whole batch of events has been delivered.
//
// A row that killed the last relay is usually among the first. So the first aloneEvents events of
// a destination all go alone, as far as that takes no more than aloneTime.
//
// Before an event is sent alone, a crash marker is committed in its row. The outcome removes
// the marker. If the relay still lives after survivalTime, it notes that in the marker: an event
// is not at fault for a crash that comes while its destination hangs.
//
//	the row's marker says           what happens
//	one or two sudden crashes       a trial: no other batch begins around its send
//	three sudden crashes            the event is blocked as a suspect
//	crashes, but no sudden one      from the second on it is held for a while, so other keys go first
//
// A suspect never becomes a dead letter and its attempts do not change, because no broker refused it.
// An application's handler differs (handlercrash.go).
type SlowStart struct {
	*env.Env
	Settler *Settler

	round  int // rises with each crash, which restarts every ramp
	left   int // the events to deliver until the slow start ends; 0 while it is off
	marked map[*state.Batch]*markedSend

	trials    []*state.Batch // waiting for their turn
	trial     *state.Batch
	nextTrial time.Time
}

// markedSend is a batch with a crash marker that the relay has not outlived yet.
type markedSend struct {
	marker state.CrashMarker
	wanted func() bool
	send   func()
	noted  bool      // the marker is on its way to the store
	sent   time.Time // zero until the marker has committed
}

const (
	survivalTime = 100 * time.Millisecond
	aloneEvents  = 16
	aloneTime    = 200 * time.Millisecond
)

func (s *SlowStart) Begin() { s.round, s.left = s.round+1, s.DB.Batch }

func (s *SlowStart) Reset() {
	s.round++
	s.marked, s.trials, s.trial = map[*state.Batch]*markedSend{}, nil, nil
}

func (s *SlowStart) Active() bool { return s.left > 0 }

func (s *SlowStart) OnTrial() bool { return s.trial != nil }

// Delivered is told how many delivered rows have committed.
func (s *SlowStart) Delivered(rows int) { s.left = max(s.left-rows, 0) }

// Limit returns the most events for a destination's next batch, and whether it is ramping up.
func (s *SlowStart) Limit(d *state.Destination) (events int, ramping bool) {
	if s.Active() && d.Ramp.Round != s.round {
		d.Ramp = state.Ramp{Round: s.round, Size: 1, Began: time.Now()}
	}
	switch {
	case !s.Active() || d.Ramp.Size > s.DB.Batch:
		return math.MaxInt, false
	case d.Ramp.Settling:
		return 0, true
	}
	return d.Ramp.Size, true
}

// Answered doubles a destination's limit once the outcomes of its batch have committed.
func (s *SlowStart) Answered(d *state.Destination) {
	if _, ramping := s.Limit(d); !ramping || d.Ramp.Settling {
		return
	}
	d.Ramp.Settling = true
	round := s.round
	s.Settler.AfterCommit(func() {
		if d.Ramp.Round != round {
			return
		}
		d.Ramp.Settling = false
		if d.Ramp.Batches++; d.Ramp.Batches >= aloneEvents || time.Since(d.Ramp.Began) >= aloneTime {
			d.Ramp.Size *= 2
		}
	})
}

// Sentence returns the mark for an event that must not be sent now because of its crash marker.
func (s *SlowStart) Sentence(it *state.Item) (m driver.Mark, held bool) {
	switch marker := state.CrashMarkerOf(&it.Row); {
	case marker.Sudden() >= state.SuspectAfter:
		m = state.LastError(it, fmt.Sprintf("suspect: alone in flight when a relay died, %d times", marker.Sudden()))
		m.Held = driver.HeldBlocked
		s.Log.Warn("key blocked: suspect", naming.TopicAttr(it.Row.Topic), "key", s.SafeKey(it.Row.Key.Key), "event", it.Row.EventID, "crashes", marker.Sudden(),
			"hint", `this event was alone in flight at each of these crashes: look at it, then "postrider retry" or "postrider skip" with its --id or --key`)
		return m, true
	case marker.Sudden() == 0 && marker.Sends > 1 && !marker.Waited:
		marker.Waited = true
		m = state.LastError(it, marker.String())
		m.Held, m.After = driver.HeldRetry, routing.RetryDelay(marker.Sends/2)
		s.Log.Warn("event held: it was in flight at several crashes", naming.TopicAttr(it.Row.Topic), "key", s.SafeKey(it.Row.Key.Key), "event", it.Row.EventID,
			"crashes", marker.Sends, "hint", `it is sent again soon; if the relay dies of it each time, remove it with "postrider skip"`)
		return m, true
	}
	return m, false
}

// Mark commits the crash marker of a batch, at once or in a trial, and then calls send. It
// commits none for a batch that is no longer wanted.
func (s *SlowStart) Mark(b *state.Batch, wanted func() bool, send func()) {
	marker := state.CrashMarkerOf(&b.Items[0].Row)
	s.marked[b] = &markedSend{marker: state.CrashMarker{Sends: marker.Sends + 1, Survived: marker.Survived}, wanted: wanted, send: send}
	if marker.Sudden() == 0 || s.IsHandler(b.Dests[0]) && marker.Sudden() < state.HandlerTrialAfter {
		s.note(b)
		return
	}
	s.trials = append(s.trials, b)
	s.Loop.WakeBy(time.Now())
}

func (s *SlowStart) note(b *state.Batch) {
	m := s.marked[b]
	if !m.wanted() {
		m.send()
		return
	}
	m.noted = true
	s.Settler.Mark(nil, state.LastError(b.Items[0], m.marker.String()), func() {
		m.sent = time.Now()
		m.send()
	})
}

// Withholds reports whether a batch has not gone to its broker yet.
func (s *SlowStart) Withholds(b *state.Batch) bool {
	return s.marked[b] != nil && s.marked[b].sent.IsZero()
}

// Step notes the sends that the relay has outlived, and conducts the trials.
func (s *SlowStart) Step(now time.Time, inFlight map[*state.Batch]time.Time) {
	for b, m := range s.marked {
		if !m.sent.IsZero() && s.outlived(b, m.sent, now) {
			delete(s.marked, b)
			m.marker.Survived = m.marker.Sends
			s.Settler.Mark(nil, state.LastError(b.Items[0], m.marker.String()), func() { s.endTrial(b) })
		}
	}
	s.trials = slices.DeleteFunc(s.trials, func(b *state.Batch) bool {
		unwanted := !s.marked[b].wanted()
		if unwanted {
			s.note(b)
		}
		return unwanted
	})
	if s.trial == nil && len(s.trials) > 0 && s.Loop.Reached(s.nextTrial, now) {
		s.trial, s.trials = s.trials[0], s.trials[1:]
	}
	if m := s.marked[s.trial]; m != nil && !m.noted && s.quiet(now, inFlight) {
		s.note(s.trial)
	}
}

// quiet reports whether the relay has outlived all other sends.
func (s *SlowStart) quiet(now time.Time, inFlight map[*state.Batch]time.Time) bool {
	for b, sent := range inFlight {
		if m := s.marked[b]; m != nil && m.noted || m == nil && !s.outlived(b, sent, now) {
			return false
		}
	}
	return true
}

// Returned is told that a marked batch is no longer in flight. Its outcome replaces the marker.
func (s *SlowStart) Returned(b *state.Batch) {
	delete(s.marked, b)
	s.Settler.unmark(b.Items[0])
	s.endTrial(b)
}

// endTrial leaves time for other batches before the next trial.
func (s *SlowStart) endTrial(b *state.Batch) {
	if s.trial == b {
		s.trial, s.nextTrial = nil, time.Now().Add(survivalTime)
		s.Loop.WakeBy(s.nextTrial)
	}
}
