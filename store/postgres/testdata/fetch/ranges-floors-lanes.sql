-- 18 parameters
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
)
SELECT kind, id, event_id, generation, topic, CASE WHEN kind <> 4 THEN key END, CASE WHEN kind <> 4 THEN type END,
	schema_version, subject_version,
	CASE WHEN kind = 1 THEN payload END, CASE WHEN kind <> 4 THEN content_type END, CASE WHEN kind = 1 THEN headers END,
	created_at, queued_at, available_at, attempts, last_error, failures, NULL::int FROM (
	SELECT r.* FROM topics t CROSS JOIN LATERAL (
		SELECT p.* FROM unnest($13::bigint[], $14::bigint[]) AS ids(first, last) CROSS JOIN LATERAL (
			SELECT o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures, CASE WHEN 200::bigint + coalesce(octet_length(payload), 0) + octet_length(key) + CASE WHEN pg_column_size(headers) > 1000 OR pg_column_compression(headers) IS NOT NULL
	THEN octet_length(headers::text) ELSE coalesce(pg_column_size(headers), 0) END
	+ coalesce(octet_length(type), 0) + coalesce(octet_length(content_type), 0) > $3::bigint THEN 4 WHEN CASE WHEN o.key = '' OR $18::bool AND NOT (SELECT EXISTS (SELECT FROM "public"."outbox" h WHERE h.held IS NOT NULL)) THEN false ELSE coalesce((SELECT true FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = o.topic
		AND (h.key, h.id) >= (o.key, $16::bigint) AND h.key <= o.key ORDER BY h.key, h.id LIMIT 1), false) END THEN 2 ELSE 1 END AS kind FROM "public"."outbox" o
			WHERE o.topic = ANY (ARRAY[t.topic]) AND o.id BETWEEN greatest(ids.first, t.floor) AND ids.last AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at) AND get_bit($6::bytea, get_byte(sha256(
	CASE WHEN o.key = '' THEN uuid_send(o.event_id) ELSE convert_to(o.key, 'UTF8') END), 0)) = 1
				AND width_bucket(o.id, $1::bigint[]) % 2 <> 1
			ORDER BY o.topic, o.id LIMIT (SELECT rows FROM quota)
		) p WHERE ids.last >= t.floor LIMIT (SELECT rows FROM quota)
	) r LIMIT $2
) c
UNION ALL
SELECT 3, (SELECT rows FROM quota), NULL, NULL, NULL, NULL, NULL, NULL, NULL,
	(SELECT string_agg(int8send(o.id) || uuid_send(o.event_id), '') FROM "public"."outbox" o WHERE o.id = ANY ($4::bigint[])),
	NULL, NULL, clock_timestamp(), statement_timestamp(), NULL, NULL,
	json_build_object(
	'server', (SELECT system_identifier FROM pg_control_system())::text || '/' || CASE WHEN pg_is_in_recovery() THEN 'recovery'
		ELSE left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) END || '@' || CASE WHEN pg_is_in_recovery() THEN 0 ELSE (pg_current_wal_flush_lsn() - '0/0')::bigint END,
	'primary', NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off',
	'due', (SELECT json_agg(json_build_array(topic, key)) FROM (
		SELECT topic, key FROM (
			(SELECT o.topic, o.key, o.id, o.event_id, o.held, o.retry_at, o.available_at FROM "public"."outbox" o
			WHERE o.held IS NOT NULL AND o.retry_at >= $17::timestamptz AND o.retry_at <= statement_timestamp() ORDER BY o.retry_at LIMIT 20000)
			UNION ALL
			(SELECT o.topic, o.key, o.id, o.event_id, o.held, o.retry_at, o.available_at FROM "public"."outbox" o
			WHERE o.held IS NOT NULL AND o.retry_at > statement_timestamp() + $12::bigint * interval '1 microsecond'
			ORDER BY o.retry_at DESC LIMIT 100)
		) o
		WHERE (held IN ('retry', 'behind')) AND o.topic NOT IN (SELECT unnest($10::text[])) AND get_bit($6::bytea, get_byte(sha256(
	CASE WHEN o.key = '' THEN uuid_send(o.event_id) ELSE convert_to(o.key, 'UTF8') END), 0)) = 1
			AND (o.key = '' OR o.id = (SELECT h.id FROM "public"."outbox" h WHERE h.held IS NOT NULL AND h.topic = o.topic
		AND (h.key, h.id) >= (o.key, $16::bigint) AND h.key <= o.key ORDER BY h.key, h.id LIMIT 1))
		GROUP BY topic, key ORDER BY min(retry_at) LIMIT 500
	) d),
	'scheduled', EXISTS (SELECT FROM "public"."outbox" o WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at >= (SELECT CASE WHEN count(*) < 2000 THEN least($15::timestamptz, min(due)) ELSE '-infinity' END FROM fresh)
		AND o.available_at <= statement_timestamp()),
	'next', (SELECT ceil(extract(epoch FROM least(
		(SELECT o.retry_at FROM "public"."outbox" o WHERE o.held IS NOT NULL AND o.retry_at > statement_timestamp()
			AND o.retry_at <= statement_timestamp() + $12::bigint * interval '1 microsecond' ORDER BY o.retry_at LIMIT 1),
		(SELECT least(o.available_at, statement_timestamp() + interval '720 hours') FROM "public"."outbox" o
			WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at >= (SELECT CASE WHEN count(*) < 2000 THEN least($15::timestamptz, min(due)) ELSE '-infinity' END FROM fresh)
			AND o.available_at > statement_timestamp() AND o.available_at < 'infinity' ORDER BY o.available_at LIMIT 1)
		) - statement_timestamp()) * 1000000)::bigint),
	'took', (extract(epoch FROM clock_timestamp() - statement_timestamp()) * 1000000)::bigint,
	'paused', (SELECT json_build_object(
		'pauses', json_agg(json_build_object('kind', c.kind, 'name', c.name, 'by', c.by, 'reason', c.reason,
			'since', (extract(epoch FROM c.since) * 1000000)::bigint)) FILTER (WHERE c.kind <> 'branches'),
		'records', json_object_agg(c.name, json_build_array(c.reason, (SELECT json_build_array(b.branches, b.retired) FROM "public"."outbox_condition" b WHERE b.topic = c.name)::text))
			FILTER (WHERE c.kind = 'branches'))
	FROM "public"."outbox_control" c HAVING count(*) > 0), 'armed', CASE WHEN $5::bigint < 0 THEN setval('"public"."outbox_bell"'::regclass, 0) <> 0 END)::text, NULL, NULL
