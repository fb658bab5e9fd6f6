package fairness

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/engine/eventloop"
	"github.com/postrider/postrider/relay/internal/engine/settle"
)

// bypass reads past the backlogs of busy and closed keys while the relay sets them aside, as held or
// skipped rows. It owns the list of those keys.
//
// A fetch brings the lowest rows that are not set aside, so a new key would wait until every row
// before it is. A database scans a row far faster than that. So some fetches, the passes, leave
// those keys out. If a pass is cut by further such keys, they join the list, and the next pass
// follows at once. Between such rounds of passes, the other fetches get at least as much time.
//
// A key leaves the list with its round, because it may be healthy by the next. Only a large backlog
// that a pass has found stays until another fetch reaches it, so that no round has to find it again.
//
// A pass takes only the first rows of a key, or none, and counts as a fetch that was cut. So the
// order of a key does not depend on the list.
type bypass struct {
	loop    *eventloop.Loop
	batch   int
	settler *settle.Settler
	skipped *skippedRows // nil in the bypass of ordinary fetches

	listed map[storeapi.Key]bool // true for a key that stays after its round
	bytes  int                   // of listed

	passing bool          // a round is running
	spent   time.Duration // on its passes
	aside   int           // rowsSetAside at the end of the last round, or of the last whole fetch
	next    time.Time     // the earliest start of a round; zero unless the last other fetch was cut
}

const (
	passEvery    = time.Second
	longestRound = 3 * time.Second
	// keptRows is how many rows a pass takes of a key that it adds to the list.
	keptRows = 16
	// largeBacklog is the number of rows in one pass from which a key stays on the list.
	largeBacklog = 256
	// listedBytes bounds the list, because one statement has all of it. A full list begins anew.
	listedBytes = 512 << 10
	// listedOverhead is what each key adds to that statement beside its text.
	listedOverhead = 16
)

func (b *bypass) reset() {
	b.listed, b.bytes = nil, 0
	b.passing, b.spent, b.aside, b.next = false, 0, b.rowsSetAside(), time.Time{}
}

// rowsSetAside only grows.
func (b *bypass) rowsSetAside() int {
	if b.skipped == nil {
		return b.settler.MarkedBehind()
	}
	return b.settler.MarkedBehind() + b.skipped.total
}

// apply turns a fetch into a pass during a round, and reports whether it did.
func (b *bypass) apply(q *storeapi.FetchQuery) bool {
	if !b.passing {
		return false
	}
	q.WithoutKeys, q.Peek, q.Arm = map[string][]string{}, false, 0
	for k := range b.listed {
		q.WithoutKeys[k.Topic] = append(q.WithoutKeys[k.Topic], k.Key)
	}
	return true
}

// fetched is told of a fetch that is no pass. A round begins if a whole batch was set aside since
// the last. A Drain has none, because nothing waits for one of its events in particular.
func (b *bypass) fetched(f *storeapi.Fetched, now time.Time) {
	if !f.More || b.loop.IsDrain() {
		b.reset()
		return
	}
	if len(b.listed) > 0 {
		reached := rowsByKey(f)
		b.forget(func(k storeapi.Key, _ bool) bool { return reached[k] > 0 })
	}
	if b.next.IsZero() {
		b.next = now.Add(passEvery)
	}
	if !now.Before(b.next) && b.rowsSetAside()-b.aside >= b.batch {
		b.list(f)
		b.passing = len(b.listed) > 0
	}
}

// passed is told of a pass, and removes the backlogs of listed keys from its result.
func (b *bypass) passed(f *storeapi.Fetched, sent, now time.Time) {
	found, rows := f.More && b.list(f), map[storeapi.Key]int{}
	excess := func(r storeapi.Row) bool {
		_, listed := b.listed[r.Key]
		rows[r.Key]++
		return listed && rows[r.Key] > keptRows
	}
	f.Rows, f.Closed, f.More = slices.DeleteFunc(f.Rows, excess), slices.DeleteFunc(f.Closed, excess), true
	b.endPass(found, sent, now)
}

// endPass also ends the round, unless the pass has found further keys and the round may go on.
func (b *bypass) endPass(found bool, sent, now time.Time) {
	full := b.bytes >= listedBytes
	b.spent += now.Sub(sent)
	if found && !full && b.spent < longestRound {
		return
	}
	b.forget(func(_ storeapi.Key, stays bool) bool { return full || !stays })
	b.passing, b.spent, b.aside, b.next = false, 0, b.rowsSetAside(), now.Add(max(passEvery, b.spent))
}

// list adds the closed keys of a cut result, and the open keys with more than keptRows in topics
// that have listed keys or skipped rows. It reports whether a key was new.
func (b *bypass) list(f *storeapi.Fetched) bool {
	before, rows, topics := len(b.listed), rowsByKey(f), map[string]bool{}
	for i := range f.Closed {
		b.add(f.Closed[i].Key, rows[f.Closed[i].Key])
	}
	for k := range b.listed {
		topics[k.Topic] = true
	}
	for k, n := range rows {
		busy := topics[k.Topic] && n > keptRows
		if b.skipped != nil {
			busy = n+b.skipped.rowsOf(k) > keptRows
		}
		if busy {
			b.add(k, n)
		}
	}
	return len(b.listed) > before
}

func (b *bypass) add(k storeapi.Key, rows int) {
	if _, listed := b.listed[k]; listed || k.Key == "" || b.bytes >= listedBytes {
		return
	}
	if b.listed == nil {
		b.listed = map[storeapi.Key]bool{}
	}
	k = storeapi.Key{Topic: strings.Clone(k.Topic), Key: strings.Clone(k.Key)} // a store's strings may share memory with payloads
	b.listed[k], b.bytes = b.passing && rows >= largeBacklog, b.bytes+listedSize(k)
}

func (b *bypass) forget(match func(k storeapi.Key, stays bool) bool) {
	maps.DeleteFunc(b.listed, match)
	b.bytes = 0
	for k := range b.listed {
		b.bytes += listedSize(k)
	}
}

func listedSize(k storeapi.Key) int { return listedOverhead + len(k.Topic) + len(k.Key) }

func rowsByKey(f *storeapi.Fetched) map[storeapi.Key]int {
	count := map[storeapi.Key]int{}
	for _, rows := range [][]storeapi.Row{f.Rows, f.Closed} {
		for i := range rows {
			count[rows[i].Key]++
		}
	}
	return count
}
