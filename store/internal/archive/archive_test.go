package archive

import (
	"fmt"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/operate"
)

func TestOlderHalf_LeavesNoEarlierEventOfAKeyBehind(t *testing.T) {
	of := func(key string, place int64) *entry {
		return &entry{key: storeapi.Key{Key: key}, turn: operate.Event{Place: place}.Turn(), ref: operate.Ref{ID: storeapi.IntID(place)}}
	}
	older, rest := olderHalf([]*entry{of("a", 1), of("a", 4), of("b", 2), of("a", 3), of("b", 5), of("c", 0)})
	places := func(entries []*entry) (all []int64) {
		for _, e := range entries {
			all = append(all, e.ref.ID.Int())
		}
		return all
	}
	if got := fmt.Sprint(places(older), places(rest)); got != "[1 4 2 3] [5 0]" {
		t.Errorf("split into %s", got)
	}
}
