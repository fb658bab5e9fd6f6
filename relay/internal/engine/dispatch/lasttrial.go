package dispatch

import (
	"time"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// # Before a suspect's last trial
//
// That trial runs alone, so it waits for all running calls, and one of those can take an hour. Meanwhile,
// a call may begin if its topic and type take less than half as long as the oldest call has run. Quick
// events thus go on until the long calls have ended, and the time for which all stops keeps halving.

// callTimes has how long a handler's calls take. Those that are quick or unknown are left out.
type callTimes map[callKind]time.Duration

type callKind struct{ topic, eventType string }

func kindOf(it *buffer.Item) callKind { return callKind{it.Row.Topic, it.Row.Type} }

// keptKinds bounds the memory. A kind that is forgotten can begin one more long call.
const keptKinds = 1024

func (c callTimes) note(it *buffer.Item, took time.Duration) {
	if len(c) >= keptKinds {
		clear(c)
	}
	if took < longCall/2 {
		delete(c, kindOf(it))
	} else {
		c[kindOf(it)] = took
	}
}

// awaitCalls notes how long the calls have run for which a trial waits.
func (s *slowStart) awaitCalls(now time.Time, inFlight map[*batch]time.Time) {
	for b, sent := range inFlight {
		if s.withholds(b) || !s.isHandler(b.dests[0]) {
			continue
		}
		if s.Loop.Reached(sent.Add(longCall), now) {
			s.oldestCall = max(s.oldestCall, now.Sub(sent))
			s.running[kindOf(b.Items[0])] = max(s.running[kindOf(b.Items[0])], now.Sub(sent))
		}
	}
}

// wouldDelayTrial reports whether an event's call could outlast those for which a trial waits.
func (s *slowStart) wouldDelayTrial(it *buffer.Item) bool {
	return s.oldestCall > 0 && 2*max(s.took[kindOf(it)], s.running[kindOf(it)]) >= s.oldestCall
}

// Remarks tells "status" of a trial that has kept other events waiting for a while.
func (p *Dispatcher) Remarks(now time.Time) []selfreport.Remark {
	s := p.slowStart
	if s.trial == nil || s.shared || now.Sub(s.trialSince) < longCall {
		return nil
	}
	return []selfreport.Remark{{
		Problem: "an event that may be crashing the application has its last try alone, so other events wait",
		Hint:    "slow events wait until the running calls have ended, and all events during that try",
	}}
}
