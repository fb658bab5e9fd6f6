package consume

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/internal/receive/sourcelog"
	"github.com/postrider/postrider/outbox/inbox"
)

const (
	// A pruning walks all entries of the consumer, so it is rare.
	pruneInterval = 6 * time.Hour
	// pruneMargin is how long an entry outlives the broker's message. It covers a producer that
	// sends an event again, and clocks that differ.
	pruneMargin = 7 * 24 * time.Hour
)

// pruneInbox removes the reader's old entries from the inbox, at once and then regularly.
func (c *Config) pruneInbox(ctx context.Context) {
	for again := true; again; again = xtime.Sleep(ctx, outage.Jitter(pruneInterval)) {
		keep, err := c.retention(ctx)
		var removed int64
		if err == nil && keep > 0 {
			removed, err = c.Table.PruneInbox(ctx, c.owner(), inbox.Retention{Keep: keep, Redelivery: keep / 2, Replay: keep / 2})
		}
		if err != nil && ctx.Err() == nil {
			c.Logger.Warn("inbox not pruned", "error", err)
		} else if removed > 0 {
			c.Logger.Info("inbox pruned", "entries", removed, "older_than", keep.Round(time.Minute))
		}
	}
}

// retention returns the age from which entries are not needed, or 0 if it is unknown. It goes by
// the oldest message, because a broker can keep messages beyond its configured retention.
func (c *Config) retention(ctx context.Context) (time.Duration, error) {
	source, ok := c.Source.(sourcelog.Source)
	if c.InboxRetention > 0 || !ok {
		return c.InboxRetention, nil
	}
	ctx, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	log := source.Log()
	defer log.Close()
	all, err := log.Partitions(ctx)
	if len(all) == 0 || all[0].Incomplete {
		return 0, err
	}
	var oldest time.Duration
	for _, p := range all {
		switch first, found, err := oldestRecord(ctx, log, p); {
		case err != nil || found && first.Delivery.Time.Unix() <= 0:
			return 0, err
		case found:
			oldest = max(oldest, time.Since(first.Delivery.Time))
		}
	}
	return oldest + pruneMargin, nil
}

// oldestRecord returns a partition's first message, if it has one.
func oldestRecord(ctx context.Context, log sourcelog.Log, p sourcelog.Partition) (none sourcelog.Record, found bool, _ error) {
	for from := p.First; from < p.End; {
		first, next, err := log.Read(ctx, p, from, p.End, 1)
		if err != nil {
			return none, false, err
		} else if len(first) > 0 {
			return first[0], true, nil
		}
		from = next
	}
	return none, false, nil
}
