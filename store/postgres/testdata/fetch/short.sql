-- 6 parameters
WITH one AS MATERIALIZED (
SELECT CASE WHEN 200::bigint + coalesce(octet_length(payload), 0) + octet_length(key) + CASE WHEN pg_column_size(headers) > 1000 OR pg_column_compression(headers) IS NOT NULL
	THEN octet_length(headers::text) ELSE coalesce(pg_column_size(headers), 0) END
	+ coalesce(octet_length(type), 0) + coalesce(octet_length(content_type), 0) <= $3::bigint THEN ROW(o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
	o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at, o.attempts, o.last_error, o.failures, CASE WHEN o.key = '' OR NOT (SELECT EXISTS (SELECT FROM "public"."outbox" h WHERE h.held IS NOT NULL)) THEN false ELSE coalesce((SELECT true FROM "public"."outbox" h WHERE h.topic = o.topic AND h.key = o.key AND h.held IS NOT NULL LIMIT 1), false) END) END FROM "public"."outbox" o
WHERE held IS NULL AND (available_at IS NULL OR available_at <= queued_at)  AND width_bucket(o.id, $1::bigint[]) % 2 <> 1 ORDER BY o.topic, o.id LIMIT $2) TABLE one
UNION ALL
SELECT ROW(o.id, o.event_id) FROM "public"."outbox" o WHERE o.id = ANY ($4::bigint[])
UNION ALL
SELECT ROW(c.kind, c.name, c.by, c.reason, c.since, (SELECT json_build_array(b.branches, b.retired) FROM "public"."outbox_condition" b WHERE b.topic = c.name)) FROM "public"."outbox_control" c
UNION ALL
SELECT ROW((SELECT system_identifier FROM pg_control_system())::text || '/' || CASE WHEN pg_is_in_recovery() THEN 'recovery'
		ELSE left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) END || '@' || CASE WHEN pg_is_in_recovery() THEN 0 ELSE (pg_current_wal_flush_lsn() - '0/0')::bigint END,
	(SELECT true FROM "public"."outbox" o WHERE o.held IS NOT NULL AND o.retry_at IS NOT NULL ORDER BY o.retry_at LIMIT 1),
	(SELECT o.available_at FROM "public"."outbox" o WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at < 'infinity' ORDER BY o.available_at LIMIT 1),
	CASE WHEN $5::bigint < 0 THEN setval('"public"."outbox_bell"'::regclass, 0) <> 0
	WHEN $5 > 0 AND NOT EXISTS (SELECT FROM one) AND pg_notification_queue_usage() <= 0.1
	THEN setval('"public"."outbox_bell"'::regclass, (extract(epoch FROM clock_timestamp()) * 1000)::bigint + $5) > 0 END, NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off', statement_timestamp(), clock_timestamp())
