package judge

import (
	"testing"
	"time"
)

func TestTypes_ASuccessEndsTheFailureOfItsType(t *testing.T) {
	var types Types
	b := newBench()
	types.observe("mail", Failed, nil, true, b.call())
	types.observe("order", Accepted, nil, true, b.call())
	if !types.Confined("mail", b.now) {
		t.Fatal("a failure is not confined although another type has passed since")
	}

	types.observe("mail", Accepted, nil, true, b.call())
	if types.Fails("mail") || types.Mixed() {
		t.Error("a type still fails after its success")
	}

	// This may be the start of an outage, about which the earlier successes say nothing.
	types.observe("mail", Failed, nil, true, b.call())
	if types.Confined("mail", b.now) {
		t.Error("a new failure is confined although no type has passed since")
	}
}

func TestTypes_ATypeThatIsDownGetsOneProbeAtATime(t *testing.T) {
	for _, answer := range []Kind{Accepted, Refused} {
		var types Types
		b := newBench()
		for range outageRun {
			if types.Sending("mail", b.now); types.Gate("mail", Tried, b.now) != (Gate{}) {
				t.Fatal("the circuit has opened before a whole run")
			}
			types.observe("mail", Failed, nil, true, lasting(b.call(), 2*time.Second))
		}
		types.Sending("mail", b.now)
		if types.Gate("mail", New, b.now).AwaitsProbe.IsZero() || types.Gate("mail", New, b.now.Add(typePause)).Hold == 0 {
			t.Error("events must wait a moment for a probe, and then be held")
		}
		types.observe("mail", Failed, nil, true, b.call())
		b.now = b.now.Add(2 * typePause)
		if types.Gate("mail", Untried, b.now) != (Gate{}) || types.Gate("mail", Tried, b.now).Hold == 0 {
			t.Error("the next probe must go to an event that was not tried")
		}
		if types.observe("mail", answer, nil, true, b.call()); types.Gate("mail", Tried, b.now) != (Gate{}) {
			t.Errorf("an answer of kind %d has not closed the circuit", answer)
		}
	}
}

// lasting makes c a call of a handler with eight places.
func lasting(c Call, took time.Duration) Call {
	c.Took, c.Places = took, 8
	return c
}

func TestTypes_ATypeIsHeldOnlyWhileItsFailuresFillThePlaces(t *testing.T) {
	var types Types
	b := newBench()
	for _, phase := range []struct {
		name        string
		took, every time.Duration
		held        bool
	}{
		{"prompt failures", time.Millisecond, 10 * time.Millisecond, false},
		{"few slow failures", 2 * time.Second, time.Second, false},
		{"many slow failures", 2 * time.Second, 100 * time.Millisecond, true},
		{"fewer of them", 2 * time.Second, 2 * time.Second, false},
		{"many again", 2 * time.Second, 100 * time.Millisecond, true},
		{"failures that have become prompt", time.Millisecond, 100 * time.Millisecond, false},
	} {
		held, began := false, b.now
		for ; b.now.Sub(began) < time.Minute; b.now = b.now.Add(phase.every) {
			if types.Gate("mail", New, b.now) == (Gate{}) {
				types.Sending("mail", b.now)
				types.observe("mail", Failed, nil, true, lasting(b.call(), phase.took))
			} else {
				types.Holding("mail", b.now)
			}
			held = held || b.now.Sub(began) > 30*time.Second && types.Gate("mail", New, b.now) != (Gate{})
		}
		if held != phase.held {
			t.Errorf("%s: held is %v", phase.name, held)
		}
	}
}
