package relay

import (
	"errors"
	"time"
)

// # Events that crash the application
//
// A handler ([Target].Handler) runs in the relay's parent, whose end also ends the relay. So the
// evidence must be in the row, and crash markers (slowstart.go) carry it, with these differences:
//
//   - A call can crash the application at any moment. The relay has outlived it only when it
//     returns, or when it goes on during a stop: a kill that follows belongs to a deployment.
//   - If the relay is left to stop by itself, it marks the calls that broke off just then. If it
//     dies too, the next relay starts slowly and marks all calls of that ramp.
//   - Trials hold up all other calls for long, so they begin only at the second crash.
//   - A crash in a trial uses an attempt. Without a limit of attempts, the event is blocked.

// errCrashed is the last error after such an attempt. It keeps the event on trial.
var errCrashed = errors.New("the application ended while it handled only this event")

const (
	handlerTrialAfter = suspectAfter - 1
	// exitTime is how far apart the parent's end may break a call and stop the relay, in either order.
	exitTime = time.Second
)

func hasHandler(targets map[string]Target) bool {
	for _, t := range targets {
		if t.Handler != "" {
			return true
		}
	}
	return false
}

func (s *slowStart) isHandler(d *destination) bool { return s.cfg.Targets[d.brokerName].Handler != "" }

// outlived reports whether a crash from now on says nothing against a batch in flight.
func (s *slowStart) outlived(b *batch, sent, now time.Time) bool {
	if s.isHandler(b.dests[0]) {
		return s.stopsInOrder(now)
	}
	return s.loop.reached(sent.Add(survivalTime), now)
}

func (s *slowStart) stopsInOrder(now time.Time) bool {
	return s.loop.stopping && s.loop.reached(s.loop.stopBy.Add(exitTime-s.cfg.DrainTimeout), now)
}

// brokeOff reports whether a handler's connection ended during a call.
func (s *slowStart) brokeOff(b *batch, err error) bool {
	return IsUnavailable(err) && isAmbiguous(err) && s.isHandler(b.dests[0])
}

// crashed reports whether a call has ended together with the application.
func (s *slowStart) crashed(b *batch, err error) bool {
	return s.brokeOff(b, err) && s.loop.stopping && !s.stopsInOrder(time.Now())
}

// afterCrash returns the mark that adds a crash to an event's marker.
func afterCrash(b *batch, it *item) Mark {
	marker := crashMarkerOf(&it.row)
	if b.marked || marker.sudden() < handlerTrialAfter { // a probe is no trial
		marker.sends++
	}
	return lastError(it, marker.String())
}

// owesAttempt reports whether an event's last trial has crashed the application.
func (s *slowStart) owesAttempt(it *item) bool {
	return s.isHandler(it.dest) && it.queue.topic.route.MaxAttempts > 0 && crashMarkerOf(&it.row).sudden() >= suspectAfter
}
