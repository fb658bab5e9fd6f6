package relay

import (
	"fmt"
	"math"
	"slices"
	"time"
)

// slowStart owns the limits on batches after a crash, because a row can kill the process that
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
type slowStart struct {
	*env
	settler *settler

	round  int // rises with each crash, which restarts every ramp
	left   int // the events to deliver until the slow start ends; 0 while it is off
	marked map[*batch]*markedSend

	trials    []*batch // waiting for their turn
	trial     *batch
	nextTrial time.Time
}

// ramp is the slow start's part of a destination.
type ramp struct {
	round    int
	size     int
	began    time.Time
	batches  int
	settling bool // the outcomes of its last batch have not committed
}

// markedSend is a batch with a crash marker that the relay has not outlived yet.
type markedSend struct {
	marker crashMarker
	wanted func() bool
	send   func()
	noted  bool      // the marker is on its way to the store
	sent   time.Time // zero until the marker has committed
}

const (
	suspectAfter = 3
	survivalTime = 100 * time.Millisecond
	aloneEvents  = 16
	aloneTime    = 200 * time.Millisecond
)

func (s *slowStart) begin() { s.round, s.left = s.round+1, s.db.Batch }

func (s *slowStart) reset() {
	s.round++
	s.marked, s.trials, s.trial = map[*batch]*markedSend{}, nil, nil
}

func (s *slowStart) active() bool  { return s.left > 0 }
func (s *slowStart) onTrial() bool { return s.trial != nil }

// delivered is told how many delivered rows have committed.
func (s *slowStart) delivered(rows int) { s.left = max(s.left-rows, 0) }

// limit returns the most events for a destination's next batch, and whether it is ramping up.
func (s *slowStart) limit(d *destination) (events int, ramping bool) {
	if s.active() && d.ramp.round != s.round {
		d.ramp = ramp{round: s.round, size: 1, began: time.Now()}
	}
	switch {
	case !s.active() || d.ramp.size > s.db.Batch:
		return math.MaxInt, false
	case d.ramp.settling:
		return 0, true
	}
	return d.ramp.size, true
}

// answered doubles a destination's limit once the outcomes of its batch have committed.
func (s *slowStart) answered(d *destination) {
	if _, ramping := s.limit(d); !ramping || d.ramp.settling {
		return
	}
	d.ramp.settling = true
	round := s.round
	s.settler.afterCommit(func() {
		if d.ramp.round != round {
			return
		}
		d.ramp.settling = false
		if d.ramp.batches++; d.ramp.batches >= aloneEvents || time.Since(d.ramp.began) >= aloneTime {
			d.ramp.size *= 2
		}
	})
}

// sentence returns the mark for an event that must not be sent now because of its crash marker.
func (s *slowStart) sentence(it *item) (m Mark, held bool) {
	switch marker := crashMarkerOf(&it.row); {
	case marker.sudden() >= suspectAfter:
		m = lastError(it, fmt.Sprintf("suspect: alone in flight when a relay died, %d times", marker.sudden()))
		m.Held = HeldBlocked
		s.log.Warn("key blocked: suspect", topicAttr(it.row.Topic), "key", s.safeKey(it.row.Key.Key), "event", it.row.EventID, "crashes", marker.sudden(),
			"hint", `this event was alone in flight at each of these crashes: look at it, then "postrider retry" or "postrider skip" with its --id or --key`)
		return m, true
	case marker.sudden() == 0 && marker.sends > 1 && !marker.waited:
		marker.waited = true
		m = lastError(it, marker.String())
		m.Held, m.After = HeldRetry, retryDelay(marker.sends/2)
		s.log.Warn("event held: it was in flight at several crashes", topicAttr(it.row.Topic), "key", s.safeKey(it.row.Key.Key), "event", it.row.EventID,
			"crashes", marker.sends, "hint", `it is sent again soon; if the relay dies of it each time, remove it with "postrider skip"`)
		return m, true
	}
	return m, false
}

// mark commits the crash marker of a batch, at once or in a trial, and then calls send. It
// commits none for a batch that is no longer wanted.
func (s *slowStart) mark(b *batch, wanted func() bool, send func()) {
	marker := crashMarkerOf(&b.items[0].row)
	s.marked[b] = &markedSend{marker: crashMarker{sends: marker.sends + 1, survived: marker.survived}, wanted: wanted, send: send}
	if marker.sudden() == 0 || s.isHandler(b.dests[0]) && marker.sudden() < handlerTrialAfter {
		s.note(b)
		return
	}
	s.trials = append(s.trials, b)
	s.loop.wakeBy(time.Now())
}

func (s *slowStart) note(b *batch) {
	m := s.marked[b]
	if !m.wanted() {
		m.send()
		return
	}
	m.noted = true
	s.settler.mark(nil, lastError(b.items[0], m.marker.String()), func() {
		m.sent = time.Now()
		m.send()
	})
}

// withholds reports whether a batch has not gone to its broker yet.
func (s *slowStart) withholds(b *batch) bool { return s.marked[b] != nil && s.marked[b].sent.IsZero() }

// step notes the sends that the relay has outlived, and conducts the trials.
func (s *slowStart) step(now time.Time, inFlight map[*batch]time.Time) {
	for b, m := range s.marked {
		if !m.sent.IsZero() && s.outlived(b, m.sent, now) {
			delete(s.marked, b)
			m.marker.survived = m.marker.sends
			s.settler.mark(nil, lastError(b.items[0], m.marker.String()), func() { s.endTrial(b) })
		}
	}
	s.trials = slices.DeleteFunc(s.trials, func(b *batch) bool {
		unwanted := !s.marked[b].wanted()
		if unwanted {
			s.note(b)
		}
		return unwanted
	})
	if s.trial == nil && len(s.trials) > 0 && s.loop.reached(s.nextTrial, now) {
		s.trial, s.trials = s.trials[0], s.trials[1:]
	}
	if m := s.marked[s.trial]; m != nil && !m.noted && s.quiet(now, inFlight) {
		s.note(s.trial)
	}
}

// quiet reports whether the relay has outlived all other sends.
func (s *slowStart) quiet(now time.Time, inFlight map[*batch]time.Time) bool {
	for b, sent := range inFlight {
		if m := s.marked[b]; m != nil && m.noted || m == nil && !s.outlived(b, sent, now) {
			return false
		}
	}
	return true
}

// returned is told that a marked batch is no longer in flight. Its outcome replaces the marker.
func (s *slowStart) returned(b *batch) {
	delete(s.marked, b)
	s.settler.unmark(b.items[0])
	s.endTrial(b)
}

// endTrial leaves time for other batches before the next trial.
func (s *slowStart) endTrial(b *batch) {
	if s.trial == b {
		s.trial, s.nextTrial = nil, time.Now().Add(survivalTime)
		s.loop.wakeBy(s.nextTrial)
	}
}
