package consume

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/contract/naming"
)

// backlog lets the reader take messages only while the table has room.
//
// With branches, the handler that is furthest ahead sets the pace: MaxBacklog bounds its events. The
// broker has one position for all, so the table must keep the copies for a handler that is down.
// MaxStored bounds those, and only there does one handler stop the others.
type backlog struct {
	*database
	credit    int // how many messages may be received before the next count
	storable  int // with branches, how many before all rows are counted again
	ahead     int // the index of the handler that had the fewest copies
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
	room, err := b.room(ctx)
	if err != nil {
		return fmt.Errorf("count the backlog: %w", err)
	}
	limit := slog.Int("max_backlog", b.MaxBacklog)
	if b.credit = min(room, b.MaxBacklog/10+1); b.Handlers != "" && b.storable < b.credit {
		b.credit, room, limit = b.storable, 0, slog.Int("max_stored", b.MaxStored)
	}
	b.full.Store(b.credit <= 0)
	pause := min(countSpacing*time.Since(began), longestPause)
	if b.credit <= 0 {
		pause = max(pause, recheckFull)
	}
	b.nextCount = time.Now().Add(pause)
	switch {
	case b.credit <= 0 && !b.warned:
		b.warned = true
		b.Logger.Warn("backlog is full: further messages wait in the broker", limit)
	case room > 0 && b.MaxBacklog-room <= b.MaxBacklog/2 && b.warned:
		b.warned = false
		b.Logger.Info("backlog has room again", "events", b.MaxBacklog-room)
	}
	return nil
}

// room returns how many messages fit into the table, which is not above 0 if it is full.
func (b *backlog) room(ctx context.Context) (int, error) {
	handlers := strings.Fields(b.Handlers)
	if len(handlers) == 0 {
		events, err := b.Table.Backlog(ctx, b.MaxBacklog)
		return b.MaxBacklog - events, err
	}
	if b.storable <= 0 { // this count can be long, so it has a credit of its own
		rows, err := b.Table.Backlog(ctx, b.MaxStored)
		if err != nil {
			return 0, err
		}
		b.storable = (min(b.MaxStored-rows, b.MaxStored/10+1) + len(handlers) - 1) / len(handlers)
	}
	unsplit, err := b.Table.TopicBacklog(ctx, Topic, b.MaxBacklog)
	if err != nil {
		return 0, err
	}
	// No count goes beyond the lowest so far, so a handler that is down costs no more than the others.
	least, first := b.MaxBacklog-unsplit, b.ahead
	for i := 0; i < len(handlers) && least > 0; i++ {
		at := (first + i) % len(handlers)
		copies, err := b.Table.TopicBacklog(ctx, naming.CopyTopic(Topic, handlers[at]), least)
		if err != nil {
			return 0, err
		}
		if copies < least {
			least, b.ahead = copies, at
		}
	}
	return b.MaxBacklog - unsplit - least, nil
}

// take uses up credit.
func (b *backlog) take(messages int) { b.credit, b.storable = b.credit-messages, b.storable-messages }
