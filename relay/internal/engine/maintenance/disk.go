package maintenance

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/errclass"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

const (
	measureEvery = time.Minute
	// measureTime is short because other maintenance waits.
	measureTime = 5 * time.Second
)

// DiskGauge owns the last measurement of the tables. It is safe for concurrent use, and outlives a run.
type DiskGauge struct {
	log    *slog.Logger
	store  storeapi.Sizer
	budget int64

	bytes    atomic.Int64
	measured atomic.Pointer[time.Time]
}

// NewDiskGauge returns a gauge that measures only if budget is positive. Only then does it need a store.
func NewDiskGauge(log *slog.Logger, store storeapi.Sizer, budget int64) *DiskGauge {
	return &DiskGauge{log: log, store: store, budget: budget}
}

// Bytes returns 0 if the size is not known.
func (g *DiskGauge) Bytes() int64 { return g.bytes.Load() }

// measure compares the tables with the budget, if that is due.
func (g *DiskGauge) measure(ctx context.Context) {
	if last := g.measured.Load(); g.budget <= 0 || last != nil && time.Since(*last) < measureEvery {
		return
	}
	g.measured.Store(new(time.Now()))
	soon, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	used, err := g.store.DiskBytes(soon)
	if err != nil {
		if ctx.Err() == nil {
			g.log.Warn("disk budget not checked", "error", errclass.SafeError(err), errclass.HintAttr(errclass.HintOf(err)))
		}
		return
	}
	budget := g.budget
	switch before := g.bytes.Swap(used); {
	case used > budget && before <= budget:
		g.log.Warn("over the disk budget", "bytes", used, "budget", budget,
			errclass.HintAttr("deliver the backlog, shorten retention, or raise disk_budget"))
	case used <= budget && before > budget:
		g.log.Info("within the disk budget again", "bytes", used, "budget", budget)
	}
}
