package postgres

// queryReadKeys reads closed keys, all in the snapshot of this one statement.
//
// A key's held rows come from outbox_held, one descent per key. The lowest row of
// the key that is not held has no index of its own; a look-up per key would walk
// outbox_hot once per key. Instead each topic's hot rows up to the highest held id
// of the batch are read once and hash-joined with the keys (readKeysSettings):
// those rows are the front of the queue, mostly what is in flight. That scan is
// bounded as in queryRanges.
//
// Rows end before one that waits by itself behind the head (a transaction with
// lower ids committed after that row had failed), and when 16 MiB are full.
//
// Whether a key has held rows is a scalar sub-select: for an EXISTS the planner may hash
// all held rows, where it believes them to be few.
//
// Index: outbox_held, outbox_hot, outbox_retry for the empty key. Locks: ACCESS
// SHARE.
//
// $1 topics, $2 keys, $3 limit, $4 longest backoff in microseconds, $5 bytes, $6 the
// largest part that may be sent, $7 the floor of each key's topic, $8 and $9 the heldFloor.
var queryReadKeys = `
WITH keys AS MATERIALIZED (
	SELECT * FROM unnest($1::text[], $2::text[], $7::bigint[]) WITH ORDINALITY AS k(topic, key, floor, place)
),
held AS MATERIALIZED (
	SELECT k.place, k.floor, r.*, row_number() OVER (PARTITION BY k.place ORDER BY r.id) AS n
	FROM keys k CROSS JOIN LATERAL (
		SELECT ` + rowColumns + `, o.held,
			CASE WHEN NOT ` + sendable + ` THEN true
				ELSE coalesce(o.retry_at > statement_timestamp()
					AND o.retry_at <= statement_timestamp() + $4::bigint * interval '1 microsecond', false) END AS waits, o.retry_at
		FROM (SELECT h.* ` + heldRowsOf("k", "$8") + ` LIMIT $3::int + 1) o
	) r
	WHERE k.key <> ''
),
ranges AS MATERIALIZED (
	SELECT topic, min(floor) AS low, max(id) AS high FROM held GROUP BY topic
),
front AS MATERIALIZED (
	SELECT h.topic, h.key, min(h.id) AS id
	FROM (
		SELECT o.topic, o.key, o.id FROM ranges r CROSS JOIN LATERAL (
			SELECT o.topic, o.key, o.id FROM {{outbox}} o
			WHERE o.topic = ANY (ARRAY[r.topic]) AND o.id >= r.low AND o.id < r.high AND ` + hotRows + `
			ORDER BY o.topic, o.id OFFSET 0
		) o
	) h JOIN keys k ON k.topic = h.topic AND k.key = h.key
	GROUP BY h.topic, h.key
),
stops AS MATERIALIZED (
	SELECT h.place, min(h.id) FILTER (WHERE h.waits) AS waiting, min(f.id) AS front
	FROM held h LEFT JOIN front f ON f.topic = h.topic AND f.key = h.key
	GROUP BY h.place
),
loose AS MATERIALIZED (
	SELECT k.place, r.* FROM keys k CROSS JOIN LATERAL (
		(SELECT ` + rowColumns + ` FROM {{outbox}} o
		WHERE o.held IS NOT NULL AND ` + sendable + ` AND o.topic = k.topic AND o.key = ''
			AND o.retry_at >= $9::timestamptz AND o.retry_at <= statement_timestamp()
		ORDER BY o.retry_at LIMIT $3 + 1)
		UNION ALL
		(SELECT ` + rowColumns + ` FROM {{outbox}} o
		WHERE o.held IS NOT NULL AND ` + sendable + ` AND o.topic = k.topic AND o.key = ''
			AND o.retry_at > statement_timestamp() + $4 * interval '1 microsecond'
		ORDER BY o.retry_at DESC LIMIT $3 + 1)
	) r
	WHERE k.key = ''
),
rows AS (
	SELECT place, id, event_id, generation, topic, key, type, schema_version, subject_version,
		payload, content_type, headers, created_at, queued_at, available_at, attempts, last_error, failures, held = 'behind' AS behind
	FROM held h JOIN stops s USING (place)
	WHERE h.n <= $3 AND h.id < coalesce(s.waiting, 9223372036854775807) AND h.id < coalesce(s.front, 9223372036854775807)
	UNION ALL
	SELECT place, id, event_id, generation, topic, key, type, schema_version, subject_version,
		payload, content_type, headers, created_at, queued_at, available_at, attempts, last_error, failures, false
	FROM (SELECT *, row_number() OVER (PARTITION BY place ORDER BY id) AS n FROM loose) l WHERE n <= $3
),
sized AS (
	SELECT *, sum(CASE WHEN largest <= $6::bigint THEN largest ELSE 0 END) OVER w AS total, row_number() OVER w AS nth
	FROM (SELECT *, ` + largestPart + ` AS largest FROM (SELECT *, ` + headerSize + ` AS header_size FROM rows OFFSET 0) r) r
	WINDOW w AS (ORDER BY place, id ROWS UNBOUNDED PRECEDING)
)
SELECT 1, place::int, NULL::int, behind, NULL::bool, NULL::bigint, NULL::bool, ` + sentWithin("$6", "true") + `
FROM sized WHERE total <= $5::bigint OR nth = 1
UNION ALL
SELECT 2, k.place::int,
	(SELECT count(*) FROM rows r WHERE r.place = k.place)::int,
	(SELECT true ` + heldRowsOf("k", "$8") + ` LIMIT 1) IS NULL,
	CASE WHEN k.key <> '' THEN (SELECT NOT ` + sendable + ` FROM held h WHERE h.place = k.place AND h.n = 1)
		ELSE (SELECT true FROM (SELECT ` + sendable + ` AS sendable ` + heldRowsOf("k", "$8") + ` OFFSET 0) o WHERE sendable LIMIT 1) IS NULL END,
	ceil(extract(epoch FROM CASE WHEN k.key <> ''
		THEN (SELECT h.retry_at FROM held h WHERE h.place = k.place AND h.n = 1 AND h.waits AND ` + sendable + `)
		ELSE (SELECT o.retry_at FROM {{outbox}} o WHERE o.held IS NOT NULL AND ` + sendable + ` AND o.topic = k.topic AND o.key = ''
			AND o.retry_at > statement_timestamp() AND o.retry_at <= statement_timestamp() + $4 * interval '1 microsecond'
			ORDER BY o.retry_at LIMIT 1)
		END - statement_timestamp()) * 1000000)::bigint,
	CASE WHEN k.key <> '' THEN coalesce((
		SELECT bool_or(h.n > $3 OR h.id > s.front) FROM held h JOIN stops s USING (place)
		WHERE h.place = k.place AND h.id < coalesce(s.waiting, 9223372036854775807)), false)
		ELSE (SELECT count(*) > $3 FROM loose l WHERE l.place = k.place) END,
	NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL
FROM keys k`

