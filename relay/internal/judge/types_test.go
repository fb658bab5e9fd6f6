package judge

import "testing"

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
			types.observe("mail", Failed, nil, true, b.call())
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
