WITH RECURSIVE heads(topic, floor) AS (
	(SELECT topic, id FROM "public"."outbox" o WHERE held IS NULL AND (available_at IS NULL OR available_at <= queued_at) ORDER BY topic, id LIMIT 1)
	UNION ALL
	SELECT head.* FROM heads n CROSS JOIN LATERAL (
		SELECT o.topic, o.id FROM "public"."outbox" o WHERE o.topic > n.topic AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at) ORDER BY o.topic, o.id LIMIT 1
	) head
),
fresh AS MATERIALIZED (
	SELECT topic, id, held IS NULL AND (available_at IS NULL OR available_at <= queued_at) AS hot, CASE WHEN o.held IS NULL AND o.available_at > o.queued_at THEN o.available_at END AS due
	FROM "public"."outbox" o WHERE o.id > $5::bigint AND $5 > 0 ORDER BY o.id LIMIT 2000
),
names(topic, floor) AS (
	SELECT topic, min(floor) FROM (
		SELECT * FROM unnest($3::text[], $4::bigint[]) AS known(topic, floor) WHERE floor <= $5
		UNION ALL
		SELECT topic, id FROM fresh WHERE hot
		UNION ALL
		SELECT topic, CASE WHEN $5 = 0 THEN floor ELSE greatest(floor, $5 + 1) END FROM heads
		WHERE $5 = 0 OR (SELECT count(*) FROM fresh) = 2000
	) t GROUP BY topic
)
SELECT n.topic, coalesce((
	SELECT o.id FROM "public"."outbox" o
	WHERE o.topic = ANY (ARRAY[n.topic])
		AND o.id >= greatest(n.floor, 0) AND o.id <= $1::bigint AND held IS NULL AND (available_at IS NULL OR available_at <= queued_at)
		AND CASE WHEN $2::bytea IS NULL THEN true ELSE get_bit($2::bytea, get_byte(sha256(
	CASE WHEN o.key = '' THEN uuid_send(o.event_id) ELSE convert_to(o.key, 'UTF8') END), 0)) = 1 END
	ORDER BY o.topic, o.id LIMIT 1
), $1 + 1), least(n.floor, $1 + 1)
FROM names n
