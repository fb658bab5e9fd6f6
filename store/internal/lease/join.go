package lease

import (
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/relay/driver"
)

// These ages apply to lease rows that no relay watches. All others are evicted after a lease.
const (
	// RivalAge is when a row of another claim mode no longer keeps a relay out.
	RivalAge = time.Minute
	// GoneAge is when housekeeping removes a row.
	GoneAge = time.Hour
)

// Table is what [Watcher.Join] needs of a store. Each function is one transaction.
type Table struct {
	// Insert writes the member's lease row and returns its epoch. If there are rivals, which
	// are rows of another protocol or claim mode, it returns them instead.
	Insert func() (epoch int64, rivals []driver.Member, err error)
	// Remove deletes a lease row and frees its lanes, unless its epoch or beat has changed.
	Remove func(driver.Member) error
}

// Join implements [storeapi.Leaser].Join. A relay that may not join could never evict its rivals, so it
// removes those that have stopped renewing, and joins if none is left. A rival of another protocol
// gets the caller's lease for that, because delivery pauses meanwhile in every upgrade. Others get age.
func (w *Watcher) Join(m driver.Member, age time.Duration, table Table) (driver.Fence, error) {
	epoch, rivals, err := table.Insert()
	if err != nil {
		return driver.Fence{}, err
	}
	removed := false
	for _, rival := range rivals {
		patience := age
		if rival.Protocol != m.Protocol {
			patience = m.Lease
		}
		if len(w.Stale([]driver.Member{rival}, patience)) > 0 {
			if err := table.Remove(rival); err != nil {
				return driver.Fence{}, err
			}
			removed = true
		}
	}
	if removed {
		if epoch, rivals, err = table.Insert(); err != nil {
			return driver.Fence{}, err
		}
	}
	if len(rivals) > 0 {
		return driver.Fence{}, storeapi.KeptOut(m, rivals[0])
	}
	return driver.Fence{Instance: m.Instance, Epoch: epoch}, nil
}
