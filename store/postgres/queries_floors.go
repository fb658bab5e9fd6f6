package postgres

// queryWriters lists the transactions that may have drawn ids of the outbox and
// not ended: those that hold a lock for writing it. Those of this relay are among
// them and end soon. Locks: none on tables; it looks at the lock table.
const queryWriters = `
SELECT DISTINCT l.virtualtransaction FROM pg_locks l
WHERE l.locktype = 'relation' AND l.relation = /table/::regclass
	AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
	AND l.mode IN ('RowExclusiveLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
	AND l.granted AND l.pid IS DISTINCT FROM pg_backend_pid()`

// queryHighest is the highest id that is visible above $1, which was seen: under a
// held snapshot those below may all be of removed rows. Index: outbox_pkey, backwards.
const queryHighest = `SELECT id FROM {{outbox}} WHERE id > $1::bigint ORDER BY id DESC LIMIT 1`

// queryFloors finds the lowest hot row of each topic that is of the asked lanes. It
// walks over dead rows and over those of other lanes once, so that the fetches need
// not, and begins where it ended the last time.
//
// Index: outbox_hot, one descent per topic for the names and one for the row, which is
// bounded as in queryRanges. Locks: ACCESS SHARE.
//
// $1 the id up to which all is decided, $2 lanes as a bit set or NULL for all, $3
// topics and $4 their floors as they were, $5 the id up to which no other topic had a
// row then.
const queryFloors = `
WITH RECURSIVE names(topic) AS (
	(SELECT topic FROM {{outbox}} WHERE /hot/ ORDER BY topic, id LIMIT 1)
	UNION ALL
	SELECT (SELECT o.topic FROM {{outbox}} o WHERE o.topic > n.topic AND /hot/ ORDER BY o.topic, o.id LIMIT 1)
	FROM names n WHERE n.topic IS NOT NULL
),
known AS MATERIALIZED (SELECT * FROM unnest($3::text[], $4::bigint[]) AS k(topic, floor))
SELECT n.topic, coalesce((
	SELECT o.id FROM {{outbox}} o
	WHERE o.topic = ANY (ARRAY[n.topic])
		AND o.id >= coalesce((SELECT k.floor FROM known k WHERE k.topic = n.topic), $5::bigint + 1)
		AND o.id <= $1::bigint AND /hot/
		AND CASE WHEN $2::bytea IS NULL THEN true ELSE /lane/ END
	ORDER BY o.topic, o.id LIMIT 1
), $1 + 1)
FROM names n WHERE n.topic IS NOT NULL`
