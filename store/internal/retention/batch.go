package retention

import (
	"sync/atomic"
	"time"
)

// SlowBatch is the time from which a statement of the clean-up counts as slow.
const SlowBatch = 2 * time.Second

// Batch is how many rows one such statement deletes. It shrinks after a slow one, which may never
// finish at its size, and grows back after quick ones. It is safe for concurrent use.
type Batch struct{ rows atomic.Int64 }

// Run calls remove with the next size, which begins at first and never exceeds most.
func (b *Batch) Run(first, most int, remove func(rows int) error) error {
	b.rows.CompareAndSwap(0, int64(first))
	rows, began := b.rows.Load(), time.Now()
	err := remove(int(rows))
	switch took := time.Since(began); {
	case took >= SlowBatch:
		b.rows.Store(max(rows/4, 1))
	case err == nil && took < SlowBatch/4:
		b.rows.Store(min(2*rows, int64(most)))
	}
	return err
}
