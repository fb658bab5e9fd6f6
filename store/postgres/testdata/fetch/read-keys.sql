WITH keys AS MATERIALIZED (
	SELECT * FROM unnest($1::text[], $2::text[], $7::bigint[]) WITH ORDINALITY AS k(topic, key, floor, place)
),
held AS MATERIALIZED (
	SELECT k.place, k.floor, r.*, row_number() OVER (PARTITION BY k.place ORDER BY r.id) AS n
	FROM keys k CROSS JOIN LATERAL (
		SELECT o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures, o.held,
			CASE WHEN NOT (held IN ('retry', 'behind')) THEN true
				ELSE coalesce(o.retry_at > statement_timestamp()
					AND o.retry_at <= statement_timestamp() + $4::bigint * interval '1 microsecond', false) END AS waits, o.retry_at
		FROM (SELECT h.* FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = k.topic
		AND (h.key, h.id) >= (k.key, $8::bigint) AND h.key <= k.key ORDER BY h.key, h.id LIMIT $3::int + 1) o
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
			SELECT o.topic, o.key, o.id FROM "public"."outbox" o
			WHERE o.topic = ANY (ARRAY[r.topic]) AND o.id >= r.low AND o.id < r.high AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at)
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
		(SELECT o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures FROM "public"."outbox" o
		WHERE o.held IS NOT NULL AND (held IN ('retry', 'behind')) AND o.topic = k.topic AND o.key = ''
			AND o.retry_at >= $9::timestamptz AND o.retry_at <= statement_timestamp()
		ORDER BY o.retry_at LIMIT $3 + 1)
		UNION ALL
		(SELECT o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures FROM "public"."outbox" o
		WHERE o.held IS NOT NULL AND (held IN ('retry', 'behind')) AND o.topic = k.topic AND o.key = ''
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
	FROM (SELECT *, greatest(octet_length(payload), header_size, octet_length(type), octet_length(content_type)) AS largest FROM (SELECT *, CASE WHEN pg_column_size(headers) > 1000 OR pg_column_compression(headers) IS NOT NULL
	THEN octet_length(headers::text) ELSE coalesce(pg_column_size(headers), 0) END AS header_size FROM rows OFFSET 0) r) r
	WINDOW w AS (ORDER BY place, id ROWS UNBOUNDED PRECEDING)
)
SELECT 1, place::int, NULL::int, behind, NULL::bool, NULL::bigint, NULL::bool, id, event_id, generation, topic, CASE WHEN octet_length(key) > 4096 THEN left(key, 4096) ELSE key END,
	CASE WHEN true AND largest <= $6 OR octet_length(type) <= 255 THEN type END, schema_version, subject_version,
	CASE WHEN true AND largest <= $6 THEN payload END,
	CASE WHEN true AND largest <= $6 OR octet_length(content_type) <= 255 THEN content_type END,
	CASE WHEN true AND largest <= $6 THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, failures, CASE WHEN largest > $6 THEN largest END
FROM sized WHERE total <= $5::bigint OR nth = 1
UNION ALL
SELECT 2, k.place::int,
	(SELECT count(*) FROM rows r WHERE r.place = k.place)::int,
	(SELECT true FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = k.topic
		AND (h.key, h.id) >= (k.key, $8::bigint) AND h.key <= k.key ORDER BY h.key, h.id LIMIT 1) IS NULL,
	CASE WHEN k.key <> '' THEN (SELECT NOT (held IN ('retry', 'behind')) FROM held h WHERE h.place = k.place AND h.n = 1)
		ELSE (SELECT true FROM (SELECT (held IN ('retry', 'behind')) AS sendable FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = k.topic
		AND (h.key, h.id) >= (k.key, $8::bigint) AND h.key <= k.key ORDER BY h.key, h.id OFFSET 0) o WHERE sendable LIMIT 1) IS NULL END,
	ceil(extract(epoch FROM CASE WHEN k.key <> ''
		THEN (SELECT h.retry_at FROM held h WHERE h.place = k.place AND h.n = 1 AND h.waits AND (held IN ('retry', 'behind')))
		ELSE (SELECT o.retry_at FROM "public"."outbox" o WHERE o.held IS NOT NULL AND (held IN ('retry', 'behind')) AND o.topic = k.topic AND o.key = ''
			AND o.retry_at > statement_timestamp() AND o.retry_at <= statement_timestamp() + $4 * interval '1 microsecond'
			ORDER BY o.retry_at LIMIT 1)
		END - statement_timestamp()) * 1000000)::bigint,
	CASE WHEN k.key <> '' THEN coalesce((
		SELECT bool_or(h.n > $3 OR h.id > s.front) FROM held h JOIN stops s USING (place)
		WHERE h.place = k.place AND h.id < coalesce(s.waiting, 9223372036854775807)), false)
		ELSE (SELECT count(*) > $3 FROM loose l WHERE l.place = k.place) END,
	NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL
FROM keys k
