SELECT
		(SELECT CAST(retry_at AS INTEGER) FROM "main"."outbox" INDEXED BY "outbox_retry"
			WHERE held IS NOT NULL AND retry_at IS NOT NULL AND retry_at > ?1 ORDER BY retry_at LIMIT 1),
		(SELECT CAST(available_at AS INTEGER) FROM "main"."outbox" INDEXED BY "outbox_scheduled"
			WHERE held IS NULL AND available_at > queued_at AND available_at > ?1 ORDER BY available_at LIMIT 1),
		EXISTS (SELECT 1 FROM "main"."outbox" INDEXED BY "outbox_scheduled"
			WHERE held IS NULL AND available_at > queued_at AND available_at <= ?1 AND id NOT IN (/* parked */))
