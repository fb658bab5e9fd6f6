package buffer

import (
	"strings"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/internal/cadence"
	"github.com/postrider/postrider/relay/internal/engine/destinations"
)

// Locked owns the list of the keys that wait because another session has locked one of their rows,
// or because the database has no space for their outcome.
// No row of such a key enters the buffer, and fetches leave it out. Package settle begins and ends
// these waits.
type Locked struct {
	buffer  *Buffer
	keys    map[storeapi.Key]bool
	keyless map[storeapi.RowID]*Item
	bytes   map[string]int // of the list, by topic
	ended   int
}

// LockName names what waits for a locked row: its key, or the row alone if it has none.
type LockName struct {
	storeapi.Key
	id storeapi.RowID
}

// LockNameOf returns the name under which a row would wait.
func LockNameOf(row *storeapi.Row) LockName {
	if row.Key.Key == "" {
		return LockName{row.Key, row.ID}
	}
	return LockName{Key: row.Key}
}

const (
	// lockedBytes bounds the list of one topic, because each fetch has all of it. Beyond that, as
	// after an UPDATE of a whole backlog, the topic waits as a whole.
	lockedBytes = 512 << 10
	// lockedOverhead is what an entry counts beside its key.
	lockedOverhead = 64
)

func (l *Locked) reset(b *Buffer) {
	*l = Locked{buffer: b, keys: map[storeapi.Key]bool{}, keyless: map[storeapi.RowID]*Item{}, bytes: map[string]int{}}
}

// Any reports whether some key waits.
func (l *Locked) Any() bool { return len(l.bytes) > 0 }

// HasKey reports whether a key waits.
func (l *Locked) HasKey(k storeapi.Key) bool { return l.keys[k] }

// KeysAmong returns the keys of some items that wait.
func (l *Locked) KeysAmong(items []*Item) map[storeapi.Key]bool {
	keys := map[storeapi.Key]bool{}
	for _, it := range items {
		if l.keys[it.Row.Key] {
			keys[it.Row.Key] = true
		}
	}
	return keys
}

// Has reports whether a row must stay in the table.
func (l *Locked) Has(row *storeapi.Row) bool {
	if row.Key.Key == "" {
		return l.keyless[row.ID] != nil
	}
	return l.keys[row.Key]
}

// Ended counts the waits that have ended. If it has risen during a read, the reply may lack their outcomes.
func (l *Locked) Ended() int { return l.ended }

// Begin makes the keys of some detached rows wait, and drops their queued rows.
func (l *Locked) Begin(items []*Item) {
	for _, it := range items {
		if l.Has(&it.Row) {
			continue
		}
		if it.Row.Key.Key == "" {
			l.keyless[it.Row.ID] = it
		} else {
			l.keys[it.Row.Key] = true
		}
		l.count(it.Row.Key, 1)
	}
	l.buffer.DropWhere(func(q *Queue) bool { return l.keys[q.Key] || l.buffer.router.Waits(q.Topic) })
}

// End lets a key be read again from its first row.
func (l *Locked) End(name LockName) {
	if name.Key.Key == "" {
		delete(l.keyless, name.id)
	} else {
		delete(l.keys, name.Key)
	}
	l.count(name.Key, -1)
	l.ended++
	l.buffer.Changes.Touch(name.Key)
	l.buffer.Changes.poller.ReadAgain(cadence.Unblocked)
}

func (l *Locked) count(k storeapi.Key, entries int) {
	l.bytes[k.Topic] += entries * (lockedOverhead + len(k.Key))
	l.buffer.router.SetWait(k.Topic, destinations.ForLocks, l.bytes[k.Topic] > lockedBytes)
	if l.bytes[k.Topic] <= 0 {
		delete(l.bytes, k.Topic)
	}
}

// LeaveOut adds the keys to a query. The rows without a key are part of its [Exclusion].
func (l *Locked) LeaveOut(q *storeapi.FetchQuery) {
	for k := range l.keys {
		if l.bytes[k.Topic] <= lockedBytes {
			leaveOut(q, k)
		}
	}
}

func leaveOut(q *storeapi.FetchQuery, k storeapi.Key) {
	q.Peek = false // a peek may ignore the keys
	if q.WithoutKeys == nil {
		q.WithoutKeys = map[string][]string{}
	}
	q.WithoutKeys[k.Topic] = append(q.WithoutKeys[k.Topic], k.Key)
}

// Detached returns a copy with only what an outcome needs. It belongs to no buffer, and keeps no
// other row of its fetch in memory.
func (it *Item) Detached() *Item {
	key := storeapi.Key{Topic: strings.Clone(it.Row.Topic), Key: strings.Clone(it.Row.Key.Key)}
	row := storeapi.Row{Ref: it.Row.Ref, Key: key, Type: strings.Clone(it.Row.Type), Queued: it.Row.Queued, Available: it.Row.Available, Attempts: it.Row.Attempts}
	detached := &Item{Row: row, Dest: it.Dest, detached: true}
	if it.Queue != nil {
		detached.Queue = &Queue{Key: key, Topic: it.Queue.Topic}
	}
	return detached
}
