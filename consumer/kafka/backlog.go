package kafka

import (
	"context"
	"math"
	"time"

	"github.com/postrider/postrider/internal/receive/sourcelog"
)

// Transaction markers and aborted records have offsets, but are never delivered, and a group
// commits only up to its last message. So the distance to a partition's end overstates the backlog,
// even of an idle group. Where that distance is short or the group stands still, the log reads from
// the group's position to the first messages. The unread rest counts by its offsets, up to the high
// watermark, because messages also wait behind a transaction that is still open.
//
// Offsets without a message count as acknowledged. A stored position thus passes them, and their expiry is no loss.

const (
	shortTail = 16
	// tailBytes keeps a read cheap, which counts against the consumer's quota.
	tailBytes = 32 << 10
	// countingTime bounds the reads for all partitions. The next count continues them.
	countingTime = time.Second
)

// tail is what is known about the offsets after a group's position: [acked, next) has that many messages.
type tail struct{ epoch, acked, next, messages int64 }

func (l *topicLog) countBacklogs(ctx context.Context, all []sourcelog.Partition) {
	written, _ := l.offsets(ctx, readUncommitted, latest, all...) // without it, the last stable offset counts
	ctx, cancel := context.WithTimeout(ctx, countingTime)
	defer cancel()
	tails := make(map[string]tail, len(all))
	for i, p := range all {
		acked := max(p.Acked, p.First)
		t, still := l.tails[p.Name]
		if still = still && t.epoch == p.Epoch && t.acked == acked && t.next <= p.End; !still {
			t = tail{epoch: p.Epoch, acked: acked, next: acked}
		}
		for t.messages == 0 && t.next < p.End && (still || p.End-acked <= shortTail) && ctx.Err() == nil {
			records, next, err := l.fetch(ctx, p, t.next, p.End, math.MaxInt, tailBytes)
			if err != nil {
				break // the distance is still an upper bound
			}
			t.next, t.messages = next, int64(len(records))
		}
		tails[p.Name], all[i].Backlog = t, t.messages+max(max(p.End, written[p.Name])-t.next, 0)
		if t.messages == 0 && t.next > acked {
			all[i].Acked = t.next
		}
	}
	l.tails = tails
}
