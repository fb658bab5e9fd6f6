package sqlops

import (
	"context"
	"time"

	"github.com/postrider/postrider/internal/contract/sqlcode"
	"github.com/postrider/postrider/outbox"
)

// postgresBlocker names the session in the way of a statement of this role on the outbox's tables. It
// prefers a session that does not wait itself. Every role may read these columns.
//
// $1 the outbox, $2 the prefix of the other tables, $3 whether waits for rows count.
const postgresBlocker = `
SELECT concat('pid ', b.pid, ' (user ', b.usename, '; application ' || nullif(b.application_name, ''), ')')
FROM pg_locks w JOIN pg_stat_activity a ON a.pid = w.pid JOIN pg_stat_activity b ON b.pid = ANY (pg_blocking_pids(w.pid))
WHERE NOT w.granted AND w.waitstart < clock_timestamp() - interval '5 seconds'
	AND a.usename = session_user AND a.datname = current_database()
	AND EXISTS (SELECT FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
		WHERE l.pid = w.pid AND (c.relname = $1::text OR starts_with(c.relname, $2::text)) AND ($3::bool OR NOT l.granted AND l.locktype = 'relation'))
ORDER BY cardinality(pg_blocking_pids(b.pid)), w.waitstart DESC LIMIT 1`

// mysqlWaits counts such statements that wait for a table. The server itself ends a wait for a row.
// The user's name ends at the last @ of USER(), because it may contain one itself.
//
// $1 and $2 as postgresBlocker.
const mysqlWaits = `
SELECT COUNT(*) FROM information_schema.PROCESSLIST
WHERE USER = LEFT(USER(), CHAR_LENGTH(USER()) - LOCATE('@', REVERSE(USER())))
	AND DB <=> DATABASE() AND TIME >= 5 AND (LOCATE($1, INFO) OR LOCATE($2, INFO))
	AND STATE LIKE 'Waiting for%lock'`

// mysqlBlocker names the oldest transaction that does not wait, or else a change of a table. It needs
// the privilege PROCESS.
const mysqlBlocker = `
SELECT CONCAT('another session, probably connection ', p.ID, ' (user ', p.USER, ')')
FROM information_schema.PROCESSLIST p LEFT JOIN information_schema.INNODB_TRX t ON p.ID = t.trx_mysql_thread_id
WHERE p.ID <> CONNECTION_ID() AND (t.trx_state <> 'LOCK WAIT' AND (t.trx_rows_locked > 0 OR NOT $1) OR p.INFO LIKE 'ALTER %')
ORDER BY p.DB <=> DATABASE() DESC, t.trx_started IS NULL, t.trx_started LIMIT 1`

// blockerSearches has no entry for SQLite, whose busy timeout ends each wait. After an error, the
// command goes on waiting.
var blockerSearches = map[outbox.Dialect]func(db Database, ctx context.Context, names outbox.Names, rows bool) string{
	outbox.Postgres: Database.postgresBlocker,
	outbox.MySQL:    Database.mysqlBlocker,
}

// Blocker implements [operate.BlockerFinder].
func (db Database) Blocker(ctx context.Context, rows bool) string {
	search := blockerSearches[db.Dialect]
	if search == nil {
		return ""
	}
	return search(db, ctx, db.Names.WithDefaults(db.Dialect), rows)
}

func (db Database) postgresBlocker(ctx context.Context, names outbox.Names, rows bool) (session string) {
	_ = db.on(db.DB).Row(ctx, postgresBlocker, names.Table, names.Prefix+"_", rows)(&session)
	return session
}

func (db Database) mysqlBlocker(ctx context.Context, names outbox.Names, rows bool) string {
	var waits int
	if db.on(db.DB).Row(ctx, mysqlWaits, names.Table, names.Prefix+"_")(&waits) != nil || waits == 0 {
		return ""
	}
	return db.likelyBlocker(ctx, rows)
}

// TimedOutBy implements [operate.BlockerFinder]. Only on MySQL does a command's session limit its waits.
func (db Database) TimedOutBy(ctx context.Context, err error, rows bool) string {
	if err == nil || sqlcode.Of(err) != sqlcode.LockTimeout || sqlcode.Postgres(err) != sqlcode.None {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // the pool may have no second connection
	defer cancel()
	return db.likelyBlocker(ctx, rows)
}

func (db Database) likelyBlocker(ctx context.Context, rows bool) string {
	session := "another session, which SHOW PROCESSLIST lists for a user with the privilege PROCESS"
	_ = db.on(db.DB).Row(ctx, mysqlBlocker, rows)(&session)
	return session
}
