package relay

import (
	"slices"
	"strings"
	"time"
)

// bypass reads past the backlogs of busy and closed keys while the relay sets them aside, as held or
// skipped rows. It owns the list of those keys.
//
// A fetch brings the lowest rows that are not set aside, so a new key would wait until every row
// before it is. A database scans a row far faster than that. So some fetches, the passes,
// leave those keys out. If a pass is cut by further such keys, they join the list, and the next pass
// follows at once. Between such rounds of passes, ordinary fetches get at least as much time.
//
// A pass takes only the first rows of a key, or none, and counts as a fetch that was cut. So the
// order of a key does not depend on the list.
type bypass struct {
	*env
	settler *settler
	// lookahead is nil in the bypass of ordinary fetches. Looks read other topics, and so have their own.
	lookahead *lookahead

	listed  map[Key]bool
	byTopic map[string][]string
	bytes   int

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
	// listedBytes bounds the list, because one statement has all of it. A full list begins anew.
	listedBytes = 512 << 10
	// listedOverhead is what each key adds to that statement beside its text.
	listedOverhead = 16
)

func (b *bypass) reset() {
	b.forgetKeys()
	b.passing, b.spent, b.aside, b.next = false, 0, b.rowsSetAside(), time.Time{}
}

// rowsSetAside only grows.
func (b *bypass) rowsSetAside() int {
	if b.lookahead == nil {
		return b.settler.behind
	}
	return b.settler.behind + b.lookahead.added
}

func (b *bypass) forgetKeys() { b.listed, b.byTopic, b.bytes = nil, nil, 0 }

// apply turns a fetch into a pass during a round.
func (b *bypass) apply(q *FetchQuery) {
	if b.passing {
		q.WithoutKeys, q.Peek, q.Arm = b.byTopic, false, 0
	}
}

// fetched is told of a fetch that is no pass. A round begins if a whole batch was set aside since the last.
// A Drain has none, because nothing waits for one of its events in particular.
func (b *bypass) fetched(f *Fetched, now time.Time) {
	switch {
	case !f.More || b.loop.once:
		b.reset()
	case b.next.IsZero():
		b.next = now.Add(passEvery)
	case !now.Before(b.next) && b.rowsSetAside()-b.aside >= b.db.Batch:
		b.list(f)
		b.passing = len(b.listed) > 0
	}
}

// passed is told of a pass, and removes the backlogs of listed keys from its result.
func (b *bypass) passed(f *Fetched, sent, now time.Time) {
	found := f.More && b.list(f)
	rows := map[Key]int{}
	f.Rows = slices.DeleteFunc(f.Rows, func(r Row) bool {
		rows[r.Key]++
		return b.listed[r.Key] && rows[r.Key] > keptRows
	})
	f.Closed, f.More = slices.DeleteFunc(f.Closed, func(r Row) bool { return b.listed[r.Key] }), true
	b.endPass(found, sent, now)
}

// endPass also ends the round, unless the pass has found further keys and the round may go on.
func (b *bypass) endPass(found bool, sent, now time.Time) {
	if b.spent += now.Sub(sent); found && b.bytes < listedBytes && b.spent < longestRound {
		return
	}
	if b.bytes >= listedBytes {
		b.forgetKeys()
	}
	b.passing, b.spent, b.aside, b.next = false, 0, b.rowsSetAside(), now.Add(max(passEvery, b.spent))
}

// list adds the closed keys of a cut result, and the open keys with more than keptRows in topics
// that have closed or skipped rows. It reports whether a key was new.
func (b *bypass) list(f *Fetched) bool {
	before, rows := len(b.listed), map[Key]int{}
	for i := range f.Closed {
		b.add(f.Closed[i].Key)
	}
	for i := range f.Rows {
		k := f.Rows[i].Key
		if rows[k]++; k.Key != "" && b.isBacklog(k, rows[k]) {
			b.add(k)
		}
	}
	return len(b.listed) > before
}

func (b *bypass) isBacklog(k Key, rows int) bool {
	if b.lookahead == nil {
		return rows > keptRows && b.byTopic[k.Topic] != nil
	}
	return rows+b.lookahead.rowsOf(k) > keptRows
}

func (b *bypass) add(k Key) {
	if b.listed[k] || b.bytes >= listedBytes {
		return
	}
	if b.listed == nil {
		b.listed, b.byTopic = map[Key]bool{}, map[string][]string{}
	}
	k = Key{strings.Clone(k.Topic), strings.Clone(k.Key)} // a store's strings may share memory with payloads
	b.listed[k], b.byTopic[k.Topic] = true, append(b.byTopic[k.Topic], k.Key)
	b.bytes += listedOverhead + len(k.Topic) + len(k.Key)
}
