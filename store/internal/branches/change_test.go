package branches

import (
	"strings"
	"testing"

	"github.com/postrider/postrider/internal/contract/naming"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/test/onetopic"
)

func TestPlan_WaitsForOtherCopiesOnlyIfABranchIsGainedOrNoneIsLeft(t *testing.T) {
	for _, c := range []struct{ recorded, wanted, waitsFor string }{
		{"a c", "a c c:retired", ""},
		{"a c c:retired", "a c", ""},
		{"a c c:retired", "a", ""},
		{"a", "a c", "b"},
		{"a", "a c c:retired", "b"},
		{"a c:retired", "a c c:retired", "b"},
		{"a a:retired", "", "b"},
	} {
		records := []storeapi.Control{onetopic.Record("t", strings.Fields(c.recorded))}
		change := Plan(Wanted{"t": onetopic.Listing(strings.Fields(c.wanted))}, records, []string{naming.CopyTopic("t", "b")})
		if got := strings.Join(change.Results["t"].Waiting, " "); got != c.waitsFor || change.Waits != (got != "") {
			t.Errorf("from %q to %q: %+v, want a wait for %q", c.recorded, c.wanted, change, c.waitsFor)
		}
	}
}
