package judge

import "time"

// Types tells an outage of a handler from that of a server which only some types of its events need.
// The zero value is ready for use.
//
// A type's failure is confined if another type has passed since this one began to fail, did so
// recently, and has not failed since. Each such event then waits alone, and the circuit stays closed.
// Until there is that evidence, the circuit opens as usual, so a backlog behind a real outage costs
// nothing. Its probes prefer the types that have not failed.
type Types struct {
	failingSince map[string]uint64 // as Call.Ended
	passed       map[string]Call   // the types whose last result was a success
}

const (
	// keptTypes bounds each of the maps.
	keptTypes = 256
	// evidenceLife is how long a success speaks for the destination.
	evidenceLife = time.Minute
	// mixedPause is the longest pause while some type may be healthy, or after a doubted refusal.
	mixedPause = 3 * time.Second
)

// Observe takes the result of an event.
func (t *Types) Observe(name string, kind Kind, c Call) {
	if t.passed == nil || max(len(t.passed), len(t.failingSince)) >= keptTypes {
		t.failingSince, t.passed = map[string]uint64{}, map[string]Call{}
	}
	switch {
	case kind == Accepted:
		delete(t.failingSince, name)
		t.passed[name] = c
	case kind >= Failed && !t.Fails(name):
		delete(t.passed, name)
		t.failingSince[name] = c.Ended
	}
}

// Fails reports whether no event of a type has passed since one has failed.
func (t *Types) Fails(name string) bool {
	_, fails := t.failingSince[name]
	return fails
}

// Mixed reports whether some types fail, and another has not.
func (t *Types) Mixed() bool { return len(t.failingSince) > 0 && len(t.passed) > 0 }

// Confined reports whether a type's failure says nothing about the destination.
func (t *Types) Confined(name string, now time.Time) bool {
	since, fails := t.failingSince[name]
	if !fails {
		return false
	}
	for _, other := range t.passed {
		if other.follows(since) && now.Sub(other.Now) < evidenceLife {
			return true
		}
	}
	return false
}
