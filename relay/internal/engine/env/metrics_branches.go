package env

import (
	"sync"
	"time"

	"github.com/postrider/postrider/internal/stored/selfreport"
	"github.com/postrider/postrider/relay/internal/engine/state"
	"github.com/postrider/postrider/relay/internal/naming"
	"github.com/postrider/postrider/relay/internal/spec"
)

// drainClock owns the time of the last progress of each drain: a former branch whose copies have a
// route, and keep the new events of their topic waiting. It is safe for concurrent use.
type drainClock struct {
	mu    sync.Mutex
	moved map[string]time.Time // by the topic of the copies
}

// left is told of rows that have left the outbox.
func (c *drainClock) left(items []*state.Item) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.moved) == 0 {
		return
	}
	now := time.Now()
	for _, it := range items {
		if _, watched := c.moved[it.Row.Topic]; watched {
			c.moved[it.Row.Topic] = now
		}
	}
}

// Watch returns the drains among the waits. It starts the clocks of new ones, and forgets all others.
func (c *drainClock) Watch(waits []spec.BranchWait, now time.Time) (all []selfreport.Drain) {
	c.mu.Lock()
	defer c.mu.Unlock()
	moved := map[string]time.Time{}
	for _, w := range waits {
		if w.Branch == "" || w.NoRoute {
			continue
		}
		copies := naming.CopyTopic(w.Topic, w.Branch)
		if moved[copies] = c.moved[copies]; moved[copies].IsZero() {
			moved[copies] = now
		}
		all = append(all, selfreport.Drain{Copies: copies, IdleSeconds: int64(now.Sub(moved[copies]).Seconds())})
	}
	c.moved = moved
	return all
}
