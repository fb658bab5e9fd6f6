WITH RECURSIVE due AS MATERIALIZED (
	SELECT o.* FROM "public"."outbox" o
	WHERE o.held IS NOT NULL AND o.retry_at <= statement_timestamp() AND (held IN ('retry', 'behind'))
		AND o.topic NOT IN (SELECT unnest($2::text[]))
	ORDER BY o.retry_at LIMIT CASE WHEN $3::bool THEN $1::int ELSE 0 END FOR UPDATE SKIP LOCKED
),
far AS MATERIALIZED (
	SELECT o.* FROM "public"."outbox" o
	WHERE o.held IS NOT NULL AND o.retry_at > statement_timestamp() + $4::bigint * interval '1 microsecond' AND (held IN ('retry', 'behind'))
		AND o.topic NOT IN (SELECT unnest($2))
	ORDER BY o.retry_at LIMIT CASE WHEN $3 THEN $1 - (SELECT count(*) FROM due) ELSE 0 END FOR UPDATE SKIP LOCKED
),
retries AS (SELECT * FROM due UNION ALL SELECT * FROM far),
scheduled AS MATERIALIZED (
	SELECT o.* FROM "public"."outbox" o
	WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at <= statement_timestamp()
		AND o.topic NOT IN (SELECT unnest($2))
	ORDER BY o.available_at, o.id LIMIT greatest($1 - (SELECT count(*) FROM retries), 0) FOR UPDATE SKIP LOCKED
),
names(topic) AS (
	(SELECT topic FROM "public"."outbox" WHERE held IS NULL AND (available_at IS NULL OR available_at <= queued_at) ORDER BY topic, id LIMIT 1)
	UNION ALL
	SELECT (SELECT o.topic FROM "public"."outbox" o WHERE o.topic > n.topic AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at) ORDER BY o.topic, o.id LIMIT 1)
	FROM names n WHERE n.topic IS NOT NULL
),
topics AS MATERIALIZED (SELECT topic FROM names WHERE topic IS NOT NULL AND topic NOT IN (SELECT unnest($2)) ORDER BY random()),
room AS MATERIALIZED (
	SELECT greatest($1 - (SELECT count(*) FROM retries) - (SELECT count(*) FROM scheduled), 0) AS rows,
		(SELECT count(*) FROM topics) AS topics
),
fresh AS MATERIALIZED (
	SELECT r.* FROM topics t CROSS JOIN LATERAL (
		SELECT o.* FROM "public"."outbox" o
		WHERE o.topic >= t.topic AND o.topic <= t.topic AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at)
		ORDER BY o.topic, o.id
		LIMIT (SELECT CASE WHEN rows = 0 THEN 0 ELSE greatest(rows / greatest(topics, 1), 1) END FROM room)
		FOR UPDATE SKIP LOCKED
	) r
	LIMIT (SELECT rows FROM room)
)
SELECT id, event_id, generation, topic, CASE WHEN octet_length(key) > 4096 THEN left(key, 4096) ELSE key END,
	CASE WHEN true AND largest <= $5::bigint OR octet_length(type) <= 255 THEN type END, schema_version, subject_version,
	CASE WHEN true AND largest <= $5::bigint THEN payload END,
	CASE WHEN true AND largest <= $5::bigint OR octet_length(content_type) <= 255 THEN content_type END,
	CASE WHEN true AND largest <= $5::bigint THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, failures, CASE WHEN largest > $5::bigint THEN largest END FROM (
	SELECT c.*, greatest(octet_length(payload), header_size, octet_length(type), octet_length(content_type)) AS largest FROM (
		SELECT o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures, CASE WHEN pg_column_size(headers) > 1000 OR pg_column_compression(headers) IS NOT NULL
	THEN octet_length(headers::text) ELSE coalesce(pg_column_size(headers), 0) END AS header_size
		FROM (SELECT * FROM retries UNION ALL SELECT * FROM scheduled UNION ALL SELECT * FROM fresh) o OFFSET 0
	) c
) o ORDER BY o.id
