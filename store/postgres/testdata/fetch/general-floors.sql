-- 16 parameters
WITH RECURSIVE heads(topic, floor) AS (
	(SELECT topic, id FROM "public"."outbox" o WHERE held IS NULL AND (available_at IS NULL OR available_at <= queued_at) ORDER BY topic, id LIMIT 1)
	UNION ALL
	SELECT head.* FROM heads n CROSS JOIN LATERAL (
		SELECT o.topic, o.id FROM "public"."outbox" o WHERE o.topic > n.topic AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at) ORDER BY o.topic, o.id LIMIT 1
	) head
),
fresh AS MATERIALIZED (
	SELECT topic, id, held IS NULL AND (available_at IS NULL OR available_at <= queued_at) AS hot, CASE WHEN o.held IS NULL AND o.available_at > o.queued_at THEN o.available_at END AS due
	FROM "public"."outbox" o WHERE o.id > $9::bigint AND $9 > 0 ORDER BY o.id LIMIT 2000
),
names(topic, floor) AS (
	SELECT topic, min(floor) FROM (
		SELECT * FROM unnest($7::text[], $8::bigint[]) AS known(topic, floor) WHERE floor <= $9
		UNION ALL
		SELECT topic, id FROM fresh WHERE hot
		UNION ALL
		SELECT topic, CASE WHEN $9 = 0 THEN floor ELSE greatest(floor, $9 + 1) END FROM heads
		WHERE $9 = 0 OR (SELECT count(*) FROM fresh) = 2000
	) t GROUP BY topic
), topics AS MATERIALIZED (
	SELECT topic, floor FROM names
	WHERE topic IS NOT NULL AND topic NOT IN (SELECT unnest($10::text[]))
	ORDER BY random()
),
quota AS MATERIALIZED (
	SELECT count(*) AS topics, greatest(1, $2::bigint / greatest(count(*), 1)) AS rows FROM topics
),
one AS MATERIALIZED (
	SELECT c.*, greatest(octet_length(payload), header_size, octet_length(type), octet_length(content_type)) AS largest, CASE WHEN c.closed THEN 0 WHEN greatest(octet_length(payload), header_size, octet_length(type), octet_length(content_type)) > $11::bigint THEN 200 + octet_length(c.key)
	ELSE 200::bigint + coalesce(octet_length(c.payload), 0) + octet_length(c.key) + c.header_size
		+ coalesce(octet_length(c.type), 0) + coalesce(octet_length(c.content_type), 0) END AS size FROM (
		SELECT r.* FROM topics t CROSS JOIN LATERAL (
			SELECT o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures, CASE WHEN o.key = '' OR $16::bool AND NOT (SELECT EXISTS (SELECT FROM "public"."outbox" h WHERE h.held IS NOT NULL)) THEN false ELSE coalesce((SELECT true FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = o.topic
		AND (h.key, h.id) >= (o.key, $14::bigint) AND h.key <= o.key ORDER BY h.key, h.id LIMIT 1), false) END AS closed, CASE WHEN pg_column_size(headers) > 1000 OR pg_column_compression(headers) IS NOT NULL
	THEN octet_length(headers::text) ELSE coalesce(pg_column_size(headers), 0) END AS header_size FROM "public"."outbox" o
			WHERE (o.topic, o.id) >= (t.topic, t.floor) AND o.topic <= t.topic AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at) 
				AND width_bucket(o.id, $1::bigint[]) % 2 <> 1
			ORDER BY o.topic, o.id LIMIT (SELECT rows FROM quota)
		) r LIMIT $2
	) c
),
read AS MATERIALIZED (SELECT count(*) AS rows, coalesce(sum(size), 0) AS bytes FROM one),
deep AS MATERIALIZED (
	SELECT topic, max(id) AS last FROM one WHERE (SELECT topics FROM quota) > 1
	GROUP BY topic HAVING count(*) >= (SELECT rows FROM quota)
),
again AS MATERIALIZED (
	SELECT CASE WHEN (SELECT bytes FROM read) >= $3::bigint THEN 0
		ELSE greatest($2 - (SELECT rows FROM read), 0) / greatest(count(*), 1) END AS rows
	FROM deep
),
two AS MATERIALIZED (
	SELECT c.*, greatest(octet_length(payload), header_size, octet_length(type), octet_length(content_type)) AS largest, CASE WHEN c.closed THEN 0 WHEN greatest(octet_length(payload), header_size, octet_length(type), octet_length(content_type)) > $11::bigint THEN 200 + octet_length(c.key)
	ELSE 200::bigint + coalesce(octet_length(c.payload), 0) + octet_length(c.key) + c.header_size
		+ coalesce(octet_length(c.type), 0) + coalesce(octet_length(c.content_type), 0) END AS size FROM (
		SELECT r.* FROM deep t CROSS JOIN LATERAL (
			SELECT o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures, CASE WHEN o.key = '' OR $16::bool AND NOT (SELECT EXISTS (SELECT FROM "public"."outbox" h WHERE h.held IS NOT NULL)) THEN false ELSE coalesce((SELECT true FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = o.topic
		AND (h.key, h.id) >= (o.key, $14::bigint) AND h.key <= o.key ORDER BY h.key, h.id LIMIT 1), false) END AS closed, CASE WHEN pg_column_size(headers) > 1000 OR pg_column_compression(headers) IS NOT NULL
	THEN octet_length(headers::text) ELSE coalesce(pg_column_size(headers), 0) END AS header_size FROM "public"."outbox" o
			WHERE (o.topic, o.id) > (t.topic, t.last) AND o.topic <= t.topic AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at) 
				AND width_bucket(o.id, $1::bigint[]) % 2 <> 1
			ORDER BY o.topic, o.id LIMIT (SELECT rows FROM again)
		) r
	) c
),
reread AS MATERIALIZED (SELECT count(*) AS rows, coalesce(sum(size), 0) AS bytes FROM two)
SELECT CASE WHEN closed THEN 2 ELSE 1 END, id, event_id, generation, topic, CASE WHEN octet_length(key) > 4096 THEN left(key, 4096) ELSE key END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(type) <= 255 THEN type END, schema_version, subject_version,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN payload END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(content_type) <= 255 THEN content_type END,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, failures, CASE WHEN largest > $11::bigint THEN largest END FROM one WHERE (SELECT bytes FROM read) <= $3
UNION ALL
SELECT CASE WHEN closed THEN 2 ELSE 1 END, id, event_id, generation, topic, CASE WHEN octet_length(key) > 4096 THEN left(key, 4096) ELSE key END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(type) <= 255 THEN type END, schema_version, subject_version,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN payload END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(content_type) <= 255 THEN content_type END,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, failures, CASE WHEN largest > $11::bigint THEN largest END FROM (
	SELECT *, sum(size) OVER w AS total, row_number() OVER w AS place
	FROM (SELECT *, row_number() OVER (PARTITION BY topic ORDER BY id) AS rank FROM one WHERE (SELECT bytes FROM read) > $3) r
	WINDOW w AS (ORDER BY rank, topic ROWS UNBOUNDED PRECEDING)
) c WHERE total <= $3 OR place = 1
UNION ALL
SELECT CASE WHEN closed THEN 2 ELSE 1 END, id, event_id, generation, topic, CASE WHEN octet_length(key) > 4096 THEN left(key, 4096) ELSE key END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(type) <= 255 THEN type END, schema_version, subject_version,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN payload END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(content_type) <= 255 THEN content_type END,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, failures, CASE WHEN largest > $11::bigint THEN largest END FROM two WHERE (SELECT bytes FROM reread) <= $3 - (SELECT bytes FROM read)
UNION ALL
SELECT CASE WHEN closed THEN 2 ELSE 1 END, id, event_id, generation, topic, CASE WHEN octet_length(key) > 4096 THEN left(key, 4096) ELSE key END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(type) <= 255 THEN type END, schema_version, subject_version,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN payload END,
	CASE WHEN NOT closed AND largest <= $11::bigint OR octet_length(content_type) <= 255 THEN content_type END,
	CASE WHEN NOT closed AND largest <= $11::bigint THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, failures, CASE WHEN largest > $11::bigint THEN largest END FROM (
	SELECT *, sum(size) OVER (ORDER BY rank, topic ROWS UNBOUNDED PRECEDING) AS total
	FROM (SELECT *, row_number() OVER (PARTITION BY topic ORDER BY id) AS rank FROM two
		WHERE (SELECT bytes FROM reread) > $3 - (SELECT bytes FROM read)) r
) c WHERE total <= $3 - (SELECT bytes FROM read)
UNION ALL
SELECT 3, (SELECT rows FROM read) + (SELECT rows FROM reread), NULL, NULL, NULL, NULL, NULL, NULL, NULL,
	(SELECT string_agg(int8send(o.id) || uuid_send(o.event_id), '') FROM "public"."outbox" o WHERE o.id = ANY ($4::bigint[])),
	NULL, NULL, clock_timestamp(), statement_timestamp(), NULL, NULL,
	json_build_object(
	'server', (SELECT system_identifier FROM pg_control_system())::text || '/' || CASE WHEN pg_is_in_recovery() THEN 'recovery'
		ELSE left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) END || '@' || CASE WHEN pg_is_in_recovery() THEN 0 ELSE (pg_current_wal_flush_lsn() - '0/0')::bigint END,
	'primary', NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off',
	'due', (SELECT json_agg(json_build_array(topic, key)) FROM (
		SELECT topic, key FROM (
			(SELECT o.topic, o.key, o.id, o.event_id, o.held, o.retry_at, o.available_at FROM "public"."outbox" o
			WHERE o.held IS NOT NULL AND o.retry_at >= $15::timestamptz AND o.retry_at <= statement_timestamp() ORDER BY o.retry_at LIMIT 20000)
			UNION ALL
			(SELECT o.topic, o.key, o.id, o.event_id, o.held, o.retry_at, o.available_at FROM "public"."outbox" o
			WHERE o.held IS NOT NULL AND o.retry_at > statement_timestamp() + $12::bigint * interval '1 microsecond'
			ORDER BY o.retry_at DESC LIMIT 100)
		) o
		WHERE (held IN ('retry', 'behind')) AND o.topic NOT IN (SELECT unnest($10::text[])) 
			AND (o.key = '' OR o.id = (SELECT h.id FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = o.topic
		AND (h.key, h.id) >= (o.key, $14::bigint) AND h.key <= o.key ORDER BY h.key, h.id LIMIT 1))
		GROUP BY topic, key ORDER BY min(retry_at) LIMIT 500
	) d),
	'scheduled', EXISTS (SELECT FROM "public"."outbox" o WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at >= (SELECT CASE WHEN count(*) < 2000 THEN least($13::timestamptz, min(due)) ELSE '-infinity' END FROM fresh)
		AND o.available_at <= statement_timestamp()),
	'next', (SELECT ceil(extract(epoch FROM least(
		(SELECT o.retry_at FROM "public"."outbox" o WHERE o.held IS NOT NULL AND o.retry_at > statement_timestamp()
			AND o.retry_at <= statement_timestamp() + $12::bigint * interval '1 microsecond' ORDER BY o.retry_at LIMIT 1),
		(SELECT least(o.available_at, statement_timestamp() + interval '720 hours') FROM "public"."outbox" o
			WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at >= (SELECT CASE WHEN count(*) < 2000 THEN least($13::timestamptz, min(due)) ELSE '-infinity' END FROM fresh)
			AND o.available_at > statement_timestamp() AND o.available_at < 'infinity' ORDER BY o.available_at LIMIT 1)
		) - statement_timestamp()) * 1000000)::bigint),
	'took', (extract(epoch FROM clock_timestamp() - statement_timestamp()) * 1000000)::bigint,
	'paused', (SELECT json_build_object(
		'pauses', json_agg(json_build_object('kind', c.kind, 'name', c.name, 'by', c.by, 'reason', c.reason,
			'since', (extract(epoch FROM c.since) * 1000000)::bigint)) FILTER (WHERE c.kind <> 'branches'),
		'records', json_object_agg(c.name, json_build_array(c.reason, (SELECT json_build_array(b.branches, b.retired) FROM "public"."outbox_condition" b WHERE b.topic = c.name)::text))
			FILTER (WHERE c.kind = 'branches'))
	FROM "public"."outbox_control" c HAVING count(*) > 0),
	'cut', CASE WHEN (SELECT topics FROM quota) <= 1 THEN (SELECT rows FROM read) >= (SELECT rows FROM quota)
		ELSE (SELECT rows FROM read) >= $2 OR (SELECT coalesce(bool_or(coalesce(n, 0) >= (SELECT rows FROM again)), false)
			FROM deep LEFT JOIN (SELECT topic, count(*) AS n FROM two GROUP BY topic) g USING (topic)) END,
	'armed', CASE WHEN $5::bigint < 0 THEN setval('"public"."outbox_bell"'::regclass, 0) <> 0
	WHEN $5 > 0 AND NOT EXISTS (SELECT FROM one) AND pg_notification_queue_usage() <= 0.1
	THEN setval('"public"."outbox_bell"'::regclass, (extract(epoch FROM clock_timestamp()) * 1000)::bigint + $5) > 0 END)::text, NULL, NULL
