package dispatch

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/routing"
	"github.com/postrider/postrider/relay/internal/engine/settle"
)

// slowStart owns the limits on batches after a crash, because a row can kill the process that
// sends it.
//
// After a takeover from a relay that did not release its lanes, the batches of each destination
// ramp up ([admit.Ramp]). Destinations do not wait for each other.
// The slow start ends when a whole batch of events has been delivered.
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
// An application's handler differs (slowstart_handler.go).
type slowStart struct {
	*env.Env
	cfg     Settings
	batch   int
	settler *settle.Settler

	round  int // rises with each crash, which restarts every ramp
	left   int // the events to deliver until the slow start ends; 0 while it is off
	marked map[*batch]*markedSend

	trials     []*batch // waiting for their turn
	trial      *batch
	shared     bool // other batches run beside that trial
	trialSince time.Time
	nextTrial  time.Time

	// While a trial waits for long calls, oldestCall and running have their ages (lasttrial.go).
	oldestCall    time.Duration
	took, running callTimes
}

// markedSend is a batch with a crash marker that the relay has not outlived yet.
type markedSend struct {
	marker storeapi.Crashes
	wanted func() bool
	send   func()
	noted  bool      // the marker is on its way to the store
	sent   time.Time // zero until the marker has committed
}

const survivalTime = 100 * time.Millisecond

func newSlowStart(cfg Settings, rows int, settler *settle.Settler) *slowStart {
	s := &slowStart{Env: settler.Env, cfg: cfg, batch: rows, settler: settler, took: callTimes{}, running: callTimes{}}
	s.reset()
	settler.OnDelivered(func(rows int) { s.left = max(s.left-rows, 0) })
	return s
}

func (s *slowStart) begin() { s.round, s.left = s.round+1, s.batch }

func (s *slowStart) reset() {
	s.round++
	s.marked, s.trials, s.trial = map[*batch]*markedSend{}, nil, nil
}

func (s *slowStart) active() bool { return s.left > 0 }

// onTrial reports whether a trial keeps other batches from beginning.
func (s *slowStart) onTrial() bool { return s.trial != nil && !s.shared && s.oldestCall == 0 }

// limit returns the most events for a destination's next batch, and whether it is ramping up.
func (s *slowStart) limit(d *destinations.Destination) (events int, ramping bool) {
	if !s.active() {
		return math.MaxInt, false
	}
	return d.Ramp.Limit(s.round, s.batch, time.Now())
}

// answered doubles a destination's limit once the outcomes of its batch have committed.
func (s *slowStart) answered(d *destinations.Destination) {
	if events, ramping := s.limit(d); !ramping || events == 0 {
		return
	}
	d.Ramp.Answered()
	round := s.round
	s.settler.AfterCommit(func() { d.Ramp.Settled(round, time.Now()) })
}

// sentence returns the mark for an event that must not be sent now because of its crash marker.
func (s *slowStart) sentence(it *buffer.Item) (m storeapi.Mark, held bool) {
	switch marker := it.Row.Failures.Crashes; {
	case s.isHandler(it.Dest) && crashedTrials(it) > 0 && trialsLeft(it) > 0:
		return s.pauseAfterTrial(it, marker)
	case marker.Sudden() >= buffer.SuspectAfter:
		m = it.WithError(fmt.Sprintf("suspect: alone in flight when a relay died, %d times", marker.Sudden()))
		m.Held = storeapi.HeldBlocked
		s.Log.Warn("key blocked: suspect", naming.TopicAttr(it.Row.Topic), "key", s.Redact.Key(it.Row.Key.Key), "event", it.Row.EventID, "crashes", marker.Sudden(),
			"hint", "this event was alone in flight at each of these crashes; "+it.RetryOrSkip())
		return m, true
	case marker.Sudden() == 0 && marker.Sends > 1 && !marker.Waited:
		m = it.WithCrashes(marker.Held())
		m.Held, m.After = storeapi.HeldRetry, routing.RetryDelay(marker.Sends/2)
		s.Log.Warn("event held: it was in flight at several crashes", naming.TopicAttr(it.Row.Topic), "key", s.Redact.Key(it.Row.Key.Key), "event", it.Row.EventID,
			"crashes", marker.Sends, "hint", "it is sent again soon; "+it.RetryOrSkip())
		return m, true
	}
	return m, false
}

