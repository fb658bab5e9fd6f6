// Package rowlock has what the stores share for rows that other sessions have locked.
package rowlock

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/postrider/postrider/internal/ability"
	"github.com/postrider/postrider/internal/sql/sqlcode"
	"github.com/postrider/postrider/relay"
)

// PostgresHolder is an expression that names the session which has locked the row t, or is empty.
// Every role may read these columns.
//
// A row shows the transaction that has locked it, unless that was a finished subtransaction or one
// of several. The oldest transaction that writes to the table is then the likely one.
const PostgresHolder = `coalesce(
	(SELECT jsonb_object_agg(l.transactionid::text, ` + postgresSession + `) ` + postgresLocks + ` AND l.locktype = 'transactionid') ->> t.xmax::text,
	(SELECT jsonb_object_agg(l.relation::text, 'another session, probably ' || ` + postgresSession + ` ORDER BY age(a.backend_xid)) ` + postgresLocks + `
		AND l.locktype = 'relation' AND l.mode IN ('RowShareLock', 'RowExclusiveLock')
		AND a.backend_xid IS NOT NULL AND a.datname = current_database()) ->> t.tableoid::text,
	'')`

const (
	postgresLocks   = `FROM pg_locks l JOIN pg_stat_activity a ON a.pid = l.pid WHERE l.granted AND l.pid <> pg_backend_pid()`
	postgresSession = `concat('pid ', a.pid, ' (user ', a.usename, '; application ' || nullif(a.application_name, ''), ')')`
)

// MySQLHolder is a query that names the likely holder of a lock, because MariaDB lists a lock only
// while somebody waits for it. It needs the privilege PROCESS.
const MySQLHolder = `
SELECT CONCAT('another session, probably connection ', p.ID, ' (user ', p.USER, ')')
FROM information_schema.INNODB_TRX t JOIN information_schema.PROCESSLIST p ON p.ID = t.trx_mysql_thread_id
WHERE t.trx_rows_locked > 0 AND t.trx_state <> 'LOCK WAIT' AND p.ID <> CONNECTION_ID()
ORDER BY p.DB <=> DATABASE() DESC, t.trx_started LIMIT 1`

// Promotions lets a store promote scheduled rows past the locked ones. It looks for locks only after
// a promotion has failed, and for as long as it finds some. It is safe for concurrent use.
type Promotions struct{ wary atomic.Bool }

// searches bounds the pages of due rows in which one promotion looks for locks.
const searches = 20

// Promote calls promote with the locked rows, whose keys it must leave out. due returns the rows
// that promote would take with the same argument.
func (p *Promotions) Promote(ctx context.Context, finder ability.LockFinder,
	due func(locked []relay.RowID) ([]relay.Ref, error), promote func(locked []relay.RowID) (int, error),
) (int, error) {
	wary := p.wary.Load()
	var locked []relay.RowID
	for i := 0; i < searches && wary; i++ {
		rows, err := due(locked)
		if err != nil {
			return 0, err
		}
		locks, err := finder.FindLocks(ctx, rows)
		if err != nil {
			return 0, err
		}
		if len(locks) == 0 {
			break
		}
		ability.NoteLocks(ctx, locks)
		locked = slices.AppendSeq(locked, maps.Keys(locks))
	}
	promoted, err := promote(locked)
	p.wary.Store(err != nil || len(locked) > 0)
	if !wary && sqlcode.Of(err) == sqlcode.LockTimeout {
		return p.Promote(ctx, finder, due, promote)
	}
	return promoted, err
}

// WithoutKeysOf returns SQL that continues a condition on the rows o, and leaves out some rows with their keys.
func WithoutKeysOf(locked []relay.RowID) string {
	if len(locked) == 0 {
		return ""
	}
	ids := make([]string, len(locked))
	for i, id := range locked {
		ids[i] = strconv.FormatInt(id.Int(), 10)
	}
	list := strings.Join(ids, ", ")
	return " AND o.id NOT IN (" + list + ")" +
		" AND (o.topic, o.key) NOT IN (SELECT l.topic, l.key FROM {{outbox}} l WHERE l.id IN (" + list + ") AND length(l.key) > 0)"
}
