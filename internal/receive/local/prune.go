package local

import (
	"context"
	"log/slog"
	"time"

	"github.com/postrider/postrider/internal/contract/storeapi"
	"github.com/postrider/postrider/internal/contract/xtime"
	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// Inbox is implemented by a postrider.Database that can prune its inbox.
type Inbox interface {
	// HistoryRetention is the Retention of the store's configuration.
	HistoryRetention() time.Duration
	// PruneInbox is [inbox.Inbox.Prune] on the application's pool.
	PruneInbox(ctx context.Context, names outbox.Names, consumer string, r inbox.Retention) (removed int64, err error)
}

const (
	// A pruning walks all entries of the handlers, so it is rare.
	pruneInterval = 6 * time.Hour
	// firstPrune leaves the relay the time to open its store.
	firstPrune = time.Minute
)

// Pruner removes the inbox's entries of events that cannot come again. An event can while it is in
// the outbox, however long the service was down, and then while the history can replay it.
type Pruner struct {
	Inbox    Inbox
	Outbox   storeapi.Reporter
	Names    outbox.Names
	Consumer string
	Logger   *slog.Logger

	due time.Time
}

// Run prunes from time to time, and returns nil when ctx ends.
func (p *Pruner) Run(ctx context.Context) error {
	for pause := outage.Jitter(firstPrune); xtime.Sleep(ctx, pause); pause = time.Until(p.due) {
		p.PruneIfDue(ctx)
	}
	return nil
}

// PruneIfDue prunes, unless it has done so lately. A failure loses nothing, so it is only logged.
func (p *Pruner) PruneIfDue(ctx context.Context) {
	if time.Now().Before(p.due) {
		return
	}
	p.due = time.Now().Add(outage.Jitter(pruneInterval))
	removed, err := p.prune(ctx)
	if err != nil && ctx.Err() == nil {
		p.Logger.Warn("inbox not pruned", "consumer", p.Consumer, "error", err)
	} else if removed > 0 {
		p.Logger.Info("inbox pruned", "consumer", p.Consumer, "entries", removed)
	}
}

func (p *Pruner) prune(ctx context.Context) (removed int64, err error) {
	ctx, cancel := context.WithTimeout(ctx, pruneInterval)
	defer cancel()
	report, err := p.Outbox.Report(ctx)
	if err != nil {
		return 0, err
	}
	// The bound keeps the sums below from overflowing.
	const longest = 50 * 365 * 24 * time.Hour
	oldest := time.Duration(min(report.OldestPendingSeconds, longest.Seconds())) * time.Second
	history := min(max(p.Inbox.HistoryRetention(), 24*time.Hour), longest)
	// A history is emptied in parts and can outlast its retention, which therefore counts twice.
	return p.Inbox.PruneInbox(ctx, p.Names, p.Consumer, inbox.Retention{Replay: history, Redelivery: history + max(oldest, 0)})
}