// mark commits the crash marker of a batch, at once or in a trial, and then calls send. It
// commits none for a batch that is no longer wanted.
func (s *slowStart) mark(b *batch, wanted func() bool, send func()) {
	marker := b.Items[0].Row.Failures.Crashes
	s.marked[b] = &markedSend{marker: storeapi.Crashes{Sends: marker.Sends + 1, Survived: marker.Survived}, wanted: wanted, send: send}
	if marker.Sudden() == 0 || s.isHandler(b.dests[0]) && marker.Sudden() < buffer.HandlerTrialAfter {
		s.note(b)
		return
	}
	s.trials = append(s.trials, b)
	s.Loop.WakeBy(time.Now())
}

func (s *slowStart) note(b *batch) {
	m := s.marked[b]
	if !m.wanted() {
		m.send()
		return
	}
	m.noted = true
	s.settler.Mark(nil, b.Items[0].WithCrashes(m.marker), func() {
		m.sent = time.Now()
		b.Items[0].NoteMarked()
		m.send()
	})
}

// withholds reports whether a batch has not gone to its broker yet.
func (s *slowStart) withholds(b *batch) bool {
	return s.marked[b] != nil && s.marked[b].sent.IsZero()
}

// step notes the sends that the relay has outlived, and conducts the trials.
func (s *slowStart) step(now time.Time, inFlight map[*batch]time.Time) {
	s.oldestCall = 0
	clear(s.running)
	for b, m := range s.marked {
		if !m.sent.IsZero() && s.outlived(b, m.sent, now) {
			delete(s.marked, b)
			s.settler.Mark(nil, b.Items[0].WithCrashes(m.marker.Outlived()), func() { s.endTrial(b) })
		}
	}
	s.trials = slices.DeleteFunc(s.trials, func(b *batch) bool {
		unwanted := !s.marked[b].wanted()
		if unwanted {
			s.note(b)
		}
		return unwanted
	})
	if s.trial == nil && len(s.trials) > 0 && s.Loop.Reached(s.nextTrial, now) {
		s.trial, s.trials = s.trials[0], s.trials[1:]
		s.shared, s.trialSince = s.sharesTrial(s.trial), now
		if it := s.trial.Items[0]; !s.shared && s.isHandler(it.Dest) {
			s.Log.Warn("other events wait: a suspect's last try runs alone", naming.TopicAttr(it.Row.Topic), "event", it.Row.EventID)
		}
	}
	if m := s.marked[s.trial]; m == nil || m.noted {
		return
	}
	if s.shared || s.quiet(now, inFlight) {
		s.note(s.trial)
	} else {
		s.awaitCalls(now, inFlight)
	}
}

// quiet reports whether the relay has outlived all other sends.
func (s *slowStart) quiet(now time.Time, inFlight map[*batch]time.Time) bool {
	for b, sent := range inFlight {
		m := s.marked[b]
		awaitsVerdict := m != nil && m.noted
		if awaitsVerdict || m == nil && !s.outlived(b, sent, now) {
			return false
		}
	}
	return true
}

// returned is told that a marked batch is no longer in flight. Its outcome replaces the marker.
func (s *slowStart) returned(b *batch) {
	delete(s.marked, b)
	s.settler.Unmark(b.Items[0])
	s.endTrial(b)
}

// endTrial leaves time for other batches before the next trial.
func (s *slowStart) endTrial(b *batch) {
	if s.trial == b {
		s.trial, s.nextTrial = nil, time.Now().Add(survivalTime)
		s.Loop.WakeBy(s.nextTrial)
	}
}
