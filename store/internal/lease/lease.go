// Package lease holds what the SQL stores share in their handling of lease rows.
package lease

import (
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/relay/driver"
)

// Watcher detects stale lease rows, whose relay has stopped renewing them. It measures with
// this process's monotonic clock. Only when it first sees a relay does it also count the
// silence that the database reports, so that a restart does not begin the wait again and a
// step of the database's clock cannot end leases again and again. The zero value is ready to
// use, and its methods are safe for concurrent use.
type Watcher struct {
	mu   sync.Mutex
	seen map[string]observation // by instance
}

// observation is the state of a lease row, and the time at which that state was first seen.
type observation struct {
	epoch, beat int64
	since       time.Time
}

// Stale records the rows, and returns those that have been unchanged for at least age.
func (w *Watcher) Stale(rows []driver.Member, age time.Duration) (stale []driver.Member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen == nil {
		w.seen = map[string]observation{}
	}
	for _, m := range rows {
		seen, ok := w.seen[m.Instance]
		if !ok || seen.epoch != m.Epoch || seen.beat != m.Beat {
			seen = observation{m.Epoch, m.Beat, time.Now()}
			if !ok {
				seen.since = seen.since.Add(-m.Silent)
			}
			w.seen[m.Instance] = seen
		}
		if time.Since(seen.since) >= age {
			stale = append(stale, m)
		}
	}
	return stale
}

// Sweep is Stale for the complete list of lease rows. It also forgets rows that no longer exist.
func (w *Watcher) Sweep(all []driver.Member, age time.Duration) []driver.Member {
	w.mu.Lock()
	maps.DeleteFunc(w.seen, func(instance string, _ observation) bool {
		return !slices.ContainsFunc(all, func(m driver.Member) bool { return m.Instance == instance })
	})
	w.mu.Unlock()
	return w.Stale(all, age)
}

// Lost returns the error for a fencing token whose lease has ended.
func Lost(f driver.Fence) error {
	return fmt.Errorf("relay %q, epoch %d: %w", f.Instance, f.Epoch, errclass.ErrLeaseLost)
}
