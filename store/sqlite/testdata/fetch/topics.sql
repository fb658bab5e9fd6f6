WITH RECURSIVE t(topic) AS (
		SELECT (SELECT topic FROM "main"."outbox" INDEXED BY "outbox_hot"
			WHERE held IS NULL AND (available_at IS NULL OR available_at <= queued_at) AND topic > ?1 ORDER BY topic LIMIT 1)
		UNION ALL
		SELECT (SELECT o.topic FROM "main"."outbox" o INDEXED BY "outbox_hot"
			WHERE o.held IS NULL AND (o.available_at IS NULL OR o.available_at <= o.queued_at) AND o.topic > t.topic
			ORDER BY o.topic LIMIT 1)
		FROM t WHERE t.topic IS NOT NULL
	) SELECT topic FROM t WHERE topic IS NOT NULL LIMIT ?2
