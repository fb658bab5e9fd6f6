package relay_test

import (
	"context"
	"slices"
	"testing"

	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/relay/memory"
)

// leavingOut is a store that reports rows which it leaves out.
type leavingOut struct{ *memory.Store }

func (leavingOut) Report(context.Context) (relay.Report, error) {
	return relay.Report{LeftOutEvents: 3, LeftOut: []relay.LeftOut{{Events: 3, Reason: "they have no topic", Hint: "correct them"}}}, nil
}

func TestDrain_ReportsTheRowsThatAreLeftOut(t *testing.T) {
	t.Parallel()
	for _, claim := range []string{relay.ClaimLanes, relay.ClaimCompeting} {
		w := newWorld(t, memory.ServerConfig{})
		report, err := w.relay(func(c *relay.Config) {
			c.Databases[0].Store, c.Databases[0].Claim = leavingOut{w.db.Connect()}, claim
		}).Drain(t.Context())
		want := []relay.Leftover{{Database: "db", What: "3 rows are left out", Why: "they have no topic (hint: correct them)"}}
		if err != nil || !slices.Equal(report.Left, want) {
			t.Errorf("%s: left %+v, %v", claim, report.Left, err)
		}
	}
}
