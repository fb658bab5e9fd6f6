SELECT id FROM "main"."outbox" INDEXED BY "outbox_hot"
		WHERE held IS NULL AND (available_at IS NULL OR available_at <= queued_at) AND topic = ?1 AND id > ?2 ORDER BY id