// queryHeldKeys pages through the closed keys whose head may be sent, by a loose
// scan: one descent of outbox_held per key gives the next key's lowest row. It
// ends after $5 keys, however few of them may be sent: three million blocked keys
// took longer than a statement may. The last key that it looked at is in the
// result, with found or without.
//
// Index: outbox_held, outbox_retry for the empty key. Locks: ACCESS SHARE.
//
// $1 topic and $2 key to start after, $3 limit, $4 longest backoff in
// microseconds, $5 keys to look at.
const queryHeldKeys = `
WITH RECURSIVE heads(looked, found, topic, key, ready) AS (
	SELECT 0, 0, $1::text, $2::text, false
	UNION ALL
	SELECT h.looked + 1, h.found + n.ready::int, n.topic, n.key, n.ready FROM heads h CROSS JOIN LATERAL (
		SELECT o.topic, o.key, CASE
			WHEN o.key = '' THEN EXISTS (SELECT FROM {{outbox}} e WHERE e.held IS NOT NULL AND ` + sendable + `
				AND e.topic = o.topic AND e.key = '' AND (e.retry_at <= statement_timestamp()
					OR e.retry_at > statement_timestamp() + $4::bigint * interval '1 microsecond'))
			WHEN NOT ` + sendable + ` THEN false
			ELSE coalesce(o.retry_at <= statement_timestamp()
				OR o.retry_at > statement_timestamp() + $4 * interval '1 microsecond', true) END AS ready
		FROM {{outbox}} o
		WHERE (o.topic, o.key) > (h.topic, h.key) AND o.held IS NOT NULL
		ORDER BY o.topic, o.key, o.id LIMIT 1
	) n
	WHERE h.looked < $5::int AND h.found < $3::int
)
SELECT topic, key, ready, looked = $5 OR found = $3 FROM heads
WHERE looked > 0 AND (ready OR looked = $5)`
