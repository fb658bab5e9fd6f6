package inspect

import (
	"testing"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
)

func TestVerdict_FailsWhileTheOutboxRefusesBranches(t *testing.T) {
	for refused, want := range map[bool]int{false: 0, true: 1} {
		owner := current(selfreport.Report{Error: "the role lacks INSERT"})
		owner.report.Fleet.Branches = selfreport.Branches{Refused: refused}
		if got := branchedStatus("", owner).Unassigned(); len(got) != want || refused && got[0].Cause != "the role lacks INSERT" {
			t.Errorf("refused %v: %+v", refused, got)
		}
	}
}
