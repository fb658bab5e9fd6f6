package connpool

import (
	"sync"
	"time"
)

// manyEvents is the size from which one settle is a load by itself.
const manyEvents = 100

// Load tells whether a store is under load. A lone event is none, because a new connection would
// cost the server more than the event. The zero value is ready, and it is safe for concurrent use.
type Load struct {
	mu      sync.Mutex
	settled time.Time
	until   time.Time
}

// Settling is told that a number of events is about to be settled.
func (l *Load) Settling(events int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if events >= manyEvents || now.Sub(l.settled) < Linger {
		l.until = now.Add(Linger)
	}
	l.settled = now
}

// High reports whether the last sign of load is less than [Linger] ago.
func (l *Load) High() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Now().Before(l.until)
}
