package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/outbox"
	"github.com/postrider/postrider/outbox/inbox"
)

// prunePage removes the old entries among the next thousand. It returns the last of that thousand,
// or an empty text at the end, and how many it removed.
const prunePage = `WITH page AS (
    SELECT max(identity) AS last FROM (
        SELECT identity FROM {{inbox}} WHERE consumer = $1::text AND identity > $2::text ORDER BY identity LIMIT 1000
    ) AS entries
), removed AS (
    DELETE FROM {{inbox}}
    WHERE consumer = $1::text AND identity > $2::text AND identity <= (SELECT last FROM page)
      AND applied_at < clock_timestamp() - $3::bigint * interval '1 millisecond'
    RETURNING 1
)
SELECT coalesce(last, ''), (SELECT count(*) FROM removed) FROM page`

func (d pgxDatabase) HistoryRetention() time.Duration {
	cfg, _ := configure(outbox.Names{}, d.options)
	return cfg.Retention
}

// PruneInbox does what [inbox.Inbox.Prune] does. That needs a *sql.DB, whose adapter would register
// a driver in every application.
func (d pgxDatabase) PruneInbox(ctx context.Context, names outbox.Names, consumer string, r inbox.Retention) (removed int64, err error) {
	keep, err := r.Age()
	if err != nil {
		return 0, err
	}
	query := names.WithDefaults(outbox.Postgres).Expand(outbox.Postgres, prunePage)
	for after := ""; ; {
		var n int64
		if err := d.pool.QueryRow(ctx, query, consumer, after, keep.Milliseconds()).Scan(&after, &n); err != nil {
			return removed, fmt.Errorf("prune consumer %q, which needs SELECT and DELETE on the inbox: %w", consumer, err)
		}
		removed += n
		if after == "" {
			return removed, nil
		}
	}
}
