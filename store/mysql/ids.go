package mysql

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/store/internal/inflight"
	"github.com/postrider/postrider/store/internal/rules"
)

// This file renders sets of row ids as conditions.

// run is ids without a gap.
type run struct{ low, high int64 }

// maxRuns bounds the ranges of a statement.
const maxRuns = 64

// skipping is the cheapest condition for the rows that are not in skip. A relay that has only some
// lanes has scattered ids in flight, and planning a range costs more than passing a few index
// entries. The addition keeps the server from making ranges of the list.
func skipping(skip []storeapi.RowID) rawSQL {
	const fewRuns, entriesPerRange = 4, 8
	ids := rules.Integers(skip)
	if runs := min(len(runsOf(ids)), maxRuns); runs > fewRuns && len(ids) <= runs*entriesPerRange {
		return "AND o.id + 0 NOT IN (" + intList(ids) + ")"
	}
	return notInFlight(skip)
}

// skippingOwn is skipping for one topic, given its own ids and those of unknown topics. It returns
// the condition for all topics unless that is much longer. Topics that alternate have scattered ids
// each, but consecutive ones together.
func skippingOwn(own, unknown []storeapi.RowID, ofAll rawSQL) rawSQL {
	const idBytes = 8
	if 2*idBytes*(len(own)+len(unknown)) >= len(ofAll) {
		return ofAll
	}
	return skipping(inflight.Merge(own, unknown))
}

// notInFlight is the condition for the rows that are not in skip, which is ascending. It names
// the ranges between runs of ids, so that the server does not read the rows in flight.
func notInFlight(skip []storeapi.RowID) rawSQL {
	ids := rules.Integers(skip)
	runs := runsOf(ids)
	if len(runs) == 0 {
		return ""
	}
	var rest []int64
	if len(runs) > maxRuns {
		runs = longest(runs, maxRuns)
		rest = slices.DeleteFunc(ids, func(id int64) bool { return holds(runs, id) })
	}
	var b strings.Builder
	b.WriteString("AND (o.id < ")
	for i, r := range runs {
		if i > 0 {
			b.WriteString(" OR o.id BETWEEN " + strconv.FormatInt(runs[i-1].high+1, 10) + " AND " + strconv.FormatInt(r.low-1, 10))
			continue
		}
		b.WriteString(strconv.FormatInt(r.low, 10))
	}
	b.WriteString(" OR o.id > " + strconv.FormatInt(runs[len(runs)-1].high, 10) + ")")
	if len(rest) > 0 {
		b.WriteString(" AND o.id NOT IN (" + string(intList(rest)) + ")")
	}
	return rawSQL(b.String())
}

// hasID is the condition for the rows with some ids, of which there is at least one. It names
// ranges if there are few, because a range takes only one descent of the index.
func hasID(wanted []storeapi.RowID) rawSQL {
	ids := rules.Integers(wanted)
	slices.Sort(ids)
	runs := runsOf(ids)
	if len(runs) > maxRuns {
		return "o.id IN (" + intList(ids) + ")"
	}
	ranges := make([]string, len(runs))
	for i, r := range runs {
		ranges[i] = bind("o.id BETWEEN ? AND ?", r.low, r.high)
	}
	return rawSQL(strings.Join(ranges, " OR "))
}

// runsOf makes runs of ascending ids.
func runsOf(ids []int64) (runs []run) {
	for _, id := range ids {
		if n := len(runs); n > 0 && id <= runs[n-1].high+1 {
			runs[n-1].high = max(runs[n-1].high, id)
			continue
		}
		runs = append(runs, run{id, id})
	}
	return runs
}

// longest returns the n longest runs in their order.
func longest(runs []run, n int) []run {
	by := slices.Clone(runs)
	slices.SortFunc(by, func(a, b run) int { return cmp.Compare(b.high-b.low, a.high-a.low) })
	by = by[:n]
	slices.SortFunc(by, func(a, b run) int { return cmp.Compare(a.low, b.low) })
	return by
}

// holds reports whether an id lies in one of the runs.
func holds(runs []run, id int64) bool {
	i, found := slices.BinarySearchFunc(runs, id, func(r run, id int64) int { return cmp.Compare(r.low, id) })
	return found || i > 0 && id <= runs[i-1].high
}
