package lease

import (
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/errclass"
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
	// are rows of another claim mode, it returns them instead.
	Insert func() (epoch int64, rivals []driver.Member, err error)
	// Remove deletes a lease row and frees its lanes, unless its epoch or beat has changed.
	Remove func(driver.Member) error
}

// Join implements [storeapi.Leaser].Join. It removes the rivals that have not renewed for age,
// because a relay that may not join could never evict them, and joins if none is left.
func (w *Watcher) Join(m driver.Member, age time.Duration, table Table) (driver.Fence, error) {
	epoch, rivals, err := table.Insert()
	if err != nil {
		return driver.Fence{}, err
	}
	if stale := w.Stale(rivals, age); len(stale) > 0 {
		for _, rival := range stale {
			if err := table.Remove(rival); err != nil {
				return driver.Fence{}, err
			}
		}
		if epoch, rivals, err = table.Insert(); err != nil {
			return driver.Fence{}, err
		}
	}
	if len(rivals) > 0 {
		return driver.Fence{}, fmt.Errorf("claim mode %q, relay %q uses %q: %w", m.Claim, rivals[0].Instance, rivals[0].Claim, errclass.ErrClaimMode)
	}
	return driver.Fence{Instance: m.Instance, Epoch: epoch}, nil
}
