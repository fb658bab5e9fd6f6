package inspect

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/stored/selfreport"
	"github.com/postrider/postrider/internal/operate/doctor"
)

func TestRelayErrors_RepeatsOnlyCurrentOnes(t *testing.T) {
	t.Parallel()
	failing := selfreport.Report{Error: "no space", Remarks: []selfreport.Remark{{Problem: "a delay"}, {Problem: "no history", Urgent: true}}}
	found := relayErrors([]Relay{{}, {report: failing}, {report: failing, expired: true}})
	want := doctor.Findings{{Severity: doctor.Action, Problem: "no space"}, {Severity: doctor.Action, Problem: "no history"}, {Severity: doctor.Note, Problem: "silent"}}
	if len(found) != len(want) {
		t.Fatalf("found %+v", found)
	}
	for i, f := range found {
		if f.Severity != want[i].Severity || !strings.Contains(f.Problem, want[i].Problem) {
			t.Errorf("found %+v, want %+v", f, want[i])
		}
	}
}
