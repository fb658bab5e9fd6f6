package dispatch

import (
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/errclass"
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
//   - Trials hold up all other calls for long, so they begin only at the second crash.
//   - A crash in a trial uses an attempt. Without a limit of attempts, the event is blocked.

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
func afterCrash(b *batch, it *buffer.Item) driver.Mark {
	marker := buffer.CrashMarkerOf(&it.Row)
	if b.marked || marker.Sudden() < buffer.HandlerTrialAfter { // a probe is no trial
		marker = marker.Crashed()
	}
	return it.WithError(marker.String())
}

// owesAttempt reports whether an event's last trial has crashed the application.
func (s *slowStart) owesAttempt(it *buffer.Item) bool {
	return s.isHandler(it.Dest) && it.Queue.Topic.Route.MaxAttempts > 0 && buffer.CrashMarkerOf(&it.Row).Sudden() >= buffer.SuspectAfter
}

// crashFailure is the result of that attempt. The default retries outlast an outage, but must not
// let one event crash the application for a day.
func crashFailure(it *buffer.Item) error {
	if policy := it.Queue.Topic.Route.Policy; policy.MaxCrashes < policy.MaxAttempts && it.Row.Attempts+1 >= policy.MaxCrashes {
		return errclass.Permanent(errclass.ErrCrashed)
	}
	return errclass.Rejected(errclass.ErrCrashed)
}
