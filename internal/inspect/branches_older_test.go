package inspect

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/selfreport"
)

// No record is written beside such a relay, so only the current relay's report tells of the branches.
func TestVerdict_NamesAnOlderStandbyThatKeepsTopicsWaiting(t *testing.T) {
	for barred, want := range map[bool]int{false: 0, true: 1} {
		owner := current(selfreport.Report{})
		owner.report.Fleet.Branches = &selfreport.Branches{Digest: "d", Barred: barred}
		s := branchedStatus("", owner)
		s.Relays = append(s.Relays, Relay{Host: "old"})
		if got := concernsOf(s); len(s.Unassigned()) != want || strings.Contains(got, "stuck: The relay on old is of an earlier release") != barred {
			t.Errorf("barred %v: %q with %d failures", barred, got, len(s.Unassigned()))
		}
	}
}

func TestVerdict_FailsWhileTheOutboxRefusesBranches(t *testing.T) {
	for refused, want := range map[bool]int{false: 0, true: 1} {
		owner := current(selfreport.Report{Error: "the role lacks INSERT"})
		owner.report.Fleet.Branches = &selfreport.Branches{Digest: "d", Refused: refused}
		if got := branchedStatus("", owner).Unassigned(); len(got) != want || refused && got[0].Cause != "the role lacks INSERT" {
			t.Errorf("refused %v: %+v", refused, got)
		}
	}
}
