SELECT r.topic, r.key, r.id FROM "main"."outbox" r INDEXED BY "outbox_retry"
		WHERE r.held IS NOT NULL AND r.retry_at > ?1 AND r.retry_at <= ?2 AND (CASE WHEN held = 'blocked' AND topic LIKE '%@_%' THEN CASE WHEN retry_at IS NOT NULL THEN 'retry'
		WHEN available_at IS NOT NULL THEN 'behind' ELSE held END ELSE held END) = 'retry' AND r.id NOT IN (/* parked */)
		AND (r.key = '' OR r.id = (SELECT h.id FROM "main"."outbox" h INDEXED BY "outbox_held"
			WHERE h.held IS NOT NULL AND h.topic = r.topic AND h.key = r.key ORDER BY h.id LIMIT 1))
		ORDER BY r.retry_at
