package dispatch

import (
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/engine/routing"
)

// # Events that crash the application
//
// A handler runs in the relay's parent, whose end also ends the relay. So the
// evidence must be in the row, and crash markers carry it, with these differences:
//
//   - A call can crash the application at any moment. The relay has outlived it only when it
//     returns, or when it goes on during a stop: a kill that follows belongs to a deployment.
//   - If the relay is left to stop by itself, it marks the calls that broke off just then. If it
//     dies too, the next relay starts slowly and marks all calls of that ramp.
//   - Trials begin at the second crash. They run one at a time, but beside ordinary events, because a
//     call can take minutes. Another event may then have caused a crash, so only the marker counts it.
//   - The last trial that the route's MaxCrashes allows runs alone. If it crashes too, all of them become
//     attempts, and the event is given up. Without a limit, there are two trials, and the event is blocked.
//
// The relay dies with the application in Go, where both are one process, and when a whole container is
// killed. Nothing records the first such crash, so trials then begin after three crashes instead of two.
//
// By default, an event has ten trials. Its earlier failures count, so that it has seven after three
// exceptions, but it always has at least two. A kill counts for no event once the relay has been
// stopping for a second.

// exitTime is how far apart the parent's end may break a call and stop the relay, in either order.
const exitTime = time.Second

func (s *slowStart) isHandler(d *destinations.Destination) bool {
	return s.cfg.Targets[d.BrokerName].Handler != ""
}

// outlived reports whether a crash from now on says nothing against a batch in flight.
func (s *slowStart) outlived(b *batch, sent, now time.Time) bool {
	if s.isHandler(b.dests[0]) {
		return s.stopsInOrder(now)
	}
	return s.Loop.Reached(sent.Add(survivalTime), now)
}

func (s *slowStart) stopsInOrder(now time.Time) bool {
	return s.Loop.Stopping() && s.Loop.Reached(s.Loop.StopBy().Add(exitTime-s.cfg.DrainTimeout), now)
}

// brokeOff reports whether a handler's connection ended during a call.
func (s *slowStart) brokeOff(b *batch, err error) bool {
	return errclass.IsUnavailable(err) && errclass.IsAmbiguous(err) && s.isHandler(b.dests[0])
}

// crashed reports whether a call has ended together with the application.
func (s *slowStart) crashed(b *batch, err error) bool {
	return s.brokeOff(b, err) && s.Loop.Stopping() && !s.stopsInOrder(time.Now())
}

// afterCrash returns the mark that adds a crash to an event's marker.
func afterCrash(b *batch, it *buffer.Item) storeapi.Mark {
	marker := it.Row.Failures.Crashes
	if b.marked || marker.Sudden() < buffer.HandlerTrialAfter { // a probe is no trial
		marker = marker.Crashed()
	}
	return it.WithCrashes(marker)
}

// crashedTrials is negative for an event that needs no trial yet.
func crashedTrials(it *buffer.Item) int {
	return it.Row.Failures.Crashes.Sudden() - buffer.HandlerTrialAfter
}

// trialsLeft includes the one that is about to begin. Whatever the limit is, the first is a shared one.
func trialsLeft(it *buffer.Item) int {
	limit := it.Queue.Topic.Route.Policy.MaxCrashes
	return max(limit-it.Row.Attempts, 2) - crashedTrials(it)
}

// sharesTrial reports whether other events may run during a batch's trial.
func (s *slowStart) sharesTrial(b *batch) bool {
	return s.isHandler(b.dests[0]) && trialsLeft(b.Items[0]) > 1
}

// awaitsTrial reports whether an event must wait for another's trial. In a batch, it would take a place.
func (s *slowStart) awaitsTrial(it *buffer.Item) bool {
	if s.trial == nil && len(s.trials) == 0 {
		return false
	}
	return buffer.HasCrashMarker(&it.Row) && s.isHandler(it.Dest) && crashedTrials(it) >= 0
}

// pauseAfterTrial returns the mark with which an event waits for its route's backoff, once after each crashed trial.
func (s *slowStart) pauseAfterTrial(it *buffer.Item, marker storeapi.Crashes) (m storeapi.Mark, held bool) {
	if marker.Waited {
		return m, false
	}
	m = it.WithCrashes(marker.Held())
	m.Held, m.After = storeapi.HeldRetry, routing.RetryWait(it.Queue.Topic.Route.Retry, crashedTrials(it))
	s.Log.Warn("event held: it may be crashing the application", naming.TopicAttr(it.Row.Topic), "key", s.Redact.Key(it.Row.Key.Key),
		"event", it.Row.EventID, "crashes", marker.Sudden(), "trials_left", trialsLeft(it))
	return m, true
}

// owesAttempts reports whether an event's last trial has crashed the application.
func (s *slowStart) owesAttempts(it *buffer.Item) bool {
	return s.isHandler(it.Dest) && it.Queue.Topic.Route.Policy.MaxCrashes > 0 && trialsLeft(it) <= 0
}

// chargeTrials counts the earlier trials as attempts, and returns the result of the last.
func chargeTrials(it *buffer.Item) error {
	it.AddAttempts(min(crashedTrials(it), it.Queue.Topic.Route.Policy.MaxCrashes) - 1)
	if it.Queue.Topic.Route.Policy.IsLast(it.Row.Attempts + 1) {
		return errclass.Rejected(errclass.ErrCrashed)
	}
	return errclass.Permanent(errclass.ErrCrashed)
}
