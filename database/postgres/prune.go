package postgres

import (
	"context"
	"fmt"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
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

// findOld returns the last of the next thousand entries, or an empty text at the end, and whether one of them is old.
const findOld = `SELECT coalesce(max(identity), ''), coalesce(min(applied_at) < clock_timestamp() - $3::bigint * interval '1 millisecond', false)
FROM (SELECT identity, applied_at FROM {{inbox}} WHERE consumer = $1::text AND identity > $2::text ORDER BY identity LIMIT 1000) AS entries`

const recordPrune = `INSERT INTO {{inbox}} (consumer, identity) VALUES ($1::text, $2::text) ON CONFLICT DO NOTHING`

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
	expand := func(query string) string { return names.WithDefaults(outbox.Postgres).Expand(outbox.Postgres, query) }
	failed := func(err error) (int64, error) {
		return removed, fmt.Errorf("prune consumer %q, which needs SELECT and DELETE on the inbox: %w", consumer, err)
	}
	after := ""
	for { // up to the first page with an old entry
		var last string
		var old bool
		if err := d.pool.QueryRow(ctx, expand(findOld), consumer, after, keep.Milliseconds()).Scan(&last, &old); err != nil {
			return failed(err)
		}
		if old {
			break
		}
		if after = last; after == "" {
			return 0, nil
		}
	}
	_, err = d.pool.Exec(ctx, expand(recordPrune), inbox.PrunedEarly, consumer+inbox.LostEntries)
	if err != nil && sqlcode.Postgres(err) != sqlcode.Denied {
		return failed(err)
	}
	for {
		var n int64
		if err := d.pool.QueryRow(ctx, expand(prunePage), consumer, after, keep.Milliseconds()).Scan(&after, &n); err != nil {
			return failed(err)
		}
		removed += n
		if after == "" {
			return removed, nil
		}
	}
}
