package busykeys

import (
	"slices"
	"testing"

	"github.com/postrider/postrider/internal/contract/storeapi"
)

func TestSample_HasEachBusyKeyTwice(t *testing.T) {
	t.Parallel()
	for _, keys := range []int{1, 2, stride, 10 * stride} {
		rows := make([]storeapi.RowID, keys*4*fewRows)
		for i := range rows {
			rows[i] = storeapi.IntID(int64(i))
		}
		sample, ofKey := Sample(rows), make([]int, keys)
		for _, id := range sample {
			ofKey[int(id.Int())%keys]++ // the keys take turns
		}
		if least := slices.Min(ofKey); least < 2 || len(sample) != len(rows)/stride {
			t.Errorf("%d keys: %d of %d rows are sampled, and only %d of one key", keys, len(sample), len(rows), least)
		}
		if few := Sample(rows[:fewRows-1]); few != nil {
			t.Errorf("few rows have the sample %v", few)
		}
	}
}
