package judge

import (
	"cmp"
	"math/rand/v2"
	"time"

	"github.com/postrider/postrider/internal/text/instant"
)

// Types tells an outage of a handler from that of a server which only some types of its events need.
// The zero value is ready for use.
//
// A type's failure is confined if another type has passed since this one began to fail, did so
// recently, and has not failed since. The handler's circuit then stays closed, and the type has a circuit
// of its own. Until there is that evidence, the handler's circuit opens as usual, so a backlog behind
// an outage of all types costs no writes. Its probes prefer the types that have not failed.
//
// A type's circuit keeps its failures from filling the handler's places. It opens after a run of failed
// first tries, if those need more than half of the places. The type's events are then held without a call,
// except for one probe at a time. Any answer closes it. So does a fall of that need, for which a held
// event counts like the last failure. Prompt failures therefore hold no healthy event of their type.
type Types struct {
	failing map[string]*failingType
	passed  map[string]Call // the types whose last result was a success
}

type failingType struct {
	first Call
	cause error
	run   int // the first tries that have failed since the last answer

	// busyUntil is when half of the places would be done with the first tries so far.
	busyUntil time.Time
	last      Call // that has failed

	opened  time.Time // zero while the circuit is closed
	probed  time.Time // when the last probe began
	probing bool      // that probe has not failed yet
}

// charge counts a first try that ends now, and that has taken as long as the last failure.
func (f *failingType) charge(now time.Time) {
	began, work := now.Add(-f.last.Took), 2*f.last.Took/time.Duration(max(f.last.Places, 1))
	f.busyUntil = instant.Earlier(instant.Later(f.busyUntil, began).Add(work), now.Add(longestPause))
}

func (f *failingType) isOpen(now time.Time) bool {
	return !f.opened.IsZero() && now.Before(f.busyUntil)
}

const (
	// keptTypes bounds each of the maps.
	keptTypes = 256
	// evidenceLife is how long a success speaks for the destination.
	evidenceLife = time.Minute
	// mixedPause is the longest pause while some type may be healthy, or after a doubted refusal.
	mixedPause = 3 * time.Second
	// typePause is the least time between two probes of a type, and how long its events wait in
	// memory for a probe's result.
	typePause = time.Second
)

// observe takes the result of an event. counts says that a failure lengthens the run.
func (t *Types) observe(name string, kind Kind, err error, counts bool, c Call) {
	if t.passed == nil || max(len(t.passed), len(t.failing)) >= keptTypes {
		t.failing, t.passed = map[string]*failingType{}, map[string]Call{}
	}
	f := t.failing[name]
	switch {
	case kind == Accepted:
		delete(t.failing, name)
		t.passed[name] = c
	case kind == Refused && f != nil:
		*f = failingType{first: f.first}
	case kind >= Failed:
		if f == nil {
			f = &failingType{first: c}
			delete(t.passed, name)
			t.failing[name] = f
		}
		f.cause, f.last, f.probing = err, c, false
		if counts {
			f.run++
			f.charge(c.Now)
		}
	}
}

// Fails reports whether no event of a type has passed since one has failed.
func (t *Types) Fails(name string) bool { return t.failing[name] != nil }

// Mixed reports whether some types fail, and another has not.
func (t *Types) Mixed() bool { return len(t.failing) > 0 && len(t.passed) > 0 }

// Confined reports whether a type's failure says nothing about the destination.
func (t *Types) Confined(name string, now time.Time) bool {
	f := t.failing[name]
	if f == nil {
		return false
	}
	for _, other := range t.passed {
		if other.follows(f.first.Ended) && now.Sub(other.Now) < evidenceLife {
			return true
		}
	}
	return false
}

// Sending is told of each event that is sent. If its type is down, that is a probe. Slow failures
// take long to make a whole run, so a shorter one counts once the type has failed for a while.
func (t *Types) Sending(name string, now time.Time) {
	f := t.failing[name]
	if f == nil {
		return
	}
	if !f.isOpen(now) {
		f.opened = time.Time{}
	}
	down := f.run >= outageRun || f.run >= ProbesPerRound && now.Sub(f.first.Now) >= outageSilence
	fillsPlaces := f.busyUntil.Sub(now) >= typePause
	if f.isOpen(now) || down && fillsPlaces {
		f.opened, f.probed, f.probing = cmp.Or(f.opened, now), now, true
	}
}

// Holding is told of each event that the circuit holds in place of its first try.
func (t *Types) Holding(name string, now time.Time) {
	if f := t.failing[name]; f != nil {
		f.charge(now)
	}
}

// handlerDown closes the circuits of the types, because the end of that outage may be the end of theirs.
func (t *Types) handlerDown() {
	for _, f := range t.failing {
		f.opened = time.Time{}
	}
}

// Novelty orders the events that could probe a type.
type Novelty int

// Each of these waits one typePause longer than the one before, so that it gets only the probes which that leaves.
const (
	New Novelty = iota + 1
	Untried
	Tried
)

// Gate says what a type's circuit does with an event. The zero value lets it be sent.
type Gate struct {
	// AwaitsProbe is the time until which it stays in memory, because a probe may close the circuit.
	AwaitsProbe time.Time
	// Hold is how long it waits in the table, because of Cause.
	Hold  time.Duration
	Cause error
}

// Gate returns what happens to an event of a type now. A hold lasts up to as long as the circuit has been open, and is
// random, so that events keep falling due as probes.
func (t *Types) Gate(name string, n Novelty, now time.Time) Gate {
	f := t.failing[name]
	if f == nil || !f.isOpen(now) {
		return Gate{}
	}
	nextProbe := f.last.Now.Add(time.Duration(n) * typePause)
	if f.probing {
		nextProbe = f.probed.Add(longestPause)
	}
	switch until := f.probed.Add(typePause); {
	case f.probing && now.Before(until):
		return Gate{AwaitsProbe: until}
	case now.Before(nextProbe):
		hold := min(max(now.Sub(f.opened), typePause), longestWait)
		return Gate{Hold: hold/2 + rand.N(hold), Cause: f.cause}
	}
	return Gate{}
}
