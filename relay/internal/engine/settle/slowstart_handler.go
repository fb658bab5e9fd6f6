package settle

import (
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/spec"
)

const (
	// ExitTime is how far apart the parent's end may break a call and stop the relay, in either order.
	ExitTime = time.Second
)

func HasHandler(targets map[string]spec.Target) bool {
	for _, t := range targets {
		if t.Handler != "" {
			return true
		}
	}
	return false
}

func (s *SlowStart) IsHandler(d *state.Destination) bool {
	return s.Cfg.Targets[d.BrokerName].Handler != ""
}

// outlived reports whether a crash from now on says nothing against a batch in flight.
func (s *SlowStart) outlived(b *state.Batch, sent, now time.Time) bool {
	if s.IsHandler(b.Dests[0]) {
		return s.stopsInOrder(now)
	}
	return s.Loop.Reached(sent.Add(survivalTime), now)
}

func (s *SlowStart) stopsInOrder(now time.Time) bool {
	return s.Loop.Stopping && s.Loop.Reached(s.Loop.StopBy.Add(ExitTime-s.Cfg.DrainTimeout), now)
}

// BrokeOff reports whether a handler's connection ended during a call.
func (s *SlowStart) BrokeOff(b *state.Batch, err error) bool {
	return errclass.IsUnavailable(err) && errclass.IsAmbiguous(err) && s.IsHandler(b.Dests[0])
}

// Crashed reports whether a call has ended together with the application.
func (s *SlowStart) Crashed(b *state.Batch, err error) bool {
	return s.BrokeOff(b, err) && s.Loop.Stopping && !s.stopsInOrder(time.Now())
}

// AfterCrash returns the mark that adds a crash to an event's marker.
func AfterCrash(b *state.Batch, it *state.Item) driver.Mark {
	marker := state.CrashMarkerOf(&it.Row)
	if b.Marked || marker.Sudden() < state.HandlerTrialAfter { // a probe is no trial
		marker.Sends++
	}
	return state.LastError(it, marker.String())
}

// OwesAttempt reports whether an event's last trial has crashed the application.
func (s *SlowStart) OwesAttempt(it *state.Item) bool {
	return s.IsHandler(it.Dest) && it.Queue.Topic.Route.MaxAttempts > 0 && state.CrashMarkerOf(&it.Row).Sudden() >= state.SuspectAfter
}
