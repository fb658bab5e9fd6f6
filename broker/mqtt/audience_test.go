package mqtt

import "testing"

func TestAudience_AFamilyWaitsAgainWhenItsSubscriberHasGone(t *testing.T) {
	var a audience
	a.noteHeard("t/*", "t/paid")
	if !a.noteUnheard("t/*", "t/placed") || a.noteUnheard("u/*", "u/placed") {
		t.Error("only the other types of a family that was heard are unwanted")
	}
	if a.noteUnheard("t/*", "t/paid") || a.noteUnheard("t/*", "t/placed") {
		t.Error("events count as delivered although their subscriber has gone")
	}
}
