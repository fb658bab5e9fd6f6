package kafka

import (
	"context"
	"math"
	"time"

	"github.com/postrider/postrider/internal/sourcelog"
)

// Transaction markers and aborted records have offsets, but are never delivered, and a group
// commits only up to its last message. So the distance to a partition's end overstates the backlog,
// even of an idle group. Where that distance is short or the group stands still, the log reads from
// the group's position to the first messages. The unread rest counts by its offsets.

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
		tails[p.Name], all[i].Backlog = t, t.messages+max(p.End-t.next, 0)
	}
	l.tails = tails
}
