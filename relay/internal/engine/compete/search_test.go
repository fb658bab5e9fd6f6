package compete

import (
	"slices"
	"testing"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// The first row of a key that a search defers need not be its oldest: another relay may have locked that.
func TestClaimSearch_ADeferredRowPassesNoEarlierRowOfItsClaim(t *testing.T) {
	t.Parallel()
	a, b := driver.Key{Topic: "orders", Key: "a"}, driver.Key{Topic: "orders", Key: "b"}
	var items []*buffer.Item
	for i, k := range []driver.Key{a, b, a, b} {
		items = append(items, &buffer.Item{Row: driver.Row{Ref: driver.Ref{ID: driver.IntID(int64(i))}, Key: k}})
	}
	s := claimSearch{keys: map[driver.Key]*deferredKey{a: {first: driver.IntID(0)}, b: {first: driver.IntID(3)}}, due: time.Now().Add(time.Minute)}
	if free, behind := s.split(&claim{}, items); !slices.Equal(free, items[:1]) || !slices.Equal(behind, items[1:]) {
		t.Errorf("%d rows may be sent and %d wait, want only the first row to be sent", len(free), len(behind))
	}
}
