package postgres

// queryCompete claims due rows, each branch by its own index: an OR over their
// conditions would read and sort the whole backlog. What a branch locked
// counts against the next one's limit, so the claim never has more than its limit.
// In MATERIALIZED CTEs and LATERAL the locking part runs once under every
// plan, where "id IN (SELECT … FOR UPDATE SKIP LOCKED LIMIT n)" may run once per
// row and take the table.
//
// Fresh rows are taken per topic, each an equal share; rows that others hold are
// passed over.
//
// Index: outbox_retry, outbox_scheduled, outbox_hot. Locks: FOR UPDATE on the
// claimed rows, until the claim's transaction ends.
//
// $1 limit, $2 topics to leave out, $3 whether to claim retries, $4 the longest backoff in
// microseconds, $5 the largest part that may be sent.
var queryCompete = `
WITH RECURSIVE due AS MATERIALIZED (
	SELECT o.* FROM {{outbox}} o
	WHERE o.held IS NOT NULL AND o.retry_at <= statement_timestamp() AND o.held <> 'blocked'
		AND o.topic NOT IN (SELECT unnest($2::text[]))
	ORDER BY o.retry_at LIMIT CASE WHEN $3::bool THEN $1::int ELSE 0 END FOR UPDATE SKIP LOCKED
),
far AS MATERIALIZED (
	SELECT o.* FROM {{outbox}} o
	WHERE o.held IS NOT NULL AND o.retry_at > statement_timestamp() + $4::bigint * interval '1 microsecond' AND o.held <> 'blocked'
		AND o.topic NOT IN (SELECT unnest($2))
	ORDER BY o.retry_at LIMIT CASE WHEN $3 THEN $1 - (SELECT count(*) FROM due) ELSE 0 END FOR UPDATE SKIP LOCKED
),
retries AS (SELECT * FROM due UNION ALL SELECT * FROM far),
scheduled AS MATERIALIZED (
	SELECT o.* FROM {{outbox}} o
	WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at <= statement_timestamp()
		AND o.topic NOT IN (SELECT unnest($2))
	ORDER BY o.available_at, o.id LIMIT greatest($1 - (SELECT count(*) FROM retries), 0) FOR UPDATE SKIP LOCKED
),
names(topic) AS (
	(SELECT topic FROM {{outbox}} WHERE /hot/ ORDER BY topic, id LIMIT 1)
	UNION ALL
	SELECT (SELECT o.topic FROM {{outbox}} o WHERE o.topic > n.topic AND /hot/ ORDER BY o.topic, o.id LIMIT 1)
	FROM names n WHERE n.topic IS NOT NULL
),
topics AS MATERIALIZED (SELECT topic FROM names WHERE topic IS NOT NULL AND topic NOT IN (SELECT unnest($2)) ORDER BY random()),
room AS MATERIALIZED (
	SELECT greatest($1 - (SELECT count(*) FROM retries) - (SELECT count(*) FROM scheduled), 0) AS rows,
		(SELECT count(*) FROM topics) AS topics
),
fresh AS MATERIALIZED (
	SELECT r.* FROM topics t CROSS JOIN LATERAL (
		SELECT o.* FROM {{outbox}} o
		WHERE o.topic >= t.topic AND o.topic <= t.topic AND /hot/
		ORDER BY o.topic, o.id
		LIMIT (SELECT CASE WHEN rows = 0 THEN 0 ELSE greatest(rows / greatest(topics, 1), 1) END FROM room)
		FOR UPDATE SKIP LOCKED
	) r
	LIMIT (SELECT rows FROM room)
)
SELECT ` + sentWithin("$5::bigint", "true") + ` FROM (
	SELECT c.*, /largest/ AS largest FROM (
		SELECT /columns/, /headers/ AS header_size
		FROM (SELECT * FROM retries UNION ALL SELECT * FROM scheduled UNION ALL SELECT * FROM fresh) o OFFSET 0
	) c
) o ORDER BY o.id`
