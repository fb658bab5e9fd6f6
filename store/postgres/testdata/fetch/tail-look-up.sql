SELECT o.id, o.event_id, o.held IS NOT NULL, CASE WHEN o.key = '' OR NOT (SELECT EXISTS (SELECT FROM "public"."outbox" h WHERE h.held IS NOT NULL)) THEN false ELSE coalesce((SELECT true FROM "public"."outbox" h WHERE h.topic = o.topic AND h.key = o.key AND h.held IS NOT NULL LIMIT 1), false) END, o.attempts, o.last_error, NULL::timestamptz,
	sha256(record_send(ROW(o.id, o.event_id, o.generation, o.topic, o.key, o.type, o.schema_version, o.subject_version,
		o.payload, o.content_type, o.headers, o.created_at, o.queued_at, o.available_at))), o.failures
FROM "public"."outbox" o WHERE o.id = ANY ($1::bigint[])
UNION ALL
SELECT NULL, NULL, NULL, NULL, NULL, json_build_object(
	'primary', NOT pg_is_in_recovery() AND current_setting('transaction_read_only') = 'off',
	'snapshot', pg_current_snapshot()::text,
	'paused', (SELECT json_build_object(
		'pauses', json_agg(json_build_object('kind', c.kind, 'name', c.name, 'by', c.by, 'reason', c.reason,
			'since', (extract(epoch FROM c.since) * 1000000)::bigint)) FILTER (WHERE c.kind <> 'branches'),
		'records', json_object_agg(c.name, json_build_array(c.reason, (SELECT json_build_array(b.branches, b.retired) FROM "public"."outbox_condition" b WHERE b.topic = c.name)::text))
			FILTER (WHERE c.kind = 'branches'))
	FROM "public"."outbox_control" c HAVING count(*) > 0))::text, clock_timestamp(), NULL, NULL
