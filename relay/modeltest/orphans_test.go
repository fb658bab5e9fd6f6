package modeltest

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/postrider/postrider/relay/driver"
	"github.com/postrider/postrider/relay/memory"
)

// orphans records the leases that dead relays left behind.
//
// Behind a pooler their lanes wait for the end of the lease. The relay that then takes a lane over
// can die before it has sent anything, and so can the next one. An event's wait is therefore
// bounded for each takeover of its lane, and not by a fixed time.
type orphans struct {
	crashed sync.Map          // the time of each crash, by the relay's host name
	leases  map[string]orphan // by the relay's host name
}

type orphan struct {
	lanes    driver.Lanes
	from, to time.Time
}

const (
	sampleEvery = 50 * time.Millisecond
	// A peer sees the last heartbeat at its own next renewal, up to a fifth of a lease later.
	longestTakeover = lease + lease/5
)

// watch samples the leases until ctx ends, and fails the test if a takeover is late.
func (o *orphans) watch(ctx context.Context, t *testing.T, db *memory.Store) {
	for o.leases = map[string]orphan{}; ctx.Err() == nil; time.Sleep(sampleEvery) {
		for _, m := range db.Members() {
			crash, dead := o.crashed.Load(m.Host)
			if !dead {
				continue
			}
			left := orphan{m.Lanes, crash.(time.Time), time.Now()}
			if o.leases[m.Host] = left; left.to.Sub(left.from) > longestTakeover {
				t.Errorf("a relay still has its lease and %d lanes %v after its crash", m.Lanes.Len(), left.to.Sub(left.from))
				return
			}
		}
	}
}

// allowance returns how long the takeovers of a lane between two times may have taken.
func (o *orphans) allowance(lane uint8, from, to time.Time) (total time.Duration) {
	for _, left := range o.leases {
		if left.lanes.Has(lane) && left.from.Before(to) && !left.to.Before(from) {
			total += longestTakeover
		}
	}
	return total
}
