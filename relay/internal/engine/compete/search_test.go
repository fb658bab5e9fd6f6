package compete

import (
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
	"github.com/postrider/postrider/relay/internal/judge"
)

// The first row of a key that a search defers need not be its oldest: another relay may have locked that.
func TestClaimSearch_ADeferredRowPassesNoEarlierRowOfItsClaim(t *testing.T) {
	t.Parallel()
	a, b := storeapi.Key{Topic: "orders", Key: "a"}, storeapi.Key{Topic: "orders", Key: "b"}
	var items []*buffer.Item
	for i, k := range []storeapi.Key{a, b, a, b} {
		items = append(items, &buffer.Item{Row: storeapi.Row{Ref: storeapi.Ref{ID: storeapi.IntID(int64(i))}, Key: k}, Dest: &destinations.Destination{}})
	}
	s := claimSearch{keys: map[storeapi.Key]*deferredKey{a: {first: storeapi.IntID(0)}, b: {first: storeapi.IntID(3)}}, due: time.Now().Add(time.Minute)}
	if free, behind := s.split(&claim{}, items); !slices.Equal(free, items[:1]) || !slices.Equal(behind, items[1:]) {
		t.Errorf("%d rows may be sent and %d wait, want only the first row to be sent", len(free), len(behind))
	}
}

func TestClaimSearch_AnEventThatKeepsFailingIsNoProbeAndHoldsItsKey(t *testing.T) {
	t.Parallel()
	d := &destinations.Destination{}
	var items []*buffer.Item
	for i, key := range []string{"a", "", "a", "", "b"} {
		row := storeapi.Row{Ref: storeapi.Ref{ID: storeapi.IntID(int64(i))}, Key: storeapi.Key{Topic: "orders", Key: key}}
		items = append(items, &buffer.Item{Row: row, Dest: d})
	}
	call := judge.Call{Began: 1, Ended: 2, Now: time.Now(), Events: 3}
	d.Judge.Observe(&judge.Result[destinations.EventRef]{Kind: judge.Accepted}, call)
	for _, it := range items[:2] {
		d.Judge.Decide(&judge.Result[destinations.EventRef]{ID: it.EventRef(), Kind: judge.Failed, Failures: 1}, call, false)
	}
	d.Judge.BeginProbes()
	s := claimSearch{keys: map[storeapi.Key]*deferredKey{}, due: time.Now().Add(time.Minute)}
	if free, behind := s.split(&claim{}, items); !slices.Equal(free, items[3:]) || !slices.Equal(behind, items[:3]) {
		t.Errorf("%d rows may be sent and %d wait, want only the last two to be sent", len(free), len(behind))
	}
}

// A few untried events at the end of a claim may fail too, and would take the round from those behind them.
func TestClaimSearch_AFullClaimOfFailedEventsMakesRoomForProbes(t *testing.T) {
	t.Parallel()
	const failed = 9
	items := searchedEvents(failed + 1)
	for _, it := range items[:failed] {
		it.Row.Failures.Uncounted = 3
	}
	s := claimSearch{keys: map[storeapi.Key]*deferredKey{}}
	if s.skip(&claim{fresh: true}, items) {
		t.Error("a claim with all rows has left its untried event to the next")
	}
	c := &Competitor{pace: &claimPace{}}
	if cl := (&claim{c: c, full: true}); !s.skip(cl, items) || cl.Len() != failed {
		t.Errorf("%d rows are deferred, want the %d that have failed", cl.Len(), failed)
	}
	for _, it := range items[:failed] {
		it.Row.Key.Key = "order"
	}
	if cl := (&claim{c: c, full: true}); s.skip(cl, items) || cl.Len() > 0 {
		t.Errorf("%d rows of a key are deferred, although they may only have met the outage", cl.Len())
	}
}
