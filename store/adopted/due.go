package adopted

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/postrider/postrider/internal/sqldialect"
	"github.com/postrider/postrider/relay"
)

// maxDue bounds Fetched.Due.
const maxDue = 256

// waits finds the closed keys whose turn has come, and when the next one's does.
func (sh *shape) waits(ctx context.Context, q relay.FetchQuery, out *relay.Fetched) error {
	st := &stmt{d: sh.s.d}
	st.add("SELECT h.topic, h.key, h.retry_at FROM ", sh.hold, " h WHERE h.source = ", sh.s.d.Literal(sh.s.source), " AND h.held = 'retry'")
	sh.addTopics(st, "h.topic", q.Without)
	if q.Lanes != nil && sh.t.lanes {
		st.add(" AND h.lane IN (", laneList(*q.Lanes), ")")
	}
	st.add(" AND ", sh.alive(), ` AND (h.key = '' OR NOT EXISTS (SELECT 1 FROM `, sh.hold, ` e WHERE e.source = h.source
		AND e.topic = h.topic AND e.key = h.key AND e.held IS NOT NULL AND e.held <> 'sent' AND e.place < h.place)
		AND NOT `, sh.replayHeld("h.topic", "h.key"), `)
		ORDER BY h.retry_at LIMIT `, strconv.Itoa(maxDue+1))
	type retry struct {
		relay.Key
		at int64
	}
	sh.s.waiting.Store(false) // before the query: whoever marks a row meanwhile sets it again
	rows, err := sqldialect.Collect(ctx, sh.s.cfg.DB, st.String(), st.args, func(scan func(...any) error) (r retry, err error) {
		err = scan(&r.Topic, &r.Key.Key, &r.at)
		return r, err
	})
	if err != nil || len(rows) > 0 || len(q.Without) > 0 || q.Lanes != nil {
		sh.s.waiting.Store(true)
	}
	if err != nil {
		return err
	}
	for _, r := range rows {
		wait := time.UnixMicro(r.at).Sub(out.Now)
		if wait > 0 && wait <= relay.LongestWait {
			if out.Next == 0 || wait < out.Next {
				out.Next = wait
			}
			continue // a wait beyond the longest was written by a clock that was set back
		}
		if len(out.Due) < maxDue && !slices.Contains(out.Due, r.Key) {
			out.Due = append(out.Due, r.Key)
		}
	}
	return nil
}
