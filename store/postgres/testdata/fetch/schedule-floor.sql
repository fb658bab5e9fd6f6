WITH fresh AS MATERIALIZED (
	SELECT topic, id, held IS NULL AND (available_at IS NULL OR available_at <= queued_at) AS hot, CASE WHEN o.held IS NULL AND o.available_at > o.queued_at THEN o.available_at END AS due
	FROM "public"."outbox" o WHERE o.id > $1::bigint AND $1 > 0 ORDER BY o.id LIMIT 2000
)
SELECT coalesce((
	SELECT o.available_at FROM "public"."outbox" o WHERE o.held IS NULL AND o.available_at > o.queued_at AND o.available_at >= (SELECT CASE WHEN count(*) < 2000 THEN least($2::timestamptz, min(due)) ELSE '-infinity' END FROM fresh)
	ORDER BY o.available_at LIMIT 1
), 'infinity')
