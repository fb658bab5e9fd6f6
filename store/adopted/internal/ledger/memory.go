package ledger

import (
	"math"
	"sync"
	"time"
)

// Memory is what a running relay has seen of the ledger. A restore of the database takes the
// stored ledger back in time, while brokers and consumers keep the names that were given since.
// The zero value is ready for use.
type Memory struct {
	mu sync.Mutex
	// Entries are kept in two generations, which bounds their number.
	young, old map[int64]entry
	last       assignment
	others     bool // other relays may be publishing
	// highest and epoch are the maxima of all entries that were seen, and created is the time of last.
	highest, epoch, created int64
}

// assignment is a stored entry. If the ledger would give its name to another event, it was restored.
type assignment struct {
	number, epoch int64
	made          bool
	shared        bool // another relay may have made later ones
}

const (
	// generation is the number of entries in one generation.
	generation = 1 << 14
	// unseen is how many numbers other relays may have used beyond the highest that this one saw.
	unseen = 1 << 16
)

func (m *Memory) lastAssigned() assignment {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.last
}

func (m *Memory) noteOthers(possible bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.others, m.last.shared = possible, m.last.shared || possible
}

// note remembers a view that is stored. unused has the lowest free epoch of each row before its assignment.
func (m *Memory) note(v *view, assigned []Row, unused []int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, r := range assigned {
		// A row that is sent again may have had its entry before the backup.
		e, _ := v.entry(r.Number)
		if seen, ok := m.entry(r.Number); ok && seen.epoch < e.epoch || !ok && !r.Replayed && !r.Tried {
			m.last, m.created = assignment{number: r.Number, epoch: e.epoch, made: true, shared: m.others || e.epoch < unused[i]}, e.created
		}
	}
	for index, p := range v.pages {
		for slot, e := range p.entries {
			number := index*pageSize + int64(slot)
			if seen, ok := m.entry(number); ok && (seen.epoch > e.epoch || seen == e) {
				continue
			}
			if m.young == nil || len(m.young) >= generation {
				m.young, m.old = map[int64]entry{}, m.young
			}
			m.young[number] = e
			m.highest, m.epoch = max(m.highest, number), max(m.epoch, e.epoch)
		}
	}
}

func (m *Memory) entry(number int64) (e entry, ok bool) {
	if e, ok = m.young[number]; !ok {
		e, ok = m.old[number]
	}
	return e, ok
}

// restore puts back what a view has lost of the rows' entries. If it has lost the last assignment,
// which was made before the view was read, all numbers so far count as used.
func (m *Memory) restore(v *view, last assignment, rows []Row) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if last.made && v.nextEpoch(last.number, 0) <= last.epoch {
		// The time exceeds the epochs that only other relays knew, too.
		v.add(usedRange{UpTo: min(m.highest, math.MaxInt64-unseen) + unseen, Epoch: max(m.epoch+1, time.Now().Unix()), After: m.created})
		v.Location = location{} // other relays need not wait
	}
	for _, r := range rows {
		seen, remembered := m.entry(r.Number)
		if e, stored := v.entry(r.Number); remembered && (!stored || e.epoch < seen.epoch) {
			seen.phase = repeatable
			v.put(r.Number, seen)
		}
	}
}
