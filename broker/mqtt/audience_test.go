package mqtt

import (
	"fmt"
	"testing"
)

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

func TestAudience_RemembersATypeBesideManyKeys(t *testing.T) {
	var a audience
	l := &link{}
	a.noteHeard(l, "t/a/*", "t/a/shipped")
	for n := range 2 * mostRemembered {
		a.noteHeard(l, fmt.Sprintf("t/%d/*", n), fmt.Sprintf("t/%d/paid", n))
	}
	if a.noteHeard(l, "t/a/*", "t/a/paid"); a.noteUnheard(l, "t/a/*", "t/a/shipped") != wanted {
		t.Error("a type that was heard counts as delivered")
	}
}
