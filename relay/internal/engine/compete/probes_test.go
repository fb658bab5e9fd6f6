package compete

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/judge"
)

// searchedEvents returns untried events without keys. Their destination has answered once, has then
// failed a round of probes, and is being probed again.
func searchedEvents(n int) (items []*buffer.Item) {
	d := &destinations.Destination{Outlet: &destinations.Outlet{}}
	d.Judge.Observe(&judge.Result[destinations.EventRef]{Kind: judge.Accepted}, judge.Call{Began: 1, Ended: 2, Now: time.Now(), Events: 1})
	failure := &judge.Result[destinations.EventRef]{ID: destinations.EventRef{ID: storeapi.IntID(-1)}, Kind: judge.Failed, Err: errors.New("down")}
	d.Judge.Decide(failure, judge.Call{Began: 3, Ended: 4, Now: time.Now().Add(time.Minute), Events: 1}, false)
	d.Judge.BeginProbes()
	d.Judge.Reopen(1, time.Now())
	d.Judge.BeginProbes()
	for i := range n {
		items = append(items, &buffer.Item{Row: storeapi.Row{Ref: storeapi.Ref{ID: storeapi.IntID(int64(i))}}, Dest: d})
	}
	return items
}

// The oldest events would otherwise take the rest of each round, and a run of them may fail together.
func TestLeadOf_ChoosesAWholeRoundWithoutALookahead(t *testing.T) {
	t.Parallel()
	items := searchedEvents(100)
	lead := (&claim{c: &Competitor{}}).leadOf(items[0].Dest, &probeChoice{untried: slices.Clone(items)})
	if len(lead) != judge.ProbesPerRound || lead[0] != items[len(items)-1] {
		t.Errorf("%d probes, want a round that begins with the youngest event", len(lead))
	}
}
