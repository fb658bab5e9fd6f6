package postgres

import (
	"math"
	"slices"

	"github.com/postrider/postrider/relay"
)

// The server reads a row before it can tell that the row is in flight. While a backlog drains,
// up to three batches are in flight below the next one, and their ids are mostly consecutive.
// A fetch therefore scans only the ranges of ids between long runs of such rows.

// rangeSettings are for the scans of one topic between two ids. See queryRanges.
var rangeSettings = append(slices.Clip(fetchSettings), setting{"enable_sort", "off"})

// shortestRun is the number of rows in flight that is worth another range. A range costs one
// descent of the index for each topic, and a descent costs as much as several rows.
func shortestRun(topics int64) int { return int(max(64, 16*topics)) }

// idRanges cover every id that is not in a long run of rows in flight.
type idRanges struct {
	first, last []int64
	skip        []relay.RowID // the rows in flight within the ranges
}

// rangesAround leaves out each run of at least shortest consecutive ids. Without such a run,
// there is one range. skip is in the order of [relay.FetchQuery].Skip.
func rangesAround(skip []relay.RowID, shortest int) idRanges {
	r := idRanges{first: []int64{0}}
	for len(skip) > 0 {
		n := 1
		for n < len(skip) && skip[n].Lo == skip[n-1].Lo+1 {
			n++
		}
		low, high := skip[0].Int(), skip[n-1].Int()
		if n >= shortest && r.first[len(r.first)-1] <= low && low <= high && high < math.MaxInt64 {
			r.last, r.first = append(r.last, low-1), append(r.first, high+1)
		} else {
			r.skip = append(r.skip, skip[:n]...)
		}
		skip = skip[n:]
	}
	r.last = append(r.last, math.MaxInt64)
	return r
}

func (r idRanges) params() []param {
	return []param{
		int8Array(len(r.first), func(i int) int64 { return r.first[i] }),
		int8Array(len(r.last), func(i int) int64 { return r.last[i] }),
	}
}
