package modeltest

import (
	"context"
	"sync"
	"time"

	"github.com/postrider/postrider/relay"
)

// coincidences counts the crashes that closely follow the send of a single event.
//
// No relay can tell such a crash from one that the event has caused, so it blocks the event after
// three of them (docs/internals/failures.md). That happens if a relay's life divides the time of a takeover.
type coincidences struct {
	mu      sync.Mutex
	crashes map[string]int // by key
}

const (
	// A relay notes after 100 ms that it has survived, and that note needs a moment to commit.
	suddenCrash  = 105 * time.Millisecond
	suspectAfter = 3
)

// sent is told of a call of a relay that crashes at the given time.
func (c *coincidences) sent(events []relay.Event, crash time.Time) {
	if left := time.Until(crash); len(events) > 1 || left < 0 || left > suddenCrash {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.crashes == nil {
		c.crashes = map[string]int{}
	}
	c.crashes[events[0].Key]++
}

// incriminate reports whether the first event of a key looks like the cause of the crashes.
func (c *coincidences) incriminate(key string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.crashes[key] >= suspectAfter
}

// doomed is the broker of a relay that crashes at a known time, which is zero if it never does.
type doomed struct {
	paced
	crash        time.Time
	coincidences *coincidences
}

func (d doomed) Publish(ctx context.Context, events []relay.Event) []error {
	d.coincidences.sent(events, d.crash)
	return d.paced.Publish(ctx, events)
}
