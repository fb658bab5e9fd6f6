package relay

import (
	"context"
	"sync/atomic"
	"time"
)

// # The disk budget
//
// Writers go on through an outage, so the outbox grows. The relay that keeps house
// compares the tables with the budget and says when they have crossed it. That is all:
// to refuse writes or to discard events would break a guarantee.

// Sizer is implemented by a [Store] that knows how much disk its tables take.
type Sizer interface {
	// DiskBytes returns the size of outbox, history and dead letters with their indexes,
	// as the database accounts for it. It reads no rows.
	DiskBytes(ctx context.Context) (int64, error)
}

const (
	measureEvery = time.Minute
	// measureTime is short because other maintenance waits.
	measureTime = 5 * time.Second
)

// diskGauge owns the last measurement of the tables. Its methods run outside the loop.
type diskGauge struct {
	*env
	bytes    atomic.Int64 // 0 if not known
	measured atomic.Pointer[time.Time]
}

// measure compares the tables with the budget, if that is due.
func (g *diskGauge) measure(ctx context.Context) {
	if last := g.measured.Load(); g.db.DiskBudget <= 0 || last != nil && time.Since(*last) < measureEvery {
		return
	}
	g.measured.Store(new(time.Now()))
	soon, cancel := context.WithTimeout(ctx, measureTime)
	defer cancel()
	used, err := g.db.Store.(Sizer).DiskBytes(soon) // checked by Config.validate
	if err != nil {
		if ctx.Err() == nil {
			g.log.Warn("disk budget not checked", "error", safeError(err), hintAttr(HintOf(err)))
		}
		return
	}
	budget := g.db.DiskBudget
	switch before := g.bytes.Swap(used); {
	case used > budget && before <= budget:
		g.log.Warn("over the disk budget", "bytes", used, "budget", budget,
			hintAttr("deliver the backlog, shorten retention, or raise disk_budget"))
	case used <= budget && before > budget:
		g.log.Info("within the disk budget again", "bytes", used, "budget", budget)
	}
}
