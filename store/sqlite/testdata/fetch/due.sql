SELECT r.topic, r.key, r.id FROM "main"."outbox" r INDEXED BY "outbox_retry"
		WHERE r.held IS NOT NULL AND r.retry_at > ?1 AND r.retry_at <= ?2 AND held = 'retry' AND r.id NOT IN (/* parked */)
		AND (r.key = '' OR r.id = (SELECT h.id FROM "main"."outbox" h INDEXED BY "outbox_held"
			WHERE h.held IS NOT NULL AND h.topic = r.topic AND h.key = r.key ORDER BY h.id LIMIT 1))
		ORDER BY r.retry_at
