package relay

import (
	"slices"
	"testing"
	"time"
)

// The first row of a key that a search defers need not be its oldest: another relay may have locked that.
func TestClaimSearch_ADeferredRowPassesNoEarlierRowOfItsClaim(t *testing.T) {
	t.Parallel()
	a, b := Key{Topic: "orders", Key: "a"}, Key{Topic: "orders", Key: "b"}
	var items []*item
	for i, k := range []Key{a, b, a, b} {
		items = append(items, &item{row: Row{Ref: Ref{ID: IntID(int64(i))}, Key: k}})
	}
	s := claimSearch{keys: map[Key]RowID{a: IntID(0), b: IntID(3)}, due: time.Now().Add(time.Minute)}
	if free, behind := s.split(&claim{}, items); !slices.Equal(free, items[:1]) || !slices.Equal(behind, items[1:]) {
		t.Errorf("%d rows may be sent and %d wait, want only the first row to be sent", len(free), len(behind))
	}
}
