package judge

import "testing"

func TestTypes_ASuccessEndsTheFailureOfItsType(t *testing.T) {
	var types Types
	b := newBench()
	types.Observe("mail", Failed, b.call())
	types.Observe("order", Accepted, b.call())
	if !types.Confined("mail", b.now) {
		t.Fatal("a failure is not confined although another type has passed since")
	}

	types.Observe("mail", Accepted, b.call())
	if types.Fails("mail") || types.Mixed() {
		t.Error("a type still fails after its success")
	}

	// This may be the start of an outage, about which the earlier successes say nothing.
	types.Observe("mail", Failed, b.call())
	if types.Confined("mail", b.now) {
		t.Error("a new failure is confined although no type has passed since")
	}
}
