package sqlinbox

import (
	"bytes"
	"slices"
	"sync"
	"time"
)

const (
	// keepFor is how long a confirmed event stays, if there is room. A standby stops receiving
	// before its name moves, and DNS caches add to that time.
	keepFor = time.Minute
	// A journal of this size takes no more events until a check has made room.
	maxEntries = 20_000
	maxBytes   = 32 << 20
)

// journal keeps the recently accepted events, and knows which servers have them. An event may leave
// only once it is confirmed: a later check has found that the URL leads to a server that has it.
type journal struct {
	mu      sync.Mutex
	entries []entry // oldest first
	chains  map[chainKey]*chain
	bytes   int
	added   uint64
}

// chainKey names events that must stay in order. An event without a key is alone.
type chainKey struct{ key, identity string }

func (m *message) chainKey() chainKey {
	if m.key == "" {
		return chainKey{identity: m.identity}
	}
	return chainKey{key: m.key}
}

// chain is the kept events of one key. Its numbers are those of entries.
type chain struct {
	entries []entry
	// upTo says for each server up to which number it has all of them.
	upTo      map[string]uint64
	confirmed uint64
	server    string // of the last event
}

type entry struct {
	*message
	number uint64
	at     time.Time
}

func (m *message) size() int {
	return len(m.topic) + len(m.key) + len(m.typ) + len(m.identity) + len(m.payload) + len(m.headers)
}

func (c *chain) last() uint64 { return c.entries[len(c.entries)-1].number }

// add records that a server has accepted m.
func (j *journal) add(m message, server string) {
	m.payload = bytes.Clone(m.payload)
	j.mu.Lock()
	defer j.mu.Unlock()
	c := j.chains[m.chainKey()]
	if c == nil {
		c = &chain{upTo: map[string]uint64{}}
		j.chains[m.chainKey()] = c
	}
	j.added++
	if len(c.entries) == 0 || c.upTo[server] >= c.last() {
		c.upTo[server] = j.added
	}
	e := entry{&m, j.added, time.Now()}
	c.entries, c.server = append(c.entries, e), server
	j.entries, j.bytes = append(j.entries, e), j.bytes+m.size()
}

// serverOf returns the server that took the last kept event of a key, or "".
func (j *journal) serverOf(key chainKey) string {
	j.mu.Lock()
	defer j.mu.Unlock()
	if c := j.chains[key]; c != nil {
		return c.server
	}
	return ""
}

// missing returns the first event of a key that a server may lack.
func (j *journal) missing(key chainKey, server string) (entry, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	c := j.chains[key]
	if c == nil || server == "" || c.upTo[server] >= c.last() {
		return entry{}, false
	}
	has := c.upTo[server]
	return c.entries[slices.IndexFunc(c.entries, func(e entry) bool { return e.number > has })], true
}

// resent records that a server has the event that missing returned.
func (j *journal) resent(e entry, server string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if c := j.chains[e.chainKey()]; c != nil {
		c.upTo[server] = max(c.upTo[server], e.number)
	}
}

// behind lists the keys of which a server may lack events, if they have one that is not later than t.
func (j *journal) behind(server string, t time.Time) (keys []chainKey) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for key, c := range j.chains {
		if c.upTo[server] < c.last() && !c.entries[0].at.After(t) {
			keys = append(keys, key)
		}
	}
	return keys
}

// position is the number of the last event.
func (j *journal) position() uint64 {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.added
}

// confirm records that the URL has led to a server after the journal was at a position. It drops
// the confirmed events that are old, or that take more than half of the room.
func (j *journal) confirm(server string, position uint64) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.chains {
		c.confirmed = min(c.upTo[server], position)
	}
	count, old := len(j.entries), time.Now().Add(-keepFor)
	j.entries = slices.DeleteFunc(j.entries, func(e entry) bool {
		c := j.chains[e.chainKey()]
		if e.number > c.confirmed || e.at.After(old) && count <= maxEntries/2 && j.bytes <= maxBytes/2 {
			return false
		}
		c.entries[0] = entry{}
		if c.entries = c.entries[1:]; len(c.entries) == 0 {
			delete(j.chains, e.chainKey())
		}
		count, j.bytes = count-1, j.bytes-e.size()
		return true
	})
}

func (j *journal) confirmed() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, c := range j.chains {
		if c.confirmed < c.last() {
			return false
		}
	}
	return true
}

func (j *journal) full() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return len(j.entries) >= maxEntries || j.bytes >= maxBytes
}
