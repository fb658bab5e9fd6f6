package buffer

import (
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/cadence"
)

// Unmarked owns the list of the keys whose later rows could not be marked as behind, for lack of
// space. Fetches leave such a key out, as the marks would have made them. Unlike a key in [Locked], it
// still has its held rows read and delivered.
type Unmarked struct {
	changes *Changes
	keys    map[storeapi.Key]bool
	bytes   int
	until   time.Time
}

// unmarkedFor is how long the list lasts. No read of a key follows if an operator removes its held rows.
const unmarkedFor = 10 * time.Second

func (u *Unmarked) reset(changes *Changes) {
	*u = Unmarked{changes: changes, keys: map[storeapi.Key]bool{}}
}

// Has reports whether fetched rows of a key must stay in the table.
func (u *Unmarked) Has(k storeapi.Key) bool { return u.keys[k] }

// Add reports false if the list is full.
func (u *Unmarked) Add(k storeapi.Key) bool {
	if u.keys[k] || u.bytes > lockedBytes {
		return u.keys[k]
	}
	if len(u.keys) == 0 {
		u.until = time.Now().Add(unmarkedFor)
	}
	u.keys[storeapi.Key{Topic: strings.Clone(k.Topic), Key: strings.Clone(k.Key)}] = true
	u.bytes += lockedOverhead + len(k.Key)
	return true
}

// Remove lets a key be fetched again from its first row.
func (u *Unmarked) Remove(k storeapi.Key) {
	if !u.keys[k] {
		return
	}
	delete(u.keys, k)
	u.bytes -= lockedOverhead + len(k.Key)
	u.changes.Touch(k)
	u.changes.poller.ReadAgain(cadence.Unblocked)
}

// Step empties the list when its time is over.
func (u *Unmarked) Step(now time.Time) {
	if len(u.keys) == 0 || !u.changes.poller.Loop.Reached(u.until, now) {
		return
	}
	for k := range u.keys {
		u.Remove(k)
	}
}

// LeaveOut adds the keys to a query.
func (u *Unmarked) LeaveOut(q *storeapi.FetchQuery) {
	for k := range u.keys {
		leaveOut(q, k)
	}
}
