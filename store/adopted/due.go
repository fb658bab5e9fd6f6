package adopted

import (
	"context"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/relay"
	"github.com/postrider/postrider/store/internal/limits"
)

// maxDue bounds Fetched.Due.
const maxDue = 256

// retry is a closed key with the time of its next turn.
type retry struct {
	relay.Key
	at int64
}

// retries lists the closed keys whose turn comes after a time, the earliest first, and one
// more than maxDue at most.
func (sh *shape) retries(ctx context.Context, q relay.FetchQuery, after int64) ([]retry, error) {
	st := &stmt{d: sh.s.d}
	st.add("SELECT h.topic, h.key, h.retry_at FROM ", sh.hold, " h WHERE h.source = ", sh.s.d.Literal(sh.s.source), " AND h.held = 'retry'")
	st.add(" AND h.retry_at > ", strconv.FormatInt(after, 10))
	sh.addTopics(st, "h.topic", q.Without)
	if q.Lanes != nil && sh.t.lanes {
		st.add(" AND h.lane IN (", laneList(*q.Lanes), ")")
	}
	st.add(" AND ", sh.alive(), ` AND (h.key = '' OR NOT EXISTS (SELECT 1 FROM `, sh.hold, ` e WHERE e.source = h.source
		AND e.topic = h.topic AND e.key = h.key AND e.held IS NOT NULL AND e.held <> 'sent' AND e.place < h.place)
		AND NOT `, sh.replayHeld("h.topic", "h.key"), `)
		ORDER BY h.retry_at LIMIT `, strconv.Itoa(maxDue+1))
	return sqldialect.Collect(ctx, sh.s.cfg.DB, st.String(), st.args, func(scan func(...any) error) (r retry, err error) {
		err = scan(&r.Topic, &r.Key.Key, &r.at)
		return r, err
	})
}

// waits finds the closed keys whose turn has come, and when the next one's does.
func (sh *shape) waits(ctx context.Context, q relay.FetchQuery, out *relay.Fetched) error {
	longest := sh.longestWait(ctx)
	sh.s.waiting.Store(false) // before the query: whoever marks a row meanwhile sets it again
	rows, err := sh.retries(ctx, q, -math.MaxInt64)
	// Retries that lie too far ahead are due, but come last: the limit may have cut them off.
	if len(rows) > maxDue && rows[maxDue].at > out.Now.UnixMicro() {
		var far []retry
		far, err = sh.retries(ctx, q, out.Now.Add(longest).UnixMicro())
		rows = append(rows, far...)
	}
	if err != nil || len(rows) > 0 || len(q.Without) > 0 || q.Lanes != nil {
		sh.s.waiting.Store(true)
	}
	if err != nil {
		return err
	}
	for _, r := range rows {
		wait := time.UnixMicro(r.at).Sub(out.Now)
		if wait > 0 && wait <= longest {
			if out.Next == 0 || wait < out.Next {
				out.Next = min(wait, limits.LongestNext)
			}
			continue // a wait beyond the longest was written by a clock that was set back
		}
		if len(out.Due) < maxDue && !slices.Contains(out.Due, r.Key) {
			out.Due = append(out.Due, r.Key)
		}
	}
	return nil
}
