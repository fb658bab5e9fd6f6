package postgres

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/internal/contract/storeapi"
)

// # Truncating beside standbys
//
// TRUNCATE harms a standby on which a long transaction has locked the history, as a dump does. With
// hot_standby_feedback the primary knows each standby's oldest snapshot, so the relay waits while
// one is old. That misses a transaction that has just begun, one that has a lock but no snapshot,
// and a standby without feedback. This is why Config.TruncateWithReplicas is off by default.

// queryOldStandby says whether a standby has a snapshot from before a delivery that is 30 s old.
// That leaves time for the feedback, which by default comes every 10 s.
// Index: the parts' primary keys, backwards. Locks: ACCESS SHARE.
const queryOldStandby = `
SELECT EXISTS (
	SELECT FROM (
		SELECT xmin AS oldest FROM pg_replication_slots WHERE slot_type = 'physical'
		UNION ALL
		SELECT a.backend_xmin FROM pg_stat_replication r JOIN pg_stat_activity a USING (pid) WHERE a.datid IS NULL
	) standby WHERE age(oldest) >= (
		SELECT min(age(written)) FROM generate_series(0, 7) n CROSS JOIN LATERAL (
			SELECT d.xmin AS written FROM {{delivered}} d WHERE d.slot = n AND d.delivered_at < statement_timestamp() - interval '30 s'
			ORDER BY d.slot DESC, d.delivered_at DESC LIMIT 1
		) newest))`

// truncateBesideStandbys truncates unless a standby has an old snapshot. It deletes the rows of a
// part that has waited for half a slot, because the ring is about to reuse that part.
func (pr *pruner) truncateBesideStandbys(ctx context.Context, retention time.Duration) (storeapi.Kept, error) {
	old := true // if the provider hides the standbys
	err := pr.db.run(ctx, ringSettings, statement{sql: pr.db.cfg.expand(queryOldStandby), row: readOne(&old, boolValue)})
	if err != nil && !sqlcode.Postgres(err).In(sqlcode.Denied, sqlcode.LockTimeout) {
		return storeapi.Kept{}, err
	}
	width := pr.db.cfg.slotWidth()
	if !old {
		// Parts tend to expire on the hour, which is also when dumps begin.
		kept, err := pr.truncateHistory(ctx, retention+width/19)
		if err != nil || kept.Removed > 0 {
			return kept, err
		}
	}
	return pr.deleteHistory(ctx, retention+width*3/2)
}
