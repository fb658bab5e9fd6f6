package destinations

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/backoff"
	"github.com/postrider/postrider/relay/internal/engine/env"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/errclass"
	"github.com/postrider/postrider/relay/internal/judge"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// Breaker passes the results of each destination to its [judge.Judge], and carries out what that
// decides about the circuit: it logs outages, ends pauses, and tells the other components.
//
// While a circuit is open, fetches exclude the topics that have no other destination. Status
// Calls an open circuit "paused", and a half-open one "probing".
type Breaker struct {
	*env.Env
	Events circuitEvents
	Router *Router
	Pauses *Pauses

	Open  map[*state.Destination]struct{}
	Calls uint64 // counts the batches that have returned ([judge.Call])
	// retriesDue is when the last retry falls due for which a Drain waits; zero if there is none.
	retriesDue time.Time
}

// circuitEvents are told, synchronously, of each change of a circuit.
type circuitEvents interface {
	CircuitOpened(d *state.Destination)
	CircuitHalfOpened(d *state.Destination, now time.Time)
	CircuitClosed(d *state.Destination)
	ReadAgain(now time.Time)
}

const (
	// From manyOpen open circuits on, pauses end at multiples of probeGrid, so that one fetch
	// brings the probes of many destinations.
	manyOpen  = 8
	probeGrid = time.Second
	// From notableWait on, a wait that a destination asks for gets a line in the log.
	notableWait = 5 * time.Second
)

// Step makes the circuits whose pause is over half-open.
func (b *Breaker) Step(now time.Time) {
	for d := range b.Open {
		switch {
		case !d.IsOpen():
			delete(b.Open, d)
		case b.Loop.Once && d.Judge.Pauses() > state.DrainTries && d.Hangs():
			// Probes of destinations that hang overlap, so the Drain would never be idle.
		case b.Loop.Reached(d.Judge.Until(), now):
			delete(b.Open, d)
			d.Judge.BeginProbes()
			b.Events.CircuitHalfOpened(d, now)
		}
	}
	if !b.retriesDue.IsZero() && b.Loop.Reached(b.retriesDue, now) {
		b.retriesDue = time.Time{}
		b.Events.ReadAgain(now)
	}
}

// Observe shows the results of a batch to the judges. Its failures must then go to decide.
func (b *Breaker) Observe(batch *state.Batch, errs []error) {
	b.Calls++
	call := b.call(batch)
	var failed map[*state.Queue]bool
	for i, it := range batch.Items {
		d, err := it.Dest, errs[i]
		r := it.Result(err)
		switch {
		case err == nil:
			d.Accepted = call.Now
		case errclass.Postponed(err), errclass.Refused(err) && errclass.Panicked(err): // the destination was not asked
			continue
		case failed[it.Queue]:
			r.Kind = judge.Behind
		case errors.Is(err, errclass.ErrHeld): // behind a refusal, or behind the same key of another topic
			continue
		case !errclass.Refused(err):
			if failed == nil {
				failed = map[*state.Queue]bool{}
			}
			failed[it.Queue] = true
		}
		wasClosed := d.IsClosed()
		if d.Judge.Observe(&r, call); !wasClosed && d.IsClosed() {
			b.Log.Info("destination available", "broker", d.BrokerName, "destination", b.SafeName(d), naming.BranchAttr(d.Branch), "after", time.Since(d.Judge.Since()).Round(time.Millisecond))
			b.Events.CircuitClosed(d)
		}
	}
}

// call describes the batch that has just returned.
func (b *Breaker) call(batch *state.Batch) judge.Call {
	return judge.Call{Began: batch.Began, Ended: b.Calls, Now: time.Now(), Events: len(batch.Items)}
}

// Decide returns the verdict on a failure that is no refusal. moreProbes says that other events
// are ready for the destination.
func (b *Breaker) Decide(batch *state.Batch, it *state.Item, err error, moreProbes bool) judge.Verdict {
	d, r, call := it.Dest, it.Result(err), b.call(batch)
	wasOpen, wasAsked := d.IsOpen(), d.IsOpen() && d.Judge.Asked()
	if d.IsClosed() || state.CompareIDs(it.Row.ID, d.Probed) > 0 {
		d.Probed = it.Row.ID
	}
	v := d.Judge.Decide(&r, call, moreProbes)
	d.Outage.Failed(driver.LaneOf(it.Row.Key.Key, it.Row.EventID), call.Now)
	switch {
	case v.Paused && !wasOpen:
		b.Pauses.request(d, err)
		b.logOutage(d, err, call.Now)
		fallthrough
	case v.Paused:
		b.paused(d, call.Now)
	case d.IsClosed() && call.Now.Sub(d.Warned) >= time.Minute:
		d.Warned = call.Now
		b.warn("events fail and are retried", d, err)
	}
	if v.Paused && d.Judge.Asked() && !wasAsked && !errclass.WantsPause(err) {
		b.logWait(d, call.Now)
	}
	if b.Loop.Once && v.Fault != judge.Outage && v.Failures <= state.DrainTries && (!v.Limited || v.Wait < state.DrainWait) {
		b.retriesDue = backoff.Latest(b.retriesDue, call.Now.Add(v.Wait+state.StuckAfter)) // the wait begins with its mark
	}
	return v
}

