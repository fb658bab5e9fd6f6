package branchrecord

import (
	"strings"
	"testing"
)

func TestRecord_TellsRetiredBranchesApart(t *testing.T) {
	for record, want := range map[string]string{"": "/", "a,b": "a b/a b", "a,a-1,a:retired,retired": "a a-1 retired/a-1 retired"} {
		if got := strings.Join(Names(record), " ") + "/" + strings.Join(Active(record), " "); got != want {
			t.Errorf("%q: %q, want %q", record, got, want)
		}
	}
}
