package rebuilding

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestNearFirst_FindsEachPlaceAndLooksFarOnlyAtAGap(t *testing.T) {
	t.Parallel()
	const limit = 8
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		var places []int64
		gaps := 1 // the end of the list
		for place := int64(0); len(places) < 100; {
			step := 1 + random.Int64N(1+int64(seed)/2)
			if step > limit {
				gaps++
			}
			place += step
			places = append(places, place)
		}
		var got []int64
		farReads := 0
		for after := int64(0); ; after = got[len(got)-1] {
			page, _ := nearFirst(after, limit, func(last int64) ([]int64, error) {
				if last > after+limit {
					farReads++
				}
				found := slices.DeleteFunc(slices.Clone(places), func(p int64) bool { return p <= after || p > last })
				return found[:min(len(found), limit)], nil
			})
			if len(page) == 0 {
				break
			}
			got = append(got, page...)
		}
		if !slices.Equal(got, places) || farReads > gaps {
			t.Errorf("seed %d: read %v of %v, and looked far %d times for %d gaps", seed, got, places, farReads, gaps)
		}
	}
}
