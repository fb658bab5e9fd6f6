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

// failingByKey counts the events of each key that are known to fail at the destinations of a claim.
func failingByKey(items []*item) map[Key]int {
	failing, seen := map[Key]int{}, map[*destination]bool{}
	for _, it := range items {
		if seen[it.dest] || it.row.Key.Key == "" {
			continue
		}
		if seen[it.dest] = true; it.dest.judge.Scoring() {
			continue
		}
		for ref := range it.dest.judge.Failing() {
			if ref.key.Key != "" {
				failing[ref.key]++
			}
		}
	}
	return failing
}

// failedLast orders the events of a competing claim, in which a failure can end the claim or use up
// its time. Keys whose first event has failed without a refusal go last. The order within each key stays.
//
// No key is held, so a key that always fails keeps bringing untried events. Those would take the
// probes, so among the untried keys, those with the fewest failing events go first.
func failedLast(items []*item) {
	ranks, ofKey, failing := make(map[*item]uint64, len(items)), map[Key]uint64{}, failingByKey(items)
	for _, it := range heads(items) {
		if ranks[it] = it.standing().Rank; it.row.Key.Key != "" {
			ofKey[it.row.Key] = ranks[it]
		}
	}
	rank := func(it *item) uint64 { return max(ranks[it], ofKey[it.row.Key]) }
	compare := func(a, b *item) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(failing[a.row.Key], failing[b.row.Key]))
	}
	slices.SortStableFunc(items, compare)
	untried := map[*destination][]*item{}
	for _, it := range items {
		d := it.dest
		r, head := ranks[it]
		searching := d.failedAgain() && (isAmbiguous(d.judge.Cause()) || d.worthSearching())
		if some := untried[d]; searching && head && r == 0 && (some == nil || compare(some[0], it) == 0) {
			untried[d] = append(some, it)
		}
	}
	for d, some := range untried {
		probe := some[d.judge.PickProbe(len(some))]
		first, at := slices.IndexFunc(items, func(it *item) bool { return it.dest == d }), slices.Index(items, probe)
		copy(items[first+1:], items[first:at])
		items[first] = probe
	}
}
