package compete

import (
	"cmp"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// heads returns the first event of each key. Only those may be tried before all others.
func heads(items []*buffer.Item) (out []*buffer.Item) {
	seen := map[storeapi.Key]bool{}
	for _, it := range items {
		if k := it.Row.Key; k.Key == "" || !seen[k] {
			out, seen[k] = append(out, it), true
		}
	}
	return out
}

// failingByKey counts the events of each key that are known to fail at the destinations of a claim.
func failingByKey(items []*buffer.Item) map[storeapi.Key]int {
	failing, seen := map[storeapi.Key]int{}, map[*destinations.Destination]bool{}
	for _, it := range items {
		if seen[it.Dest] || it.Row.Key.Key == "" {
			continue
		}
		seen[it.Dest] = true
		if it.Dest.Judge.Scoring() {
			continue
		}
		for ref := range it.Dest.Judge.Failing() {
			if ref.Key.Key != "" {
				failing[ref.Key]++
			}
		}
	}
	return failing
}

// failedLast orders the events of a competing claim, in which a failure can end the claim or use up
// its time. Keys whose first event has failed without a refusal go last. The order within each key stays.
//
// No key is held, so a key that always fails keeps bringing untried events. Those would take the
// probes, so among the untried keys, those with the fewest failing events go first. Another relay may have
// delivered those events since. So a key yields only until its first event is longestHold old, unless
// the destination is down. now is the database's time.
func failedLast(items []*buffer.Item, now time.Time) {
	ranks, ofKey, failing := make(map[*buffer.Item]uint64, len(items)), map[storeapi.Key]uint64{}, failingByKey(items)
	for _, it := range heads(items) {
		ranks[it] = it.Standing().Rank
		if it.Row.Key.Key != "" {
			ofKey[it.Row.Key] = ranks[it]
		}
		if ranks[it] == 0 && it.Dest.IsClosed() && now.Sub(it.Row.Queued) > longestHold {
			delete(failing, it.Row.Key)
		}
	}
	rank := func(it *buffer.Item) uint64 { return max(ranks[it], ofKey[it.Row.Key]) }
	compare := func(a, b *buffer.Item) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(failing[a.Row.Key], failing[b.Row.Key]))
	}
	slices.SortStableFunc(items, compare)
}

// retriesEarly moves the keys that failedLast has put last to just behind the first event, unless
// their destination is down. In a backlog, every claim may be cut short before it reaches them.
// The first event stays, because the failure of a retry proves something only after a success.
func retriesEarly(items []*buffer.Item) {
	early, keys := map[*buffer.Item]bool{}, map[storeapi.Key]bool{}
	for _, it := range heads(items) {
		early[it] = it.Standing().Rank > 0 && it.Dest.IsClosed()
		keys[it.Row.Key] = early[it] && it.Row.Key.Key != ""
	}
	place := func(it *buffer.Item) int {
		if early[it] || keys[it.Row.Key] {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(items[1:], func(a, b *buffer.Item) int { return cmp.Compare(place(a), place(b)) })
}
