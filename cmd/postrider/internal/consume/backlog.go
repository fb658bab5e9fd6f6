package consume

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// backlog lets the reader take messages only while the table has room.
//
// All branches share the limit. The broker has one position for them, so reading on for some would
// mean that the copies for a handler that is down grow without a bound, or are lost.
type backlog struct {
	*database
	credit    int // how many messages may be received before the next count
	nextCount time.Time
	warned    bool
	full      atomic.Bool // the last count left no room
}

const (
	// Counts are this many times their own duration apart, which bounds their cost.
	countSpacing = 10
	recheckFull  = 100 * time.Millisecond
	longestPause = 5 * time.Second
)

// hasRoom counts the rows if the credit is used up and a count is due.
func (b *backlog) hasRoom(ctx context.Context) bool {
	if b.credit <= 0 && !time.Now().Before(b.nextCount) {
		b.retry(ctx, b.count)
	}
	return b.credit > 0
}

// count grants at most a tenth of the limit, because other processes fill the table too.
func (b *backlog) count(ctx context.Context) error {
	began := time.Now()
	events, err := b.Table.Backlog(ctx, b.MaxBacklog)
	if err != nil {
		return fmt.Errorf("count the backlog: %w", err)
	}
	b.credit = min(b.MaxBacklog-events, b.MaxBacklog/10+1)
	b.full.Store(b.credit <= 0)
	pause := min(countSpacing*time.Since(began), longestPause)
	if b.credit <= 0 {
		pause = max(pause, recheckFull)
	}
	b.nextCount = time.Now().Add(pause)
	switch {
	case b.credit <= 0 && !b.warned:
		b.warned = true
		b.Logger.Warn("backlog is full: further messages wait in the broker", "max_backlog", b.MaxBacklog)
	case events <= b.MaxBacklog/2 && b.warned:
		b.warned = false
		b.Logger.Info("backlog has room again", "events", events)
	}
	return nil
}
