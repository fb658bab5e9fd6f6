package branches

import (
	"errors"
	"slices"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/buffer"
)

// # Locks that the store cannot find
//
// On MySQL, a session that edits one key also locks the gaps beside it in the index, where the copies
// of other keys belong. If a split times out although none of its rows is locked, each of its keys is
// split alone the next time. A key that fails alone waits like one with a locked row.

// narrowing owns the keys whose last split has met such a lock.
type narrowing struct {
	keys map[storeapi.Key]bool
	last time.Time // of such a split
}

// forgetNarrowing is longer than a key waits between two tries.
const forgetNarrowing = 3 * time.Minute

// errHiddenLock is the result of the events of a key that has failed alone.
var errHiddenLock = errors.Join(errors.New("another session holds a lock that the copies need"), errclass.ErrNotSent)

// divide returns the indexes of a batch for each call: first the other keys together, and then each
// listed key alone.
func (n *narrowing) divide(items []*buffer.Item) [][]int {
	if time.Since(n.last) > forgetNarrowing {
		n.keys = nil
	}
	if len(n.keys) == 0 {
		return nil
	}
	parts, partOf := [][]int{nil}, map[storeapi.Key]int{}
	for i, it := range items {
		key := it.Row.Key
		if n.keys[key] && partOf[key] == 0 {
			partOf[key], parts = len(parts), append(parts, nil)
		}
		parts[partOf[key]] = append(parts[partOf[key]], i)
	}
	return parts
}

// returned takes the results of a batch, and returns the items that have failed alone.
func (n *narrowing) returned(items []*buffer.Item, errs []error) (locked []*buffer.Item) {
	for i, it := range items {
		switch {
		case errs[i] == nil:
			delete(n.keys, it.Row.Key)
		case errors.Is(errs[i], errHiddenLock):
			locked, n.last = append(locked, it), time.Now()
		case metHiddenLock(errs[i]):
			if n.keys == nil {
				n.keys = map[storeapi.Key]bool{}
			}
			n.keys[it.Row.Key], n.last = true, time.Now()
		}
	}
	return locked
}

func metHiddenLock(result error) bool {
	failure, failed := errors.AsType[*splitFailure](result)
	return failed && failure.rowsFree && errclass.IsLockTimeout(failure.cause)
}

// splitParts makes the calls of [narrowing.divide], until one fails or too little time is left to wait for a lock.
func (s *Splitter) splitParts(items []*buffer.Item, parts [][]int, split func([]*buffer.Item) []error) []error {
	if len(parts) <= 1 {
		return split(items)
	}
	errs, began := errclass.SameResult(errclass.ErrNotSent, len(items)), time.Now()
	for n, part := range parts {
		some := make([]*buffer.Item, len(part))
		for j, i := range part {
			some[j] = items[i]
		}
		results := split(some)
		for j, i := range part {
			errs[i] = results[j]
			if n > 0 && metHiddenLock(results[j]) {
				errs[i] = errHiddenLock
			}
		}
		if slices.ContainsFunc(results, errclass.Postponed) || time.Since(began) > s.timeout/4 {
			break
		}
	}
	return errs
}
