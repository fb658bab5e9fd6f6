package consumer

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/postrider/postrider/internal/receive/outage"
	"github.com/postrider/postrider/relay/driver"
)

// Status is what a consumer knows of itself.
type Status struct {
	Name string `json:"name"`
	// Source and Database say why the one or the other cannot be used just now; "" if
	// it can.
	Source   string `json:"source_error,omitempty"`
	Database string `json:"database_error,omitempty"`
	// InHand and Memory are messages and payload bytes that are neither applied nor
	// dead. Waiting are those of them that failed and will be tried again.
	InHand  int   `json:"in_hand"`
	Memory  int64 `json:"memory_bytes"`
	Waiting int   `json:"waiting"`

	// Totals since New: messages received; events applied, seen before, and dead;
	// tries that were the event's fault, and that were not; messages handed back.
	Received int64 `json:"received"`
	Applied  int64 `json:"applied"`
	Repeated int64 `json:"repeated"`
	Dead     int64 `json:"dead"`
	Rejected int64 `json:"rejected"`
	Hindered int64 `json:"hindered"`
	Returned int64 `json:"returned"`

	// ApplySeconds is the duration of applied events' transactions, LagSeconds the time
	// from their insert into the outbox to their commit here.
	ApplySeconds, LagSeconds driver.HistogramSnapshot `json:"-"`
}

// counters are those beside [attempt.Counts]. waiting is a gauge.
type counters struct{ dead, returned, waiting atomic.Int64 }

// Status reports. It asks neither broker nor database.
func (c *Consumer) Status() Status {
	messages, bytes := c.hand.size()
	recovered, recoveredBytes := c.recovered.size()
	n := &c.attempts.Counts
	return Status{
		Name: c.cfg.Name, Source: cmp.Or(c.source.Cause(), c.recovery.Cause(), c.acks.Cause()), Database: c.database.Cause(),
		InHand: messages + recovered, Memory: bytes + recoveredBytes, Waiting: int(c.counts.waiting.Load()),
		Received: n.Received.Load(), Applied: n.Applied.Load(), Repeated: n.Repeated.Load(), Dead: c.counts.dead.Load(),
		Rejected: n.Rejected.Load(), Hindered: n.Hindered.Load(), Returned: c.counts.returned.Load(),
		ApplySeconds: n.ApplyTime.Snapshot(), LagSeconds: n.Lag.Snapshot(),
	}
}

// backoff is how long an event waits after its n-th rejection: 1, 2, 4 … 60 seconds.
func backoff(n int) time.Duration {
	waits := Config{}.policy().Waits
	return outage.Jitter(min(waits.First<<min(n-1, 10), waits.Longest))
}

// wait waits for d, and reports false as soon as one of the channels is closed.
func wait(ctx context.Context, lost <-chan struct{}, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	case <-lost:
		return false
	}
}
