package relay

import (
	"cmp"
	"slices"
)

// heads returns the first event of each key. Only those may be tried before all others.
func heads(items []*item) (out []*item) {
	seen := map[Key]bool{}
	for _, it := range items {
		if k := it.row.Key; k.Key == "" || !seen[k] {
			out, seen[k] = append(out, it), true
		}
	}
	return out
}

// failedLast orders the events of a competing claim, in which a failure can end the claim or use up
// its time. Keys whose first event has failed without a refusal go last. The order within each key stays.
func failedLast(items []*item) {
	ranks, ofKey := make(map[*item]uint64, len(items)), map[Key]uint64{}
	untried := map[*destination][]*item{}
	for _, it := range heads(items) {
		rank := it.standing().Rank
		if ranks[it] = rank; it.row.Key.Key != "" {
			ofKey[it.row.Key] = rank
		}
		if d := it.dest; rank == 0 && d.failedAgain() && (isAmbiguous(d.judge.Cause()) || d.worthSearching()) {
			untried[d] = append(untried[d], it)
		}
	}
	rank := func(it *item) uint64 { return max(ranks[it], ofKey[it.row.Key]) }
	slices.SortStableFunc(items, func(a, b *item) int { return cmp.Compare(rank(a), rank(b)) })
	for d, some := range untried {
		probe := some[d.judge.PickProbe(len(some))]
		first, at := slices.IndexFunc(items, func(it *item) bool { return it.dest == d }), slices.Index(items, probe)
		copy(items[first+1:], items[first:at])
		items[first] = probe
	}
}