func (b *Breaker) logOutage(d *state.Destination, err error, now time.Time) {
	if !d.FailedAgain() {
		b.warn("destination unavailable", d, err)
		d.CauseLog.Begin(err)
	} else if d.CauseLog.Changed(err, now) {
		b.warn("cause of the outage changed", d, err)
	}
}

func (b *Breaker) logWait(d *state.Destination, now time.Time) {
	if wait := d.Judge.Until().Sub(now); wait >= notableWait {
		b.Log.Warn("destination asked for a wait (Retry-After)", "broker", d.BrokerName, "destination", b.SafeName(d), "retry_in", wait.Round(time.Second),
			"hint", `to try it sooner: "postrider resume --destination BROKER/NAME"`)
	}
}

func (b *Breaker) warn(text string, d *state.Destination, err error) {
	b.Log.Warn(text, "broker", d.BrokerName, "destination", b.SafeName(d), naming.BranchAttr(d.Branch), "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
}

// paused follows the opening of a circuit, or a longer pause.
func (b *Breaker) paused(d *state.Destination, now time.Time) {
	_, known := b.Open[d]
	if until := d.Judge.Until(); !known && len(b.Open) >= manyOpen && until.Sub(now) > probeGrid {
		d.Judge.Reschedule(until.Add(until.Truncate(probeGrid).Add(probeGrid).Sub(until)))
	}
	b.Open[d] = struct{}{}
	b.Events.CircuitOpened(d)
}

// MissedProbe is told that a destination's turn did not come. A Drain does not wait for it again.
func (b *Breaker) MissedProbe(d *state.Destination) {
	if now := time.Now(); b.Loop.Once && d.IsHalfOpen() && d.Hangs() {
		d.Judge.Reopen(state.DrainTries, now)
		b.paused(d, now)
	}
}

// Forget closes the circuit of a destination that no route leads to any more.
func (b *Breaker) Forget(d *state.Destination) {
	d.Judge.Close()
	delete(b.Open, d)
}

// EndPause lets a destination be probed at once. The events that it has asked to wait are tried
// when their current step ends.
func (b *Breaker) EndPause(d *state.Destination) {
	d.Judge.Reschedule(time.Time{})
	d.Resumed = time.Now()
}

// EndWaits ends the pauses of the open circuits that operators have named, as status names them.
func (b *Breaker) EndWaits(names []string) {
	for _, name := range names {
		for d := range b.Open {
			if shown := b.SafeName(d); d.IsOpen() && (name == shown || name == d.BrokerName+"/"+shown) {
				b.Log.Info("wait ended by an operator", "broker", d.BrokerName, "destination", shown)
				b.EndPause(d)
			}
		}
	}
}

// AwaitsTry reports whether a Drain should still wait for a probe or a retry.
func (b *Breaker) AwaitsTry() bool {
	for d := range b.Open {
		if d.WorthWaiting() {
			return true
		}
	}
	return !b.retriesDue.IsZero()
}

// Unavailable describes the destinations that are down.
func (b *Breaker) Unavailable() (all []spec.DestinationStatus) {
	for _, d := range b.Router.Destinations {
		if !d.IsDown() {
			continue
		}
		state := "paused"
		if d.IsHalfOpen() {
			state = "probing"
		}
		all = append(all, spec.DestinationStatus{
			Broker: d.BrokerName, Name: b.SafeName(d), Branch: d.Branch, State: state, Since: d.Judge.Since(),
			Retry: max(0, time.Until(d.Judge.Until())), Failures: d.Judge.Pauses(), Cause: errclass.SafeError(d.Judge.Cause()),
			Asked: d.IsOpen() && d.Judge.Asked() && !b.Pauses.Destination(d),
		})
	}
	return all
}

// Failing describes the destinations at which some events fail, those with the most first.
func (b *Breaker) Failing() (all []spec.FailingDestination) {
	now := time.Now()
	for _, d := range b.Router.Destinations {
		if s, ok := d.Judge.Summary(now); ok {
			all = append(all, spec.FailingDestination{
				Broker: d.BrokerName, Name: b.SafeName(d), Branch: d.Branch, Events: s.Events, Failed: s.Failed,
				AtFault: s.AtFault, Crashing: s.Crashing, Cause: errclass.SafeError(s.Cause),
			})
		}
	}
	slices.SortFunc(all, func(x, y spec.FailingDestination) int {
		return cmp.Or(cmp.Compare(y.Failed, x.Failed), cmp.Compare(x.Broker, y.Broker), cmp.Compare(x.Name, y.Name))
	})
	return all
}
