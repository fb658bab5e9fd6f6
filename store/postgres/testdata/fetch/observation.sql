SELECT concat_ws(' ', extract(epoch FROM pg_postmaster_start_time()), q.seqrelid,
		pg_relation_filepath('"public"."outbox"'::regclass), pg_relation_filenode(q.seqrelid)),
	coalesce(CASE WHEN q.seqcache = 1 AND q.seqincrement > 0 AND has_sequence_privilege(q.seqrelid, 'SELECT, USAGE')
		THEN pg_sequence_last_value(q.seqrelid) END, 0),
	(SELECT string_agg(uuid_send(o.event_id), '') FROM "public"."outbox" o WHERE o.id > $1::bigint AND o.id <= $2::bigint),
	statement_timestamp()
FROM pg_sequence q WHERE q.seqrelid = pg_get_serial_sequence('"public"."outbox"', 'id')::regclass
