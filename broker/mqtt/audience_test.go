package mqtt

import "testing"

func TestAudience_AFamilyWaitsAgainWhenItsSubscriberHasGone(t *testing.T) {
	var a audience
	l := &link{}
	a.noteHeard(l, "t/*", "t/paid")
	if a.noteUnheard(l, "t/*", "t/placed") != unwanted || a.noteUnheard(l, "u/*", "u/placed") != unknown {
		t.Error("only the other types of a family that was heard are unwanted")
	}
	if a.noteUnheard(l, "t/*", "t/paid") != wanted || a.noteUnheard(l, "t/*", "t/placed") != unknown {
		t.Error("events count as delivered although their subscriber has gone")
	}
}

func TestAudience_AServerThatHasLostItsSessionsLosesNoEvent(t *testing.T) {
	var a audience
	before, after := &link{}, &link{}
	a.noteHeard(before, "t/*", "t/created")
	a.noteHeard(before, "t/*", "t/paid")
	if a.noteUnheard(after, "t/*", "t/shipped") != unknown {
		t.Error("an event counts as delivered although nobody may be subscribed")
	}
	a.noteHeard(after, "t/*", "t/created")
	if a.noteUnheard(after, "t/*", "t/paid") != wanted {
		t.Error("a type counts as delivered because another subscriber has returned first")
	}
}
